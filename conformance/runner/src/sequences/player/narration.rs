//! Puts the steps of a sequence into words for the report.

use super::{Player, START};
use crate::oracle::beginning;
use crate::sequences::excerpt::clip;
use crate::sequences::sequence::Action;
use crate::virtual_time::Effects;

/// Starts a further line of a step, indented past the step's time.
const NEXT_LINE: &str = "\n               ";

/// How much of a sequence is put into words.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Detail {
    /// Nothing.
    None,
    /// One line for each action.
    Actions,
    /// Also every tick and datagram.
    Datagrams,
}

impl Player<'_, '_> {
    /// Adds a line to the steps if this much detail is wanted.
    pub(super) fn note(&mut self, detail: Detail, text: impl FnOnce(&Self) -> String) {
        if self.detail >= detail {
            let line = format!("{:>6} ms  {}", self.mono - START, text(self));
            self.steps.push(if self.detail == Detail::Datagrams { line } else { clip(&line) });
        }
    }

    pub(super) fn describe(&self, action: &Action) -> String {
        let name = |peer: &usize| {
            let peer = &self.peers.get(*peer).peer;
            format!("{} at {}", peer.id, peer.address)
        };
        let verb = |registered: &bool| if *registered { "registers" } else { "writes" };

        match action {
            Action::Join { peer } => {
                format!("{} joins, and answers from now on", self.peers.get(*peer).describe())
            }
            Action::Restart { peer, pings: true, .. } => {
                format!("{} restarts and sends a PING", name(peer))
            }
            Action::Restart { peer, .. } => format!("{} restarts", name(peer)),
            Action::Crash { peer } => format!("{} falls silent", name(peer)),
            Action::Depart { peer } => format!("{} sends MEMBERSHIP and falls silent", name(peer)),
            Action::Mute { peer, is_muted: true } => {
                format!("{} ignores SYNC requests from now on", name(peer))
            }
            Action::Mute { peer, .. } => format!("{} responds to SYNC requests again", name(peer)),
            Action::Send(message) => {
                let datagram = self.peers.compose(message, &self.model);
                datagram.summarized().describe(message.oddity.as_ref())
            }
            Action::Replay { ago } => {
                let datagram = self.earlier(*ago).map_or("none".into(), |it| it.describe(None));
                format!("a duplicate arrives: {datagram}")
            }
            Action::Set { key, value, registered } => {
                format!("the node {} {key:?} = {value}", verb(registered))
            }
            Action::SetSized { key, size, registered } => {
                format!("the node {} {key:?} as an entry of {size} bytes", verb(registered))
            }
            Action::Burst { count } => format!("the node writes {count} new keys"),
            Action::Delete { key } => format!("the node deletes {key:?}"),
            Action::Wait { ms } => format!("{ms} ms pass"),
            Action::TickAfter { ms } => format!("{ms} ms pass, and only then the node gets a tick"),
            Action::AwaitRequest { ms } => {
                format!("up to {ms} ms pass, until the node sends a SYNC request")
            }
            Action::SetPeerClock { peer, ahead } => {
                format!("the wall clock of {} is set to the node's {ahead:+} ms", name(peer))
            }
            Action::Pause { ms, .. } => {
                format!("the node is paused until {ms} ms after its next tick was due")
            }
            Action::StepClock { ms, with_peers } => {
                let whose =
                    if *with_peers { "all wall clocks are" } else { "the node's wall clock is" };
                format!("{whose} stepped by {:+} ms", ms.unwrap_or(-self.clock))
            }
            Action::Stop => "the node is stopped".to_owned(),
            Action::Leave => "the node leaves".to_owned(),
        }
    }

    pub(super) fn describe_effects(&self, input: &str, effects: &Effects) -> String {
        let Effects { sent, events, outcome, refused } = effects;
        let reason = outcome.as_ref().and_then(|it| it["reason"].as_str()).or(refused.as_deref());
        let next_tick = self.wake().unwrap_or(START) - START;

        let mut lines = vec![format!("  {input}; next tick at {next_tick} ms")];
        lines.extend(reason.map(str::to_owned));
        lines.extend(events.iter().map(ToString::to_string));
        for datagram in sent {
            lines.push(format!("to {}: {}", datagram.to, beginning(&datagram.bytes)));
        }
        lines.join(NEXT_LINE)
    }
}
