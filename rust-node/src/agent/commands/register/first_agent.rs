//! When `register` may return from a fallback to its first agent.
//!
//! An instance belongs to the host of the agent that wrote it, and a node hides the registrations
//! of a writer that is not its member. So the first agent must have rejoined the whole cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use hyper::Method;
use serde::Deserialize;
use tokio::time::{Instant, timeout};

use crate::agent::client::{CONNECTED, Client, SIDE_REQUEST};
use mumbai_gossip::State;

/// The time that the remaining members get to notice that the first agent is back.
const SETTLING: Duration = Duration::from_secs(5);

/// Watches the first agent while a fallback is in use.
pub(super) struct FirstAgent {
    client: Client,
    standing: Standing,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Standing {
    /// The agent is in use, or could not take over at the last look.
    Absent,
    /// The agent could take over at every look since this time.
    Rejoined { since: Instant },
    /// The agent has been back for `SETTLING`.
    Settled,
}

impl Standing {
    fn next(self, has_rejoined: bool, now: Instant) -> Self {
        match self {
            _ if !has_rejoined => Self::Absent,
            Self::Absent => Self::Rejoined { since: now },
            Self::Rejoined { since } if now < since + SETTLING => self,
            Self::Rejoined { .. } | Self::Settled => Self::Settled,
        }
    }
}

/// An element of `GET /members`.
#[derive(Deserialize)]
struct Member {
    address: String,
    state: String,
    #[serde(rename = "self")]
    is_self: bool,
}

impl FirstAgent {
    /// The client must not have switched agents yet.
    pub(super) fn of(client: &Client) -> Self {
        Self { client: client.only(client.agent()), standing: Standing::Absent }
    }

    /// Returns the agent's address if it is time to return, and then starts over.
    pub(super) fn take_if_settled(&mut self) -> Option<&str> {
        if self.standing != Standing::Settled {
            return None;
        }
        self.standing = Standing::Absent;
        Some(self.client.agent())
    }

    /// Takes one look at the agent, unless it is the agent `in_use`.
    pub(super) async fn observe(&mut self, in_use: &str) {
        let has_rejoined = in_use != self.client.agent()
            && timeout(SIDE_REQUEST, self.has_rejoined(in_use)).await == Ok(Some(true));
        self.standing = self.standing.next(has_rejoined, Instant::now());
    }

    async fn has_rejoined(&mut self, fallback: &str) -> Option<bool> {
        self.client.request(Method::GET, CONNECTED, "").await.ok()?;
        let at_fallback = members(&mut self.client.only(fallback)).await?;
        let at_first = members(&mut self.client).await?;
        Some(can_take_over(&at_first, &at_fallback))
    }
}

async fn members(client: &mut Client) -> Option<Vec<Member>> {
    serde_json::from_value(client.get("/members").await.ok()?).ok()
}

/// Whether the fallback's peers, if it has any, would still see the instance. Being ready is not
/// enough, because an agent without seeds is ready before it has met a peer.
fn can_take_over(at_first: &[Member], at_fallback: &[Member]) -> bool {
    let first = live_addresses(at_first);
    let fallback = live_addresses(at_fallback);

    let is_fallback_alone = fallback.len() == 1;
    let is_member =
        at_first.iter().any(|member| member.is_self && fallback.contains(&member.address));
    is_fallback_alone || (is_member && fallback.is_subset(&first))
}

fn live_addresses(members: &[Member]) -> BTreeSet<&String> {
    let live = members.iter().filter(|member| member.state != State::Dead.name());
    live.map(|member| &member.address).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a member, the first is the agent itself, and capitals are DEAD.
    fn list(letters: &str) -> Vec<Member> {
        let member = |(position, letter): (usize, char)| Member {
            address: letter.to_lowercase().to_string(),
            state: if letter.is_uppercase() { "DEAD" } else { "ALIVE" }.to_owned(),
            is_self: position == 0,
        };
        letters.char_indices().map(member).collect()
    }

    #[test]
    fn the_first_agent_takes_over_only_if_no_peer_of_the_fallback_would_lose_the_instance() {
        for (first, fallback) in [("abc", "bac"), ("ab", "baC"), ("abc", "ba"), ("ac", "b")] {
            assert!(can_take_over(&list(first), &list(fallback)), "{first} {fallback}");
        }

        for (first, fallback) in [("a", "bac"), ("abC", "bac"), ("abc", "bAc")] {
            assert!(!can_take_over(&list(first), &list(fallback)), "{first} {fallback}");
        }
    }

    #[test]
    fn an_agent_settles_after_five_seconds_without_an_interruption() {
        let start = Instant::now();
        let mut standing = Standing::Absent;

        // The agent is absent once, in second 3.
        let settled_at = (0..20).find(|second| {
            standing = standing.next(*second != 3, start + Duration::from_secs(*second));
            standing == Standing::Settled
        });
        assert_eq!(settled_at, Some(9));
    }
}
