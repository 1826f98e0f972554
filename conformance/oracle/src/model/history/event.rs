//! One input or output, and the violations that an output can show.

use std::net::SocketAddr;
use std::sync::Arc;

use super::clock::{Moment, NodeClock};
use crate::model::config::Config;
use crate::model::observation::Message;
use crate::model::time::Time;
use crate::verdict::{Basis, LoggedDatagram, Violation};

/// The checks of the history, each named after its requirement. Like the model's checks that can
/// fail a run, each must find a planted fault and raise no alarm on any permitted variant.
#[rustfmt::skip]
pub const CHECKS: &[&str] = &[
    "DIS-002/only-recent", "DIS-003/once", "DIS-007/stays-dead", "ERR-002/received",
    "JSN-014/relayed", "LIV-003/answered", "LIV-006/ignores", "LIV-008/late", "LIV-009/late",
    "LIV-010/late", "LIV-012/gossip", "LIV-016/forgets", "STO-006/winner", "STO-007/skips",
    "STO-010/skips", "SYN-001/digests", "SYN-002/one-response", "SYN-003/complete",
];

pub(super) type Checked = Result<(), Violation>;

/// A datagram that may become evidence.
#[derive(Debug, Clone)]
pub(super) struct SeenDatagram {
    pub at: Moment,
    pub datagram: Arc<LoggedDatagram>,
}

/// An input or an output of the node.
pub(super) struct Event<'a> {
    pub config: &'a Config,
    pub clock: &'a NodeClock,
    /// The source of an input, or the destination of an output.
    pub peer: String,
    pub message: Message,
    pub seen: SeenDatagram,
}

impl<'a> Event<'a> {
    pub fn new(
        config: &'a Config,
        clock: &'a NodeClock,
        peer: SocketAddr,
        message: Message,
        seen: SeenDatagram,
    ) -> Self {
        Self { config, clock, peer: peer.to_string(), message, seen }
    }

    pub fn wall(&self) -> Time {
        self.seen.at.wall
    }

    /// Whether a timeout that began with an earlier datagram was clearly over at this output.
    pub fn is_after(&self, earlier: &SeenDatagram, timeout: Time) -> bool {
        self.clock.has_run(earlier.at.wall, self.message.timestamp, timeout)
    }

    /// Reports that this output, together with `earlier` datagrams, fails one of the [`CHECKS`].
    pub fn fails<'s>(
        &self,
        check: &'static str,
        basis: Basis,
        (expected, actual): (String, String),
        earlier: impl IntoIterator<Item = &'s SeenDatagram>,
    ) -> Checked {
        let (index, _) =
            (0..).zip(CHECKS).find(|(_, name)| **name == check).expect("a listed check");
        let requirement = format!("MGP1-{}", check.split('/').next().unwrap_or_default());

        let mut evidence = vec![(*self.seen.datagram).clone()];
        evidence.extend(earlier.into_iter().map(|seen| (*seen.datagram).clone()));

        let violation = Violation::new(&requirement, expected, actual);
        Err(Violation { basis, evidence, history_check: Some(index), ..violation })
    }
}
