//! Runs cases through an adapter. An adapter that fails loses one case; after several failures the
//! run gives up.

use std::time::{Duration, Instant};

use serde_json::Value;

use super::{NotRun, Progress, Results, judge, out_of_time};
use crate::cases::{Case, Needs, Procedure, is_basic};
use crate::implementation::adapter::preflight;
use crate::implementation::adapter::recording::RecordingAdapter;
use crate::implementation::{Adapter, AdapterError, Implementation};
use crate::verdict::Verdict;

/// Consecutive cases in which an adapter may fail.
const MAX_CONSECUTIVE_FAILURES: usize = 5;
/// Time that failures of an adapter may take in total. One that hangs would otherwise take hours.
const MAX_LOST_TIME: Duration = Duration::from_secs(300);
/// What [`NotRun`] calls these cases.
const WHAT: &str = "codec and core";

/// Runs the cases. If the user gave no profiles, the implementation gets those of its adapter.
pub(super) fn run(
    implementation: &mut Implementation,
    cases: &[&Case],
    ends: Instant,
    progress: &dyn Progress,
    results: &mut Results,
) {
    let mut adapter = match implementation.adapter() {
        Ok(adapter) => adapter,
        Err(why) => return results.not_run.push(NotRun::failed(implementation, WHAT, why)),
    };
    let info = match preflight::check(adapter.as_mut()) {
        Ok(info) => info,
        Err(why) => {
            let why = format!(
                "the adapter does not work: {why}\n  see: mumbai-conformance smoke {}",
                implementation.arguments
            );
            return results.not_run.push(NotRun::failed(implementation, WHAT, why));
        }
    };
    results.descriptions.insert(implementation.name.clone(), info.description.clone());
    if let Err(why) = settle_profiles(implementation, &info.profiles) {
        return results.not_run.push(NotRun::failed(implementation, WHAT, why));
    }
    progress.begin(&implementation.name, implementation.transport(Needs::Core), cases.len());
    let mut monitored = Monitored {
        adapter: adapter.as_mut(),
        failure: None,
        ends: Instant::now(),
        limit: implementation.limits.case,
        encodes: info.encodes(),
        lacked_encode: false,
        internal_error: None,
    };
    let (mut consecutive, mut lost, mut failed) = (0, Duration::ZERO, 0);
    let mut failed_basic = None;
    for (done, case) in cases.iter().enumerate() {
        let began = Instant::now();
        if began >= ends {
            return results.not_run.push(out_of_time(implementation, WHAT, cases.len() - done));
        }
        monitored.ends = began + monitored.limit;
        let mut transcript = Vec::new();
        let mut outcome = judge(implementation, case, || match &case.procedure {
            _ if !info.offers(case.needs) => Verdict::Skipped(format!(
                "the adapter does not offer {}",
                preflight::capability(case.needs)
            )),
            _ if failed_basic.is_some() && case.needs != Needs::Codec => Verdict::Skipped(format!(
                "{} must pass first",
                failed_basic.as_deref().unwrap_or_default()
            )),
            Procedure::Adapter(procedure) => {
                let mut recording = RecordingAdapter::new(&mut monitored);
                let verdict = procedure(&mut recording);
                transcript = recording.into_datagrams();
                monitored.explain(verdict)
            }
            Procedure::Wire(_) => Verdict::Error("this case needs a node process".to_owned()),
        });
        outcome.transcript = transcript;
        if is_basic(&case.id) && matches!(outcome.verdict, Verdict::Fail(_)) {
            failed_basic.get_or_insert_with(|| case.id.clone());
        }
        progress.end(&outcome);
        failed += usize::from(matches!(outcome.verdict, Verdict::Fail(_)));
        results.outcomes.push(outcome);
        if implementation.limits.failures.is_some_and(|limit| failed >= limit) {
            return;
        }
        let Some(failure) = monitored.failure.take() else {
            consecutive = 0;
            continue;
        };
        consecutive += 1;
        lost += began.elapsed();
        if consecutive >= MAX_CONSECUTIVE_FAILURES || lost >= MAX_LOST_TIME {
            let left = cases.len() - done - 1;
            let why = format!(
                "{left} cases did not run, because the adapter failed in {consecutive} consecutive \
                 cases, and its failures took {} s; the last one: {failure}",
                lost.as_secs()
            );
            return results.not_run.push(NotRun::failed(implementation, WHAT, why));
        }
    }
}

/// Takes the profiles of the adapter, or checks that they are those that the user gave.
fn settle_profiles(implementation: &mut Implementation, claimed: &[String]) -> Result<(), String> {
    if !implementation.has_given_profiles {
        implementation.profiles = claimed.to_vec();
        return Ok(());
    }
    let given = &implementation.profiles;
    if given.len() == claimed.len() && given.iter().all(|profile| claimed.contains(profile)) {
        return Ok(());
    }
    Err(format!(
        "the adapter claims the profiles {}, but the options or the implementation file say {}",
        claimed.join(", "),
        given.join(", ")
    ))
}

/// Passes requests on, and notes whether the adapter failed or lacks `encode`.
struct Monitored<'a> {
    adapter: &'a mut dyn Adapter,
    failure: Option<AdapterError>,
    /// The time limit of the case. A node could ask for a tick every millisecond.
    ends: Instant,
    limit: Duration,
    encodes: bool,
    lacked_encode: bool,
    /// How the node failed at a datagram, if its adapter says so.
    internal_error: Option<String>,
}

impl Monitored<'_> {
    /// An error of the adapter can mean that it lacks a function, or that its node failed.
    fn explain(&mut self, verdict: Verdict) -> Verdict {
        let lacked_encode = std::mem::take(&mut self.lacked_encode);
        let internal_error = self.internal_error.take();
        match (verdict, internal_error) {
            (Verdict::Error(_), Some(actual)) => {
                let expected = "a node that accepts or rejects each datagram and goes on";
                Verdict::fail("MGP1-ERR-004", expected, actual)
            }
            (Verdict::Error(_), None) if lacked_encode => {
                Verdict::Skipped("the adapter does not offer encode".to_owned())
            }
            (verdict, _) => verdict,
        }
    }
}

impl Adapter for Monitored<'_> {
    fn request(&mut self, body: Value) -> Result<Value, AdapterError> {
        if Instant::now() > self.ends && body["op"] != "destroy" {
            let op = body["op"].as_str().unwrap_or_default().to_owned();
            return Err(AdapterError::OutOfTime { op, limit: self.limit });
        }
        let is_encode = body["op"] == "encode";
        let response = if is_encode && !self.encodes {
            Err(AdapterError::Refused {
                op: "encode".to_owned(),
                code: "unknown-op".to_owned(),
                message: "not among its capabilities".to_owned(),
            })
        } else {
            self.adapter.request(body)
        };
        if let Err(AdapterError::Refused { op, code, message }) = &response
            && code == "internal"
            && ["decode", "datagram"].contains(&op.as_str())
        {
            self.internal_error = Some(format!("an internal error on `{op}`: {message}"));
        }
        if let Err(error) = &response {
            self.lacked_encode |= is_encode && error.is_unknown_op();
            if error.is_breakdown() {
                self.failure = Some(error.clone());
            }
        }
        response
    }
}
