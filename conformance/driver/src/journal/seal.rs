//! What a report can say about the seal of a datagram (chapter 15). It has only the suite's own
//! keys, and does not know which keys the receiver had.

use std::fmt;
use std::sync::LazyLock;

use crate::oracle::{Keyring, Plain, sealed};
use crate::verdict::Violation;

/// The state of a datagram that has the first byte of a sealed one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Seal {
    /// One of the suite's keys opens the datagram.
    Valid { key_id: String },
    /// A node that has the key rejects the datagram for this reason.
    Broken { key_id: String, reason: &'static str },
    /// The header names none of the suite's keys, so the seal may be valid or not.
    UnknownKey { key_id: String },
    /// No seal fits into the datagram.
    Short,
}

impl Seal {
    /// Examines a datagram. Returns `None` if its first byte is not that of a sealed datagram.
    pub fn of(datagram: &[u8]) -> Option<Self> {
        static KEYRING: LazyLock<Keyring> = LazyLock::new(|| Keyring {
            keys: sealed::own_keys(),
            plain: Plain::Refuse,
            window: u64::MAX,
        });

        let key_id = || sealed::key_id(datagram);
        match KEYRING.open(datagram, 0) {
            Ok(_) => Some(Self::Valid { key_id: key_id() }),
            Err("size.empty" | "seal.missing") => None,
            Err("seal.short") => Some(Self::Short),
            Err("seal.key") => Some(Self::UnknownKey { key_id: key_id() }),
            Err(reason) => Some(Self::Broken { key_id: key_id(), reason }),
        }
    }

    /// Returns the reason for which a node with the suite's keys rejects the seal, if it does.
    pub fn reason(&self) -> Option<&'static str> {
        match self {
            Self::Valid { .. } => None,
            Self::Broken { reason, .. } => Some(reason),
            Self::UnknownKey { .. } => Some("seal.key"),
            Self::Short => Some("seal.short"),
        }
    }
}

/// Corrects the violation that a check without keys has found in a datagram. Such a check takes a
/// seal that the suite's keys do not open for an unknown frame.
pub fn name_broken_seal(datagram: &[u8], violation: Violation) -> Violation {
    match Seal::of(datagram).filter(|seal| seal.reason().is_some()) {
        Some(seal) => Violation { actual: format!("a datagram that is {seal}"), ..violation },
        None => violation,
    }
}

impl fmt::Display for Seal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Valid { key_id } => write!(f, "sealed with key {key_id}"),
            Self::Broken { key_id, reason } => {
                write!(f, "sealed with key {key_id}, but invalid by the spec ({reason})")
            }
            Self::UnknownKey { key_id } => {
                write!(f, "marked as sealed with key {key_id}, which this report cannot open")
            }
            Self::Short => f.write_str("marked as sealed, but too short for a seal"),
        }
    }
}
