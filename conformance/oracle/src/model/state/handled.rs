//! The input of the current step, as far as the checks of the node's output depend on it.

use crate::model::observation::Message;
use crate::model::stored::Stored;
use crate::model::time::Time;

#[derive(Clone, Default)]
pub enum Handled {
    Accepted(Box<Received>),
    Rejected,
    Stop,
    /// A tick or a local write.
    #[default]
    Other,
}

/// A message that the node accepted.
#[derive(Clone)]
pub struct Received {
    pub message: Message,
    /// The true UDP source address.
    pub from: String,
    /// When the message was sent, by the node's monotonic time. `None` if the sender is unverified.
    pub sent: Option<Time>,
}

impl Received {
    pub fn is_verified(&self) -> bool {
        self.sent.is_some()
    }

    /// Whether the message came from another source than the `address` in its envelope.
    pub fn is_relocated(&self) -> bool {
        self.from != self.message.address
    }
}

impl Handled {
    pub fn received(&self) -> Option<&Received> {
        match self {
            Self::Accepted(received) => Some(received),
            _ => None,
        }
    }

    pub fn is_rejected(&self) -> bool {
        matches!(self, Self::Rejected)
    }

    pub fn is_stop(&self) -> bool {
        matches!(self, Self::Stop)
    }

    /// Whether the input is a SYNC response.
    pub fn is_response(&self) -> bool {
        self.received().is_some_and(|received| received.message.kind.is_sync_response())
    }

    /// Whether the input is a message with this entry.
    pub fn contains(&self, entry: &Stored) -> bool {
        self.received()
            .is_some_and(|received| received.message.entries.get(&*entry.key) == Some(entry))
    }
}
