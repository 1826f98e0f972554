//! Splits the `expect` of a step into claims, each of which holds or fails on its own.

use serde_json::Value;

use crate::oracle::pattern;
use crate::spec::fixtures::Expect;
use crate::verdict::{Difference, Topic};

/// One part of an [`Expect`], with its pattern.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Claim<'a> {
    Outcome(&'a Value),
    /// The member at this address.
    Member(&'a str, &'a Value),
    /// The stored entry of this key.
    Entry(&'a str, &'a Value),
    /// The number of `members` or `entries`.
    Count(&'a str, &'a Value),
    Synchronized(bool),
    /// The counter of this reason.
    Counter(&'a str, &'a Value),
    /// The entry that readers see for this key.
    Read(&'a str, &'a Value),
    Refused(&'a Value),
    Unsent(bool),
    Event(&'a Value),
    NoEvent(&'a Value),
    Sent(&'a Value),
    NotSent(&'a Value),
}

impl<'a> Claim<'a> {
    /// Returns the claims in the order in which they are checked and shown. The outcome is first,
    /// because it decides what else a datagram may do.
    pub fn all(expect: &'a Expect) -> Vec<Self> {
        // Every field is named, so that a new field cannot go unchecked or unshown.
        let Expect {
            members,
            entries,
            counts,
            reads,
            counters,
            outcome,
            refused,
            synchronized,
            unsent,
            events,
            not_events,
            sent,
            not_sent,
        } = expect;

        let mut claims = Vec::from_iter(outcome.iter().map(Self::Outcome));
        claims.extend(members.iter().map(|(address, wanted)| Self::Member(address, wanted)));
        claims.extend(entries.iter().map(|(key, wanted)| Self::Entry(key, wanted)));
        claims.extend(counts.iter().map(|(table, wanted)| Self::Count(table, wanted)));
        claims.extend(synchronized.map(Self::Synchronized));
        claims.extend(counters.iter().map(|(reason, wanted)| Self::Counter(reason, wanted)));
        claims.extend(reads.iter().map(|(key, wanted)| Self::Read(key, wanted)));
        claims.extend(refused.iter().map(Self::Refused));
        claims.extend(unsent.map(Self::Unsent));
        claims.extend(events.iter().map(Self::Event));
        claims.extend(not_events.iter().map(Self::NoEvent));
        claims.extend(sent.iter().map(Self::Sent));
        claims.extend(not_sent.iter().map(Self::NotSent));
        claims
    }

    /// Returns the peer or key that the claim is about.
    pub fn topic(&self) -> Option<Topic> {
        match *self {
            Self::Member(address, _) => address.parse().ok().map(Topic::Peer),
            Self::Entry(key, _) | Self::Read(key, _) => Some(Topic::Key(key.to_owned())),
            Self::Sent(pattern) | Self::NotSent(pattern) => {
                pattern["to"].as_str()?.parse().ok().map(Topic::Peer)
            }
            Self::Event(pattern) | Self::NoEvent(pattern) => {
                pattern["address"].as_str()?.parse().ok().map(Topic::Peer)
            }
            _ => None,
        }
    }

    /// Returns how a member, entry or outcome differs from the claim about it.
    pub fn difference(&self, actual: Option<&Value>) -> Option<Difference> {
        let (of, wanted) = match *self {
            Self::Outcome(wanted) => ("an outcome", wanted),
            Self::Member(_, wanted) => ("a member", wanted),
            Self::Entry(_, wanted) => ("a stored entry", wanted),
            Self::Read(_, wanted) => ("an entry that readers see", wanted),
            Self::Refused(wanted) => ("the refusal of a write", wanted),
            _ => return None,
        };
        if actual.is_none_or(Value::is_null) {
            return Difference::of_field(of, "", wanted, None);
        }

        // The verdict of an outcome decides which other fields it has.
        let mut unmet = pattern::conditions(wanted);
        unmet.retain(|condition| !condition.holds(actual));
        let first = unmet.iter().min_by_key(|condition| condition.path != ["verdict"])?;
        let field = first.path.first().map_or("", String::as_str);
        let is_nested = first.path.len() > 1;
        Difference::of_field(of, field, &first.pattern, first.field(actual)).filter(|_| !is_nested)
    }

    /// Returns whether the claim is about the time since the previous `expect`.
    pub fn has_period(&self) -> bool {
        matches!(self, Self::Event(_) | Self::NoEvent(_) | Self::Sent(_) | Self::NotSent(_))
    }
}
