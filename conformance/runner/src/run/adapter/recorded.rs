//! Runs the body of a test case on an adapter, and records its datagrams and steps.

use crate::cases::{Case, CaseKind, Description, Needs};
use crate::checks::{self, CheckedRequirements};
use crate::implementation::Adapter;
use crate::implementation::adapter::recording::RecordingAdapter;
use crate::journal::{self, Journal};
use crate::run::outcome::Script;
use crate::trace::Trace;
use crate::verdict::{LoggedDatagram, Verdict, Violation};

/// The last datagrams of a cluster that a violation gets if nothing else shows what a node did.
const LAST_DATAGRAMS: usize = 4;

/// What the body of a case has returned and done.
pub(super) struct Recorded {
    pub(super) verdict: Verdict,
    pub(super) checked: CheckedRequirements,
    pub(super) datagrams: Vec<LoggedDatagram>,
    pub(super) script: Option<Box<Script>>,
}

/// Runs `procedure`, which is the body of `case`. A pass has a script only if `is_verbose`.
pub(super) fn run(
    case: &Case,
    procedure: &dyn Fn(&mut dyn Adapter) -> Verdict,
    adapter: &mut dyn Adapter,
    is_verbose: bool,
) -> Recorded {
    let journal = (!has_own_script(case)).then(Journal::in_virtual_time);
    let mut recording = match &journal {
        // A cluster adds its own steps, because nearly all of its requests are the nodes' traffic.
        Some(journal) if case.needs != Needs::Cluster => {
            RecordingAdapter::new(adapter).narrating(journal)
        }
        _ => RecordingAdapter::new(adapter),
    };

    let mut play = || checks::record(|| procedure(&mut recording));
    let ((mut verdict, checked), offered) = match &journal {
        Some(journal) => (journal::keep(journal, play), Trace::default()),
        None if is_verbose => journal::collect(play),
        None => (play(), Trace::default()),
    };

    let script = (is_verbose && verdict == Verdict::Pass).then(|| {
        let trace = journal.as_ref().map_or(offered, Journal::trace);
        let datagrams = match case.needs {
            Needs::Cluster => recording.datagrams(),
            // The journal has only the last request to the codec.
            Needs::Codec if journal.is_some() => &[],
            // The last of a case's generated sequences says nothing about the others.
            _ if trace.is_empty() => &[],
            _ => recording.datagrams_of_last_node(),
        };
        Box::new(Script { trace, datagrams: datagrams.to_vec() })
    });

    let datagrams = match (&journal, &verdict, recording.datagrams_of_codec_request()) {
        // The steps leave out the earlier requests to the codec, so the datagrams do too.
        (Some(_), Verdict::Fail(_), Some(datagrams)) => datagrams.to_vec(),
        _ => recording.into_datagrams(),
    };
    if let (Some(journal), Verdict::Fail(violation)) = (&journal, &mut verdict) {
        if case.needs == Needs::Cluster && !journal.is_concluded() {
            add_last_datagrams(violation, &datagrams);
        }
        journal.explain(violation);
    }
    Recorded { verdict, checked, datagrams, script }
}

/// Returns whether a case renders its steps itself, as vectors and generated sequences do.
fn has_own_script(case: &Case) -> bool {
    case.kind.is_golden_vector()
        || case.kind == CaseKind::Sequences
        || matches!(case.description, Description::Script(_))
}

/// Reports show a cluster's datagrams only if they are evidence, because most are idle heartbeats.
fn add_last_datagrams(violation: &mut Violation, datagrams: &[LoggedDatagram]) {
    if violation.evidence.is_empty() {
        violation.evidence = datagrams[datagrams.len().saturating_sub(LAST_DATAGRAMS)..].to_vec();
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::cases::{self, Procedure};
    use crate::implementation::AdapterError;
    use crate::implementation::adapter::in_process::RustInProcess;

    /// The Rust node, which treats each request with this operation as a tick.
    struct Ignoring(&'static str, RustInProcess);

    impl Adapter for Ignoring {
        fn request(&mut self, mut body: Value) -> Result<Value, AdapterError> {
            if body["op"] == self.0 {
                body["op"] = json!("tick");
            }
            self.1.request(body)
        }
    }

    fn recorded(id: &str, ignored: &'static str, is_verbose: bool) -> Recorded {
        let case = cases::quick(1).into_iter().find(|case| case.id == id).unwrap();
        let Procedure::Adapter(procedure) = &case.procedure else { panic!("{id}") };
        run(&case, procedure, &mut Ignoring(ignored, RustInProcess::default()), is_verbose)
    }

    fn assert_steps(recorded: &Recorded, parts: &[&str]) {
        let Verdict::Fail(violation) = &recorded.verdict else { panic!("{:?}", recorded.verdict) };
        let lines = crate::notation::lines(&violation.trace);
        let mut steps = lines.iter();
        for part in parts {
            assert!(steps.any(|step| step.contains(part)), "{part}: {lines:#?}");
        }
    }

    #[test]
    fn the_failure_of_a_rust_case_shows_its_settings() {
        let failure = recorded("MGP1-LIV-003/first-member", "datagram", false);
        assert_steps(&failure, &["127.0.0.1:9001", "the node starts", "FAIL"]);
    }

    #[test]
    fn the_failure_of_a_cluster_shows_its_settings_writes_and_what_held() {
        let failure = recorded("MGP1-STO-011/deleted-keys-free-their-space", "set", false);
        assert_steps(&failure, &["maxEntries 10", "ok ", r#"n-0 writes "key-0" = 0"#, "FAIL"]);
    }

    /// The Rust node, whose decoder gets an empty datagram from its third request on.
    struct Tiring(usize, RustInProcess);

    impl Adapter for Tiring {
        fn request(&mut self, mut body: Value) -> Result<Value, AdapterError> {
            self.0 += 1;
            if self.0 >= 3 {
                body["datagram"] = json!("");
            }
            self.1.request(body)
        }
    }

    #[test]
    fn a_failure_of_the_codec_has_only_the_datagram_of_its_last_request() {
        let id = "MGP1-SEA-007/each-byte";
        let case = cases::quick(1).into_iter().find(|case| case.id == id).unwrap();
        let Procedure::Adapter(procedure) = &case.procedure else { panic!("{id}") };
        let failure = run(&case, procedure, &mut Tiring(0, RustInProcess::default()), false);
        assert_steps(&failure, &["earlier requests", "FAIL"]);
        assert_eq!(failure.datagrams.len(), 1);
    }

    #[test]
    fn a_pass_has_a_script_only_in_a_verbose_run() {
        for id in ["MGP1-LIV-003/first-member", "MGP1-STO-008/after-tombstone"] {
            assert!(recorded(id, "", false).script.is_none(), "{id}");

            let script = recorded(id, "", true).script.unwrap();
            assert!(
                script.trace.steps.iter().any(|step| step.is(crate::trace::Mark::Held)),
                "{id}"
            );
            assert!(!script.datagrams.is_empty(), "{id}");
        }
    }
}
