//! Chooses the datagrams of the node that the report of a sequence shows.

use serde_json::Value;

use super::{Detail, Player, START};
use crate::oracle::model::{Check, Response};
use crate::oracle::{self, beginning, frame};
use crate::trace::{Brief, Step, StepKind};
use crate::verdict::MessageKind;

/// The most datagrams that are shown of the step that has failed.
const MAX_SHOWN: usize = 3;
/// The most earlier datagrams that are shown. Three of them show two intervals.
const MAX_EARLIER: usize = 3;

/// A datagram that the node has sent in a step that has passed.
pub(super) struct EarlierDatagram {
    /// The number of lines before it.
    place: usize,
    at_ms: u64,
    to: String,
    bytes: Vec<u8>,
}

/// What a check looks at.
#[derive(Clone, Copy)]
enum Subject {
    /// When the node sends these kinds of messages.
    Times(&'static [MessageKind]),
    /// What messages of this kind contain.
    Contents(MessageKind),
    /// What the node holds, which none of its datagrams decides.
    State,
}

impl Subject {
    fn of(check: Check) -> Self {
        match check.requirement().as_str().trim_start_matches("MGP1-") {
            "DIS-001" => Self::Times(&[MessageKind::GossipProbe]),
            "DIS-003" | "DIS-004" | "REC-010" => Self::Times(&[MessageKind::Broadcast]),
            "DIS-005" | "DIS-006" | "ENV-007" | "LIV-004" | "LIV-005" | "LIV-012" | "LIV-014"
            | "LIV-015" | "LIV-017" | "LIV-018" | "LIV-024" | "REC-008" => {
                Self::Times(&[MessageKind::Ping, MessageKind::GossipProbe])
            }
            "SYN-001" | "SYN-005" | "SYN-006" | "SYN-007" | "SYN-008" | "REC-001" | "REC-006"
            | "REC-007" => Self::Times(&[MessageKind::SyncRequest]),

            "LIV-001" | "LIV-002" => Self::Contents(MessageKind::Pong),
            "DIS-002" => Self::Contents(MessageKind::GossipProbe),
            "SYN-002" | "SYN-003" | "SYN-004" => Self::Contents(MessageKind::SyncResponse),

            "ERR-003" | "LIV-003" | "LIV-007" | "LIV-009" | "LIV-010" | "LIV-011" | "LIV-013"
            | "REC-004" | "REC-005" => Self::State,
            rule if rule.starts_with("STO-") => Self::State,
            _ => Self::Contents(MessageKind::Any),
        }
    }

    /// Returns whether a datagram matters. An invalid one always does.
    fn includes(self, bytes: &[u8]) -> bool {
        let decoded = oracle::decode(bytes);
        decoded.message().is_none_or(|message| match self {
            Self::Times(kinds) => kinds.iter().any(|kind| kind.covers(message.kind)),
            Self::Contents(kind) => kind.covers(message.kind),
            Self::State => false,
        })
    }
}

impl Player<'_, '_> {
    /// Keeps the node's datagrams, because only a later failure shows which of them matter.
    pub(super) fn note_passed_step(&mut self, response: &Response) {
        if self.detail != Detail::Actions {
            return;
        }

        let place = self.steps.len();
        let at_ms = self.mono.abs_diff(START);
        for (to, bytes) in response.sent.iter().cloned() {
            self.earlier_datagrams.push(EarlierDatagram { place, at_ms, to, bytes });
        }
    }

    /// Adds the datagrams of the failed step that matter to its check.
    pub(super) fn note_rejected_datagrams(&mut self, check: Check, response: &Response) {
        let subject = Subject::of(check);
        let sent =
            Vec::from_iter(response.sent.iter().filter(|(_, bytes)| subject.includes(bytes)));
        for (to, bytes) in sent.iter().take(MAX_SHOWN) {
            self.add_step(sending(to, bytes));
        }
        if sent.len() > MAX_SHOWN {
            let rest = sent.len() - MAX_SHOWN;
            self.add_step(Step::action(format!("the node sends {rest} more at the same time")));
        }
    }

    /// Puts the node's last earlier datagrams among the steps, if the check is about their times.
    pub(super) fn insert_earlier_datagrams(&mut self, check: Check) {
        let subject @ Subject::Times(_) = Subject::of(check) else { return };
        let mut earlier = std::mem::take(&mut self.earlier_datagrams);
        earlier.retain(|datagram| subject.includes(&datagram.bytes));

        let omitted = earlier.len().saturating_sub(MAX_EARLIER);
        for (index, datagram) in earlier.iter().enumerate().skip(omitted).rev() {
            // Only a datagram of the failed step can have decided the failure.
            let sending = sending(&datagram.to, &datagram.bytes).at_ms(datagram.at_ms);
            let mut step = Step { kind: StepKind::Action, ..sending };
            if index == omitted
                && omitted > 0
                && let Brief::As(text) = &mut step.brief
            {
                *text += &format!(" (after {omitted} more, which are not shown)");
            }
            self.steps.insert(datagram.place, step);
        }
    }
}

/// Describes a datagram of the node. Of a valid envelope, a short report shows only the leases.
fn sending(to: &str, bytes: &[u8]) -> Step {
    let text = format!("the node sends to {to}: {}", beginning(bytes));
    let step = Step::new(StepKind::Output, text);
    let Some(message) = as_sent(bytes) else { return step };
    let kind = message["type"].as_str().unwrap_or_default();
    let mut brief = format!("the node sends {kind} to {to}: {}", message["data"]);
    for name in ["lease", "leases"] {
        brief.extend(message.get(name).map(|value| format!(", {name} {value}")));
    }
    step.in_brief(brief)
}

/// Returns a valid message without the defaults that the decoder fills in.
fn as_sent(bytes: &[u8]) -> Option<Value> {
    oracle::decode(bytes).message()?;
    let (_, text) = frame::text_of(bytes).ok()?;
    serde_json::from_slice(&text).ok()
}
