//! Limits the replies with archived tombstones (MGP1-ARC-002), and finds the members that ignore
//! them.

use alloc::collections::BTreeMap;
use core::net::SocketAddr;

use super::Parameters;
use super::time::{Millis, Mono};
use crate::prelude::*;

/// Datagrams per `gossipInterval`. With these, a returning node learns of thousands of deletions
/// in one exchange.
const MAX_REPLIES: u32 = 256;
/// After this many replies about one key, lost datagrams are an unlikely reason why a member still
/// has the key.
const IGNORED_REPLIES: u32 = 3;
/// The number of pairs of a member and a key whose replies are counted. One pair is enough for a
/// warning.
const MAX_WATCHED: usize = 256;
/// The counts start again after this many `syncInterval`s, which makes room for other pairs.
const WATCH_INTERVALS: u64 = 60;

/// The replies to one member about one key.
#[derive(Debug)]
struct Watched {
    replies: u32,
    /// Replies before this time belong to the same exchange, and count as one.
    next_counted: Mono,
}

/// The replies that this node has sent.
#[derive(Debug)]
pub(super) struct Replies {
    allowance: u32,
    allowance_until: Mono,
    watched: BTreeMap<(SocketAddr, String), Watched>,
    watched_until: Mono,
    gossip_interval: Millis,
    sync_interval: Millis,
}

impl Replies {
    pub(super) fn new(parameters: &Parameters) -> Self {
        Self {
            allowance: 0,
            allowance_until: Mono(0),
            watched: BTreeMap::new(),
            watched_until: Mono(0),
            gossip_interval: parameters.gossip_interval(),
            sync_interval: parameters.sync_interval(),
        }
    }

    /// Returns whether the rate limit allows another datagram, and counts that datagram.
    pub(super) fn admit(&mut self, now: Mono) -> bool {
        if now >= self.allowance_until {
            self.allowance = MAX_REPLIES;
            self.allowance_until = now + self.gossip_interval;
        }
        if self.allowance == 0 {
            return false;
        }
        self.allowance -= 1;
        true
    }

    /// Records a reply about a key, and returns whether the member has ignored the earlier replies.
    pub(super) fn record(&mut self, member: SocketAddr, key: &str, now: Mono) -> bool {
        if now >= self.watched_until {
            self.watched.clear();
            self.watched_until = now + self.sync_interval * WATCH_INTERVALS;
        }

        let pair = (member, key.to_owned());
        if self.watched.len() >= MAX_WATCHED && !self.watched.contains_key(&pair) {
            return false;
        }
        let watched = self.watched.entry(pair).or_insert(Watched { replies: 0, next_counted: now });
        if now < watched.next_counted {
            return false;
        }

        watched.replies += 1;
        watched.next_counted = now + Millis(self.sync_interval.0 / 2);
        watched.replies > IGNORED_REPLIES
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::testing::address;

    #[test]
    fn the_allowance_is_renewed_in_each_gossip_interval() {
        let mut replies = Replies::new(&Parameters::default());
        let mut admitted_at = |now| (0..1_000).filter(|_| replies.admit(Mono(now))).count();
        assert_eq!([0, 999, 1_000].map(&mut admitted_at), [256, 0, 256]);
    }

    #[test]
    fn a_member_ignores_replies_if_it_has_the_key_in_a_fourth_exchange() {
        let mut replies = Replies::new(&Parameters::default());
        for now in [0, 1, 2, 3, 10_000, 20_000] {
            assert!(!replies.record(address(1), "k", Mono(now)));
        }
        assert!(!replies.record(address(2), "k", Mono(30_000)));
        assert!(!replies.record(address(1), "other", Mono(30_000)));
        assert!(replies.record(address(1), "k", Mono(30_000)));
    }
}
