//! Chapter 17: what a node sends on networks that change addresses or lose large datagrams.

use std::collections::BTreeSet;

use serde_json::{Map, Value, json};

use super::{Case, Needs};
use crate::implementation::Adapter;
use crate::oracle::frame;
use crate::spec::fixtures::one_peer;
use crate::verdict::CaseError;
use crate::virtual_time::{WALL, run_timeline};

/// Fits with its headers into 1,280 bytes.
const SAFE_SIZE: usize = 1_232;

pub(super) fn cases() -> Vec<Case> {
    vec![
        Case::adapter(
            "MGP1-NET-001/run",
            &[],
            "sends messages without a `run`, with a changing one, or with that of an earlier start",
            Needs::Core,
            runs,
        ),
        Case::adapter(
            "MGP1-NET-005/large-store",
            &[],
            "sends datagrams that some networks lose",
            Needs::Core,
            |adapter| {
                run_timeline(adapter, "MGP1-NET-005", &Map::new(), WALL, &one_peer(), |runner| {
                    for key in 0..200 {
                        let value = format!("{:x}", 0x9e37_79b9_7f4a_7c15_u128 * (key + 1));
                        runner
                            .command("set", json!({"key": format!("k/{key}"), "value": value}))?;
                    }
                    runner.advance(5_000)?;
                    match runner.sent.iter().map(|sent| sent.bytes.len()).max() {
                        Some(most) if most > SAFE_SIZE => {
                            let expected = format!("datagrams of at most {SAFE_SIZE} bytes");
                            Err(runner.failed(expected, format!("{most} bytes")))
                        }
                        _ => Ok(()),
                    }
                })
            },
        ),
    ]
}

/// Starts a node twice, and compares the `run` of all its messages.
fn runs(adapter: &mut dyn Adapter) -> Result<(), CaseError> {
    let mut seen = BTreeSet::new();
    for seed in 1..=2 {
        let config = Map::from_iter([("randomSeed".to_owned(), json!(seed))]);
        run_timeline(adapter, "MGP1-NET-001", &config, WALL, &one_peer(), |runner| {
            runner.command("set", json!({"key": "k", "value": 1}))?;
            runner.advance(12_000)?;
            let mut runs = BTreeSet::new();
            for sent in &runner.sent {
                let text = frame::text_of(&sent.bytes)
                    .map_err(|why| CaseError::Invalid(why.to_owned()))?;
                let message: Value = serde_json::from_slice(&text.1).unwrap_or_default();
                runs.insert(message["run"].as_str().unwrap_or_default().to_owned());
            }
            let expected = "one `run` of 11 to 36 characters in all messages since the start";
            match runs.first() {
                Some(run) if runs.len() == 1 && is_run(run) => {
                    if seen.insert(run.clone()) {
                        return Ok(());
                    }
                    Err(runner.failed("another `run` after another start", run.as_str()))
                }
                _ => Err(runner.failed(expected, format!("{runs:?}"))),
            }
        })?;
    }
    Ok(())
}

fn is_run(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._:-".contains(&byte);
    (11..=36).contains(&text.len()) && text.bytes().all(is_allowed)
}
