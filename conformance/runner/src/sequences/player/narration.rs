//! Puts the steps of a sequence into words for the report.

use serde_json::Value;

use super::{Player, START, TOP_LEVEL};
use crate::oracle::beginning;
use crate::oracle::model::{Finding, Input, Response, Time};
use crate::sequences::sequence::Action;
use crate::trace::{Mark, Step};
use crate::virtual_time::Effects;

/// Starts a further line of a step, indented past the step's time.
const NEXT_LINE: &str = "\n                    ";
/// What the peers do without an action.
const PEERS: &str = "each address is a peer of its own, whatever its id; after it joins or \
    restarts, it answers each probe at once, and responds to each SYNC request with no entries; \
    before that, it answers nothing, even if it sends";
/// How those peers differ from the peers of other test cases.
const PEERS_IN_BRIEF: &str =
    "a peer answers probes and SYNC requests only after it joins or restarts";
/// What a line leaves out of a peer's message.
const ENVELOPE: &str = "by default, an envelope has protocolVersion 1, the node's cluster if any, \
    the sender's id, address and `updated`, and as timestamp the sender's wall clock, which is the \
    node's start time plus the elapsed time, plus the sender's `clock` if a line gives one";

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

/// Returns the setup of a sequence.
pub(super) fn start(wall: Time, config: &Value) -> Vec<Step> {
    let node = format!("the node starts at {wall} with {config}, and otherwise default settings");
    vec![
        Step::setup(node).in_brief(format!("the node has {config}")).at_ms(0),
        Step::setup(PEERS).in_brief(PEERS_IN_BRIEF),
        Step::setup(ENVELOPE).usual(),
    ]
}

impl Player<'_, '_> {
    /// Adds a line to the steps if this much detail is wanted.
    pub(super) fn note(&mut self, detail: Detail, text: impl FnOnce(&Self) -> String) {
        if self.detail >= detail {
            self.add_step(Step::action(text(self)));
        }
    }

    /// Adds the line of the finding that ends the sequence.
    pub(super) fn note_failure(&mut self, finding: &Finding) {
        if self.detail >= Detail::Actions {
            self.insert_earlier_datagrams(finding.check);
            self.add_step(Step::check(Mark::Failed, format!("expect {}", finding.expected)));
        }
    }

    /// Adds what the actions do not show of the step that has failed: a tick or a peer's reply, and
    /// the node's datagrams.
    pub(super) fn note_failed_step(
        &mut self,
        finding: &Finding,
        input: &Input,
        response: &Response,
        depth: usize,
    ) {
        if self.detail != Detail::Actions {
            return;
        }

        match (input, self.delivered.last()) {
            (Input::Tick, _) => self.add_step(Step::action("the node gets a tick")),
            (Input::Datagram { .. }, Some(reply)) if depth > TOP_LEVEL => {
                self.add_step(Step::action(reply.describe(None)));
            }
            _ => {}
        }
        self.note_rejected_datagrams(finding.check, response);
    }

    /// Corrects the step at `index`, whose wait has ended early together with the sequence.
    pub(super) fn cut_wait(&mut self, index: usize) {
        if let Some(step) = self.steps.get_mut(index) {
            "time passes, with each tick that the node asks for".clone_into(&mut step.text);
        }
    }

    pub(super) fn add_step(&mut self, step: Step) {
        self.steps.push(step.at_ms(self.mono.abs_diff(START)));
    }

    pub(super) fn describe(&self, action: &Action) -> String {
        let name = |peer: &usize| {
            let peer = &self.peers.get(*peer).peer;
            format!("{} (id {:?})", peer.address, peer.id)
        };
        let verb = |registered: &bool| if *registered { "registers" } else { "writes" };

        match action {
            Action::Join { peer } => {
                format!(
                    "{} joins: it sends a PING, and answers from now on",
                    self.peers.get(*peer).describe()
                )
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
                let datagram = self.peers.compose(message, &self.model).summarized();
                let sentence = datagram.describe(message.oddity.as_ref());
                if self.peers.get(message.peer).is_up {
                    return sentence;
                }
                // The sender may never have joined, and then no line has introduced it.
                let [updated, timestamp] =
                    ["updated", "timestamp"].map(|name| &datagram.message[name]);
                format!("{sentence} (updated {updated}, timestamp {timestamp})")
            }
            Action::Replay { ago } => match self.earlier(*ago) {
                Some(datagram) => format!("a duplicate arrives: {}", datagram.describe(None)),
                None => "nothing arrives, because there is no datagram to duplicate".to_owned(),
            },
            Action::Set { key, value, registered } => {
                format!("the node {} {key:?} = {value}", verb(registered))
            }
            Action::SetSized { key, size, registered } => {
                format!("the node {} {key:?} as an entry of {size} bytes", verb(registered))
            }
            Action::Burst { count } => {
                format!("the node writes \"n0\" = 0, \"n1\" = 1 and so on, {count} keys in all")
            }
            Action::Delete { key } => format!("the node deletes {key:?}"),
            Action::Wait { ms } if self.max_ticks == usize::MAX => format!("{ms} ms pass"),
            Action::Wait { ms } => {
                format!("{ms} ms pass, or {} ticks if that is sooner", self.max_ticks)
            }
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
            Action::Stop => "the node is told to stop, as by SIGTERM".to_owned(),
            Action::Leave => "the node is told to leave".to_owned(),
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
