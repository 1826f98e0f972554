//! Puts the vectors for decoders, encoders and key files into words.

use serde_json::Value;

use crate::journal;
use crate::notation::values::{self, UNKNOWN};
use crate::oracle::Sender;
use crate::spec::fixtures::{Decode, Encode, KeyFileVector, Legacy};
use crate::trace::{Mark, Step, StepKind, Trace};
use crate::verdict::CaseError;
use crate::virtual_time::{self, crash_as_violation};

/// A vector that gives the node some inputs, and then expects one result.
pub(crate) trait CodecScript {
    fn inputs(&self) -> Vec<String>;

    /// Completes the sentence "expect that …".
    fn expectation(&self) -> String;

    fn trace(&self, mark: Mark) -> Trace {
        let input = |text| Step::new(StepKind::Input { from: None, message_type: None }, text);
        let mut steps = Vec::from_iter(self.inputs().into_iter().map(input));
        steps.push(Step::check(mark, format!("expect that {}", self.expectation())));
        Trace::of(steps)
    }

    /// Returns the steps for `explain`.
    fn plan(&self) -> Trace {
        self.trace(Mark::NotJudged)
    }

    /// Adds the steps to the result of checking this vector.
    fn narrate(&self, result: Result<(), CaseError>) -> Result<(), CaseError> {
        match result.map_err(crash_as_violation) {
            Ok(()) => {
                journal::offer(|| self.trace(Mark::Held));
                Ok(())
            }
            Err(CaseError::Violated(mut violation)) => {
                violation.trace = self.trace(Mark::Failed);
                Err(CaseError::Violated(violation))
            }
            Err(error) => Err(error),
        }
    }
}

/// Says which keys the decoder or the encoder has.
fn keys(owner: &str, keys: Option<&str>, wall: u64) -> Option<String> {
    let file = virtual_time::key_file(keys?);
    Some(format!("the {owner} has the key file {file}, and its wall clock shows T = {wall}"))
}

/// Returns a marker for the fields of an expected result that have no words.
fn unknown_fields(expect: &Value, known: &[&str]) -> String {
    let names = expect.as_object().into_iter().flat_map(|fields| fields.keys());
    let unknown = names.filter(|name| !known.contains(&name.as_str()));
    unknown.map(|name| format!(" {UNKNOWN} {name}")).collect()
}

impl CodecScript for Decode {
    fn inputs(&self) -> Vec<String> {
        // The datagram's line shows the frame. Every field is named, so that none is left out.
        let Self { datagram, keys: key_file, wall, frame: _, expect: _, or_reasons: _ } = self;
        let key_file = key_file.as_deref();
        let datagram = values::datagram(datagram, key_file, key_file.map(|_| *wall));

        let mut inputs = Vec::from_iter(keys("decoder", key_file, *wall));
        inputs.push(format!("the decoder gets {datagram}"));
        inputs
    }

    fn expectation(&self) -> String {
        let expect = &self.expect;
        let unknown = unknown_fields(expect, &["verdict", "reason", "message", "skipped"]);
        if let Some(reason) = expect["reason"].as_str() {
            let others: String =
                self.or_reasons.iter().map(|other| format!(" or {other}")).collect();
            return format!("it rejects the datagram with {reason}{others}{unknown}");
        }

        let skipped = match &expect["skipped"] {
            Value::Array(items) if items.is_empty() => "nothing".to_owned(),
            items => values::json(items, None),
        };
        let meaning = values::json(&expect["message"], None);
        format!(
            "it accepts the datagram, skips {skipped}, and reports the meaning {meaning}{unknown}"
        )
    }
}

impl CodecScript for Legacy {
    fn inputs(&self) -> Vec<String> {
        let setting = "the decoder is set to accept version 0 too".to_owned();
        [vec![setting], self.0.inputs()].concat()
    }

    fn expectation(&self) -> String {
        self.0.expectation()
    }
}

/// Counts and measures the entries of a message that has several, because a report may cut them.
fn entry_sizes(message: &Value) -> Option<String> {
    let entries = message["data"]["localData"].as_object().filter(|entries| entries.len() > 1)?;
    let sizes = entries.values().map(|entry| entry["value"].to_string().len());
    let least = sizes.clone().min()?;
    let most = sizes.max()?;
    let each = if least == most { most.to_string() } else { format!("{least} to {most}") };
    Some(format!("it has {} entries, each with a value of {each} bytes as JSON", entries.len()))
}

impl CodecScript for Encode {
    fn inputs(&self) -> Vec<String> {
        let Self { message, keys: key_file, wall, expect: _ } = self;
        let size = message.to_string().len();
        let meaning = values::json(message, None);

        let mut inputs = Vec::from_iter(keys("encoder", key_file.as_deref(), *wall));
        inputs.push(format!("the encoder gets this message ({size} bytes as JSON): {meaning}"));
        inputs.extend(entry_sizes(message));
        inputs
    }

    fn expectation(&self) -> String {
        let unknown = unknown_fields(&self.expect, &["frame", "refused"]);
        let frame = match self.expect["frame"].as_str() {
            None => return format!("it refuses the message{unknown}"),
            Some("any") => String::new(),
            Some(frame) => format!(", in a {frame} frame"),
        };
        let seal = if self.keys.is_some() { ", sealed with the first key at T" } else { "" };
        let limit = Sender::default().max_packet_size;
        format!(
            "it returns a valid datagram of at most {limit} bytes with that meaning{frame}{seal}{unknown}"
        )
    }
}

impl CodecScript for KeyFileVector {
    fn inputs(&self) -> Vec<String> {
        let Self { keys, expect: _ } = self;
        vec![format!("the node gets the key file {}", virtual_time::key_file(keys))]
    }

    fn expectation(&self) -> String {
        let unknown = unknown_fields(&self.expect, &["ids", "invalid"]);
        match self.expect.get("ids") {
            None => format!("it refuses the file{unknown}"),
            Some(ids) => format!(
                "it finds keys with the ids {ids}, seals a PING with the first, and opens a PING \
                 that is sealed with any of them{unknown}"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cases::{self, Description, Procedure};
    use crate::oracle::sealed::without_keys;

    #[test]
    fn every_vector_has_a_script_with_words_for_all_its_fields_and_without_the_suites_keys() {
        for case in cases::all(1).into_iter().chain(cases::single_vectors()) {
            let Description::Script(render) = &case.description else {
                // The cases of some chapters send vectors in their own way, and describe that.
                let is_described = matches!(case.procedure, Procedure::Wire(_));
                assert!(is_described || !case.kind.is_golden_vector(), "{} has no script", case.id);
                continue;
            };

            let script = crate::notation::lines(&render()).join("\n");
            assert!(script.contains("expect "), "{}:\n{script}", case.id);
            assert!(!script.contains(UNKNOWN), "{}:\n{script}", case.id);
            assert_eq!(without_keys(&script), script, "{}", case.id);
        }
    }
}
