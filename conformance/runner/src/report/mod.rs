//! Renders the [`Results`](crate::run::Results) of a run for a terminal, as JSON, JUnit XML, HTML,
//! Markdown and a badge, and writes bundles from which a test case can be replayed.

pub mod about;
mod adapter;
mod badge;
mod block;
pub mod bundle;
pub mod console;
mod crash;
pub mod datagram;
mod description;
pub mod destination;
mod facts;
mod groups;
pub mod html;
pub mod json;
pub mod junit;
mod matrix;
mod progress;
mod screen;
mod standing;
mod status_line;
pub mod summary;
pub mod timings;
mod trace;

pub use crate::text::{printable, shorten};
pub use groups::{FirstFailure, first_failures, in_order};
pub use screen::Screen;
pub use trace::describe_sequence;
