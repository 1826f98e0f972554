//! Tells when a timeline has failed, and what had happened until then.

use std::ops::Range;

use serde_json::json;

use super::Player;
use crate::spec::fixtures::{Arrival, TimelineStep};
use crate::verdict::CaseError;

/// How many of the steps before a failure the report shows.
const SHOWN_STEPS: usize = 8;
/// How many of the last inputs the report shows as datagrams.
const SHOWN_INPUTS: usize = 2;

impl Player<'_> {
    /// Adds the time, the steps and the last inputs to a violation.
    pub(super) fn explain(&self, error: CaseError) -> CaseError {
        let steps = &self.vector.timeline.steps[..=self.step];
        let at = steps[self.step].at;
        let when = match &self.failed_window {
            Some(Range { start, end }) if start < end => format!("between {start} and {end} ms"),
            _ => format!("at {at} ms"),
        };
        let mut violation = match error.map_actual(|actual| format!("{when}: {actual}")) {
            CaseError::Violated(violation) => violation,
            error => return error,
        };

        let described = Vec::from_iter(steps.iter().filter_map(describe));
        violation.steps = described[described.len().saturating_sub(SHOWN_STEPS)..].to_vec();

        let inputs = steps.iter().filter(|step| step.receive.is_some()).count();
        let delivered =
            self.stage.evidence.iter().take(inputs).skip(inputs.saturating_sub(SHOWN_INPUTS));
        violation.evidence.splice(0..0, delivered.cloned());
        CaseError::Violated(violation)
    }
}

/// Describes the inputs of a step, unless it has none.
fn describe(step: &TimelineStep) -> Option<String> {
    let mut actions = Vec::new();
    if step.paused {
        actions.push("SIGCONT, after SIGSTOP at the previous step".to_owned());
    }

    actions.extend(step.silence.iter().map(|id| format!("{id} stops answering")));
    actions.extend(step.speak.iter().map(|id| format!("{id} answers again")));
    for (address, change) in &step.change {
        actions.push(format!("{address} changes to {}", json!(change)));
    }
    if let Some(Arrival { from, message, .. }) = &step.receive {
        let kind =
            message.as_ref().and_then(|message| message["type"].as_str()).unwrap_or("datagram");
        actions.push(format!("a {kind} from {from}"));
    }

    if let Some(write) = &step.set {
        actions.push(format!("{:?} is written, but already at the start", write.key));
    }
    if step.stop || step.leave {
        actions.push("SIGTERM".to_owned());
    }

    (!actions.is_empty()).then(|| format!("at {} ms: {}", step.at, actions.join("; ")))
}
