//! Runs test cases through an adapter. An adapter that crashes or hangs loses one case, and after
//! several such failures the run gives up.

use std::time::{Duration, Instant};

use serde_json::Value;

use super::{NotRun, Outcome, OutcomeStatus, Part, Progress, Results, run_case};
use crate::cases::{Case, Level, Needs, PREREQUISITE_OF_CLUSTERS, Procedure};
use crate::checks;
use crate::implementation::adapter::preflight::{self, AdapterInfo};
use crate::implementation::adapter::recording::RecordingAdapter;
use crate::implementation::{Adapter, AdapterError, Implementation};
use crate::oracle::pattern::excerpt;
use crate::verdict::Verdict;

/// The number of consecutive cases in which an adapter may fail.
const MAX_CONSECUTIVE_FAILURES: usize = 5;
/// The total time that an adapter's failures may take. A hanging adapter would take hours.
const MAX_LOST_TIME: Duration = Duration::from_secs(300);

/// An adapter that has passed the preflight checks.
pub(super) struct OpenAdapter {
    adapter: Box<dyn Adapter>,
    info: AdapterInfo,
}

/// Starts the adapter, or records why its cases cannot run. If the user named no profiles, the
/// implementation gets the adapter's.
pub(super) fn open(
    implementation: &mut Implementation,
    has_cases: bool,
    results: &mut Results,
) -> Option<OpenAdapter> {
    let name = implementation.name.clone();
    let not_run = |why, summary| NotRun::failed(&name, Part::Adapter, why).with_summary(summary);
    let (adapter, info) = match start(implementation) {
        Ok(started) => started,
        Err(why) => {
            results.not_run.push(if has_cases {
                not_run(why, "the adapter does not work")
            } else {
                // The adapter was started only to name the profiles, so the defaults will do.
                NotRun::by_choice(&name, Part::Adapter, why)
            });
            return None;
        }
    };
    results.descriptions.insert(name.clone(), excerpt(&info.description));
    // The first step of every adapter is a decoder, which cannot show most profiles. Only a claim
    // that the user makes for a node command is binding then.
    let is_claimed_for_node =
        implementation.has_given_profiles && implementation.offers(Needs::Wire);
    if !info.offers(Needs::Core) && !is_claimed_for_node {
        results.limited.insert(name.clone());
    }
    if let Err(why) = settle_profiles(implementation, &info.profiles) {
        results.not_run.push(not_run(why, "the adapter claims other profiles"));
        return None;
    }
    Some(OpenAdapter { adapter, info })
}

/// Runs the test cases, and then stops the adapter.
pub(super) fn run(
    implementation: &Implementation,
    OpenAdapter { mut adapter, info }: OpenAdapter,
    cases: &[&Case],
    deadline: Instant,
    progress: &dyn Progress,
    results: &mut Results,
) {
    let name = &implementation.name;
    progress.begin(name, implementation.transport(Needs::Core), cases.len());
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
    let mut failed_basic: Option<&str> = None;
    let mut are_clusters_blocked = false;
    for (done, case) in cases.iter().enumerate() {
        let began = Instant::now();
        if began >= deadline {
            let left = cases.len() - done;
            return results.not_run.push(NotRun::out_of_time(
                name,
                Part::Adapter,
                implementation.limits.run,
                left,
            ));
        }
        monitored.ends = began + monitored.limit;
        let outcome = run_case(implementation, case, || match (&case.procedure, failed_basic) {
            _ if !info.offers(case.needs) => {
                let capability = preflight::capability(case.needs);
                Verdict::Skipped(format!("the adapter does not offer {capability}")).into()
            }
            (_, Some(basic)) if case.needs != Needs::Codec => {
                Outcome::blocked(format!("{basic} must pass first"))
            }
            _ if are_clusters_blocked && case.needs == Needs::Cluster => {
                Outcome::blocked(format!("{PREREQUISITE_OF_CLUSTERS} must pass first"))
            }
            (Procedure::Adapter(procedure), _) => {
                let mut recording = RecordingAdapter::new(&mut monitored);
                let (verdict, checked) = checks::record(|| procedure(&mut recording));
                let transcript = recording.into_datagrams();
                Outcome {
                    checked,
                    transcript,
                    log: monitored.adapter.take_log(),
                    ..monitored.explain(verdict)
                }
            }
            (Procedure::Wire(_), _) => {
                Verdict::Error("this case needs a node process".to_owned()).into()
            }
        });
        if case.level == Level::Basic && matches!(outcome.verdict, Verdict::Fail(_)) {
            failed_basic.get_or_insert(&case.id);
        }
        are_clusters_blocked |=
            case.id == PREREQUISITE_OF_CLUSTERS && matches!(outcome.verdict, Verdict::Fail(_));
        progress.end(&outcome);
        failed += usize::from(outcome.status() == OutcomeStatus::Fail);
        let is_last = progress.stops_after(&outcome);
        results.outcomes.push(outcome);
        if is_last || implementation.limits.failures.is_some_and(|limit| failed >= limit) {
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
                 cases and its failures took {} s; the last failure: {failure}",
                lost.as_secs()
            );
            let not_run = NotRun::failed(name, Part::Adapter, why);
            return results.not_run.push(not_run.with_summary("the adapter failed repeatedly"));
        }
    }
}

fn start(implementation: &Implementation) -> Result<(Box<dyn Adapter>, AdapterInfo), String> {
    let mut adapter = implementation.adapter()?;
    let info = preflight::check(adapter.as_mut()).map_err(|why| {
        let arguments = &implementation.arguments;
        format!("the adapter does not work: {why}\n  see: mumbai-conformance smoke {arguments}")
    })?;
    Ok((adapter, info))
}

/// Adopts the adapter's profiles, or checks that they match the profiles that the user named.
fn settle_profiles(implementation: &mut Implementation, claimed: &[String]) -> Result<(), String> {
    if !implementation.has_given_profiles {
        implementation.profiles = claimed.to_vec();
        implementation.has_given_profiles = true;
        return Ok(());
    }
    let given = &implementation.profiles;
    // An adapter need not claim a profile for which this machine lacks a library.
    let unavailable = implementation.unavailable_profile();
    let is_excused =
        |profile: &String| unavailable.as_ref().is_some_and(|it| it.profile == *profile);
    if claimed.iter().all(|profile| given.contains(profile))
        && given.iter().all(|profile| claimed.contains(profile) || is_excused(profile))
    {
        return Ok(());
    }
    Err(format!(
        "the adapter claims the profiles {}, but --profile or the implementation file says {}; \
         make the two lists equal",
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
    /// Corrects a verdict if the adapter lacked a function or crashed, whatever the case made of it.
    fn explain(&mut self, verdict: Verdict) -> Outcome {
        let lacked_encode = std::mem::take(&mut self.lacked_encode);
        let internal_error = self.internal_error.take();
        let has_crashed = internal_error.is_some();
        let verdict = match (verdict, internal_error) {
            (verdict @ Verdict::Fail(_), _) => verdict,
            (_, Some(actual)) => {
                let expected = "a node that accepts or rejects each datagram and goes on";
                Verdict::fail("MGP1-ERR-004", expected, actual)
            }
            (Verdict::Error(_), None) if lacked_encode => {
                Verdict::Skipped("the adapter does not offer encode".to_owned())
            }
            (verdict, None) => match &self.failure {
                Some(died @ AdapterError::Died { .. }) => Verdict::Error(died.to_string()),
                _ => verdict,
            },
        };
        Outcome { has_crashed, ..verdict.into() }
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
