//! Plays a golden vector in virtual time, and shows its steps if it fails or a report wants them.

use serde_json::json;

use super::timeline::run_recorded;
use super::{Medium, Narrator, Playback, TimelineRunner};
use crate::adapter::{Adapter, AdapterError};
use crate::journal;
use crate::spec::fixtures::Timeline;
use crate::verdict::CaseError;

/// Creates the node of a script, and lets `body` run the script's steps with it.
pub fn run_script(
    adapter: &mut dyn Adapter,
    rule: &str,
    script: &Timeline,
    random_seed: u64,
    body: impl FnOnce(&mut TimelineRunner<'_>) -> Result<(), CaseError>,
) -> Result<(), CaseError> {
    let Timeline { config, wall, peers, .. } = script;
    let mut config = config.clone();
    config.insert("randomSeed".to_owned(), json!(random_seed));

    let mut playback = Playback::default();
    let result = run_recorded(adapter, rule, &config, *wall, peers, &mut playback, body);

    let medium = Medium::Adapter { random_seed: Some(random_seed) };
    let narrator = Narrator { rule, script, medium };
    match result.map_err(crash_as_violation) {
        Ok(()) => {
            journal::offer(|| narrator.pass(&playback));
            Ok(())
        }
        Err(CaseError::Violated(mut violation)) => {
            violation.trace = narrator.failure(&playback, &violation);
            Err(CaseError::Violated(violation))
        }
        Err(error) => Err(error),
    }
}

/// Turns the error `internal` for a datagram into the violation that it counts as
/// (`conformance/ADAPTER.md`), because only a violation can have steps.
pub fn crash_as_violation(error: CaseError) -> CaseError {
    match error {
        CaseError::Adapter(AdapterError::Refused { op, code, message })
            if code == "internal" && ["decode", "datagram"].contains(&op.as_str()) =>
        {
            let expected = "a node that accepts or rejects each datagram and goes on";
            CaseError::violated(
                "MGP1-ERR-004",
                expected,
                format!("an internal error on `{op}`: {message}"),
            )
        }
        error => error,
    }
}
