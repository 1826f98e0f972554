//! Runs the nodes of an adapter in virtual time.
//!
//! An [`AdapterNode`] is one node, and the oracle checks every datagram that it sends. A
//! [`TimelineRunner`] surrounds one node with the scripted peers of `fixtures/README.md`. It notes
//! its progress in a [`Playback`], which a [`Narrator`] puts into words.

mod claim;
mod events;
mod evidence;
mod expect;
mod narration;
mod node;
mod peers;
mod playback;
mod script;
mod sent_patterns;
mod timeline;

pub use claim::Claim;
pub use evidence::{add_triggers, with_period};
pub use narration::{Medium, Narrator, Process, key_file};
pub use node::{AdapterNode, Effects, Now, SentDatagram};
pub use peers::TimelinePeers;
pub use playback::{Change, FirstProbes, Miss, Playback, PlayedStep};
pub use script::{crash_as_violation, run_script};
pub use sent_patterns::{Sighting, check_sent, count_messages, flattened, sent_instead};
pub use timeline::{TimelineRunner, claims, config, run_timeline};

/// The wall clock, in milliseconds, at which the virtual-time cases create their nodes.
pub const WALL: u64 = 1_760_000_000_000;
