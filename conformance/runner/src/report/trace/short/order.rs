//! Places a datagram or a log line among the steps. In virtual time, whole conversations happen in
//! one millisecond, so the time alone does not give the order.

use super::{Role, Row};
use crate::report::trace::observed::Message;
use crate::trace::{Step, StepKind};
use crate::verdict::{Direction, LoggedDatagram};

/// Where something that was observed stands among the steps of its own millisecond.
#[derive(Clone, Copy)]
pub(super) enum Order {
    AfterActions,
    /// After this many inputs, and after the other actions up to the next input.
    AfterInputs(usize),
    /// Directly after this many inputs, because no other action causes this datagram.
    ReplyTo(usize),
}

impl Order {
    pub(super) fn of(
        datagram: &LoggedDatagram,
        transcript: &[LoggedDatagram],
        steps: &[Step],
    ) -> Self {
        let Some(inputs) = inputs_before(datagram, transcript, steps) else {
            return Self::AfterActions;
        };

        let is_ping_or_pong =
            Message::of(datagram).is_some_and(|message| ["PING", "PONG"].contains(&message.kind()));
        // A peer's action can include datagrams without being an input, but not at the start.
        let has_known_cause = inputs > 0 || datagram.at_ms == 0;
        let is_automatic_reply = datagram.direction == Direction::Received;
        if is_automatic_reply || (is_ping_or_pong && has_known_cause) {
            Self::ReplyTo(inputs)
        } else {
            Self::AfterInputs(inputs)
        }
    }
}

/// Counts the inputs that the node has got before a datagram within the same millisecond.
fn inputs_before(
    datagram: &LoggedDatagram,
    transcript: &[LoggedDatagram],
    steps: &[Step],
) -> Option<usize> {
    let place = transcript.iter().rposition(|logged| logged == datagram)?;
    let is_simultaneous = |logged: &&LoggedDatagram| logged.at_ms == datagram.at_ms;
    let inputs = inputs_at(datagram.at_ms, steps);
    let is_shown = |logged: &&LoggedDatagram| inputs.iter().any(|step| is_input(step, logged));

    let earlier = transcript[..place].iter().rev().take_while(is_simultaneous);
    let later = transcript[place + 1..].iter().take_while(is_simultaneous);
    // The transcript can begin with earlier nodes of the case, whose clocks showed the same time.
    let most = inputs.len().saturating_sub(later.filter(is_shown).count());
    Some(earlier.filter(is_shown).count().min(most))
}

pub(super) fn inputs_at(at_ms: u64, steps: &[Step]) -> Vec<&Step> {
    let is_input = |step: &&Step| matches!(step.kind, StepKind::Input { .. });
    steps.iter().filter(|step| step.ms() == Some(at_ms)).filter(is_input).collect()
}

/// Adds what was observed. It precedes the expectations that come next, because those are about it.
pub(super) fn insert(rows: &mut Vec<Row>, mut observed: Row, mut order: Order) {
    if rows.iter().all(|row| row.step.at.is_none()) {
        observed.step.at = None;
        order = Order::AfterActions;
    }

    let at = observed.step.ms();
    let mut inputs_left = match order {
        Order::AfterActions => usize::MAX,
        Order::AfterInputs(inputs) | Order::ReplyTo(inputs) => inputs,
    };
    let mut now = None;
    let mut place = 0;
    for (index, Row { step, role }) in rows.iter().enumerate() {
        now = step.ms().or(now);
        let is_input = now == at && matches!(step.kind, StepKind::Input { .. });
        let comes_later = match order {
            Order::ReplyTo(_) => {
                now == at
                    && *role == Role::Own
                    && (step.is_action() || step.kind == StepKind::Event)
            }
            _ => is_input,
        };
        if now > at || (comes_later && inputs_left == 0) {
            break;
        }
        inputs_left -= usize::from(is_input);
        if now < at || step.is_action() || matches!(step.kind, StepKind::Remark | StepKind::Event) {
            place = index + 1;
        }
    }
    rows.insert(place, observed);
}

/// Returns whether a step gives the node a datagram with this source and type.
pub(super) fn is_input(step: &Step, datagram: &LoggedDatagram) -> bool {
    let StepKind::Input { from, message_type } = &step.kind else { return false };
    let has_type = |kind| Message::of(datagram).is_some_and(|message| message.kind() == kind);
    datagram.direction == Direction::Received
        && *from == datagram.peer
        && message_type.as_deref().is_none_or(has_type)
}
