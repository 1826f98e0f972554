//! What a violation is about, and how it differs from the expectation, as data.

use std::fmt;
use std::net::SocketAddr;

/// The peer or key that a check is about. A short report keeps the steps and log lines about it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Topic {
    Peer(SocketAddr),
    Key(String),
}

/// How the node's behavior differs from the expectation. A difference has no times, addresses or
/// keys, so that a report can group the failures that have an equal one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Difference {
    /// A field has another value. The values are JSON, and `None` means absent.
    Field {
        /// What has the field, such as "a member".
        of: &'static str,
        /// The name of the field. An empty name stands for the whole object.
        path: String,
        wanted: Option<String>,
        found: Option<String>,
    },
    /// The node sent too few of these, such as "GOSSIPs with a pingId".
    TooFew(String),
    /// The node sent too many of these.
    TooMany(String),
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooFew(kind) => write!(f, "too few {kind}"),
            Self::TooMany(kind) => write!(f, "too many {kind}"),
            Self::Field { of, path, wanted, found } => {
                f.write_str(of)?;
                if !path.is_empty() {
                    write!(f, "'s {path}")?;
                }
                match (wanted, found) {
                    (Some(wanted), Some(found)) => write!(f, " is {found}, not {wanted}"),
                    (_, None) => f.write_str(" is missing"),
                    (None, Some(_)) => f.write_str(" is present, but should be absent"),
                }
            }
        }
    }
}
