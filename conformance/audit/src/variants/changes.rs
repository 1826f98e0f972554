//! Shows that a variant changes the node's behavior, because a patch without effect passes every
//! test case and proves nothing.
//!
//! An adapter gives the same responses to the same requests. So the requests of a test case are
//! recorded on the unpatched node, and replayed on the variant until one response differs.

use std::collections::BTreeSet;
use std::process::Stdio;
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use conformance_runner::cases::{Case, Needs, Procedure};
use conformance_runner::implementation::command::CommandLine;
use conformance_runner::implementation::command::tail::Tail;
use conformance_runner::implementation::{Adapter, AdapterError};
use conformance_runner::lock;
use conformance_runner::spec::requirements;
use serde_json::Value;

use super::{Original, Variant, sequence_number};
use crate::{Base, Copy};

const DEMO_TIME_LIMIT: Duration = Duration::from_secs(60);
/// The number of generated sequences that count as [`Relevance::FirstSequence`].
const FIRST_SEQUENCES: u64 = 10;

/// What shows that a variant differs from the unpatched node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Evidence {
    /// The adapter responds differently in the test case with this id.
    Case(String),
    /// The variant's `demo` prints something else.
    Demo,
}

/// How likely a test case is to show a variant's change, the most likely first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Relevance {
    /// The variant's `shown_by` names the case.
    Named,
    /// The variant quotes, mentions or ignores the case's requirement.
    Cited,
    /// The case is one of the first generated sequences, which together reach most behavior.
    FirstSequence,
    SameChapter,
    Unrelated,
}

impl Relevance {
    fn of(case: &Case, variant: &Variant) -> Self {
        let Some(own) = requirements::find(&case.requirements[0]) else { return Self::Unrelated };
        let cites = |text: &String| text.contains(&own.id) || own.sentence.contains(text);
        if variant.shown_by.as_ref() == Some(&case.id) {
            Self::Named
        } else if variant.allowed_by.iter().chain(&variant.ignores).any(cites) {
            Self::Cited
        } else if sequence_number(case).is_some_and(|number| number < FIRST_SEQUENCES) {
            Self::FirstSequence
        } else if variant.chapter.starts_with(&format!("{:02}", own.chapter)) {
            Self::SameChapter
        } else {
            Self::Unrelated
        }
    }
}

/// The requests of one test case, each with the unpatched node's response.
type Recording = Vec<(Value, Result<Value, AdapterError>)>;

/// Compares variants with the unpatched node.
pub(crate) struct Comparison<'a> {
    original: &'a Original,
    adapter: Mutex<Box<dyn Adapter>>,
    /// Each case is recorded when the first variant needs it.
    cases: Vec<(&'a Case, OnceLock<Recording>)>,
    /// The ids of the cases in which a second unpatched node gave the recorded responses.
    repeatable: Mutex<BTreeSet<&'a str>>,
}

impl<'a> Comparison<'a> {
    pub(crate) fn new(original: &'a Original, cases: &'a [Case]) -> Result<Self, String> {
        let cases = cases.iter().filter(|case| case.needs != Needs::Wire);
        Ok(Self {
            original,
            adapter: Mutex::new(original.0.implementation.adapter()?),
            cases: cases.map(|case| (case, OnceLock::new())).collect(),
            repeatable: Mutex::default(),
        })
    }

    /// Returns the first evidence that the variant changes the node.
    ///
    /// # Errors
    /// Nothing shows a change, or the node with the variant does not work.
    pub(crate) fn find(&self, variant: &Variant) -> Result<Evidence, String> {
        let node = self.original.with(&[variant])?;
        match &variant.demo {
            Some(demo) => self.compare_demo(&node, demo),
            None => self.compare_cases(&node, variant),
        }
    }

