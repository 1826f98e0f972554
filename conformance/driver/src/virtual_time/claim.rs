//! Splits the `expect` of a step into claims, each of which holds or fails on its own.

use serde_json::Value;

use crate::spec::fixtures::Expect;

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

    /// Returns whether the claim is about the time since the previous `expect`.
    pub fn has_period(&self) -> bool {
        matches!(self, Self::Event(_) | Self::NoEvent(_) | Self::Sent(_) | Self::NotSent(_))
    }
}
