//! Virtual time and a seeded network.
//!
//! It opens no socket, reads no clock and knows no wire format. Random bits come from ChaCha8,
//! times are integers, and real numbers that decide an event come from the functions of `libm`: the
//! same seed gives the same events on every machine.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod clock;
pub mod network;
pub mod random;
pub mod time;
