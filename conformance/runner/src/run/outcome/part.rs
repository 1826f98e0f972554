//! The parts of a run, by the way in which their test cases reach a node.

use std::fmt;

use serde::{Serialize, Serializer};

use crate::cases::Needs;

/// A group of test cases that can be missing from a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    /// The test cases that use an adapter.
    Adapter,
    /// The test cases that use node processes over UDP.
    Udp,
    /// The test cases of particular profiles.
    Profile,
    /// The test cases or scenarios that the user has named.
    Selection,
    /// All test cases.
    Everything,
}

impl Part {
    /// Returns the part to which test cases with these needs belong.
    pub fn of(needs: Needs) -> Self {
        if needs == Needs::Wire { Self::Udp } else { Self::Adapter }
    }

    /// Returns what an implementation must provide for this part.
    pub(in crate::run) fn means(self) -> &'static str {
        if self == Self::Adapter { "an adapter" } else { "a command that starts a node" }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Adapter => "codec and core",
            Self::Udp => "wire",
            Self::Profile => "profile",
            Self::Selection => "selection",
            Self::Everything => "everything",
        })
    }
}

impl Serialize for Part {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}