    fn compare_cases(&self, node: &Copy, variant: &Variant) -> Result<Evidence, String> {
        let mut order = Vec::from_iter(self.cases.iter());
        // Recordings of clusters are large, so a cluster is tried only if the variant names it.
        order.retain(|(case, _)| {
            case.needs != Needs::Cluster || Relevance::of(case, variant) == Relevance::Named
        });
        order.sort_by_cached_key(|(case, _)| Relevance::of(case, variant));

        let mut adapter = node.implementation.adapter()?;
        for (case, recording) in order {
            let recording = recording.get_or_init(|| self.record(case));
            let has_changed = differs(adapter.as_mut(), recording)
                .map_err(|error| format!("{}: {error}", case.id))?;
            if has_changed {
                self.rule_out_chance(case, recording)?;
                return Ok(Evidence::Case(case.id.clone()));
            }
        }
        Err("no test case shows a change; correct the patch, or add a `demo`".to_owned())
    }

    /// Fails unless a second unpatched node gives the recorded responses too.
    fn rule_out_chance(&self, case: &'a Case, recording: &Recording) -> Result<(), String> {
        if !lock(&self.repeatable).contains(case.id.as_str()) {
            let mut control = self.original.0.implementation.adapter()?;
            if differs(control.as_mut(), recording) != Ok(false) {
                return Err(format!("the unpatched node does not repeat itself in {}", case.id));
            }
            lock(&self.repeatable).insert(&case.id);
        }
        Ok(())
    }

    fn record(&self, case: &Case) -> Recording {
        let mut adapter = lock(&self.adapter);
        let mut recorder = Recorder { adapter: adapter.as_mut(), recording: Vec::new() };
        if let Procedure::Adapter(procedure) = &case.procedure {
            procedure(&mut recorder);
        }
        recorder.recording
    }

    fn compare_demo(&self, node: &Copy, demo: &str) -> Result<Evidence, String> {
        let unpatched = run_demo(&self.original.0, demo)?;
        if run_demo(node, demo)? == unpatched {
            Err(format!("its `demo` prints the same on the unpatched node: {unpatched}"))
        } else if run_demo(&self.original.0, demo)? != unpatched {
            Err("its `demo` does not repeat itself on the unpatched node".to_owned())
        } else {
            Ok(Evidence::Demo)
        }
    }
}

/// Replays a recording up to the first response that differs. A crash is not a change of behavior.
fn differs(adapter: &mut dyn Adapter, recording: &Recording) -> Result<bool, AdapterError> {
    let has_crashed = |error: &AdapterError| match error {
        AdapterError::Refused { code, .. } => code == "internal",
        _ => true,
    };

    for (request, recorded) in recording {
        match (adapter.request(request.clone()), recorded) {
            (Err(error), _) if has_crashed(&error) => return Err(error),
            (_, Err(error)) if has_crashed(error) => return Err(error.clone()),
            (response, _) if response != *recorded => return Ok(true),
            _ => {}
        }
    }
    Ok(false)
}

struct Recorder<'a> {
    adapter: &'a mut dyn Adapter,
    recording: Recording,
}

impl Adapter for Recorder<'_> {
    fn request(&mut self, body: Value) -> Result<Value, AdapterError> {
        let response = self.adapter.request(body.clone());
        self.recording.push((body, response.clone()));
        response
    }
}

/// Runs Python code in the node's directory, and returns what the code prints.
fn run_demo(node: &Copy, demo: &str) -> Result<String, String> {
    let python = CommandLine::parse("python3 -c").map_err(|error| error.to_string())?;
    let directory = node.folder.path().join(Base::Python.paths().directory);
    let python = node.implementation.complete(&python.in_directory(directory))?;
    let words = [python.words(), &[demo.to_owned()]].concat();
    let mut process = python.spawn(&words, Stdio::null())?;

    let output = Tail::default();
    let errors = Tail::default();
    output.follow(process.stdout.take());
    errors.follow(process.stderr.take());
    let status = process.wait_within(DEMO_TIME_LIMIT);
    process.kill();
    output.settle();
    errors.settle();

    match status {
        Some(status) if status.success() => Ok(output.text()),
        Some(status) => Err(format!("its `demo` failed ({status}): {}", errors.text())),
        None => Err(format!("its `demo` ran for more than {} s", DEMO_TIME_LIMIT.as_secs())),
    }
}
