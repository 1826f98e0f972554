//! What a violation is about, and how it differs from the expectation, as data.

use std::fmt;
use std::net::SocketAddr;

use serde_json::Value;

use crate::model::Check;
use crate::pattern::describe;

/// The fields whose values are never times, addresses or keys.
const COMPARABLE: [&str; 6] = ["state", "verdict", "reason", "frame", "deleted", "registered"];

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
    /// This check of the model has failed.
    Check(Check),
}

impl Difference {
    /// Returns how a field differs from its pattern, unless that takes a time, address or key to say.
    pub fn of_field(
        of: &'static str,
        path: &str,
        pattern: &Value,
        found: Option<&Value>,
    ) -> Option<Self> {
        let present = || Some("present".to_owned());
        let words =
            |value: &Value| Some(value.as_str().map_or_else(|| describe(value), str::to_owned));
        let (wanted, found) = match found.filter(|found| !found.is_null()) {
            None => (present(), None),
            Some(_) if pattern.is_null() => (None, present()),
            Some(found) if COMPARABLE.contains(&path) => (words(pattern), words(found)),
            Some(_) => return None,
        };
        Some(Self::Field { of, path: path.to_owned(), wanted, found })
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooFew(kind) => write!(f, "too few {kind}"),
            Self::TooMany(kind) => write!(f, "too many {kind}"),
            Self::Check(check) => write!(f, "the model's check {check} fails"),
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
