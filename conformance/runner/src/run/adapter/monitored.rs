//! Watches the requests of one test case, so that a fault of the adapter gets the right verdict.

use std::time::Instant;

use serde_json::Value;

use crate::implementation::adapter::TimeLimit;
use crate::implementation::{Adapter, AdapterError, CaseLimit};
use crate::run::outcome::status::OutcomeStatus;
use crate::run::outcome::{Crash, CrashCause, Omission, Outcome, Stage};
use crate::spec::settings::permitted_refusal;
use crate::verdict::Verdict;

/// Passes requests on, and notes whether the adapter failed or lacks `encode`.
pub(super) struct Monitored<'a> {
    pub(super) adapter: &'a mut dyn Adapter,
    /// How the adapter broke down, if it did.
    pub(super) failure: Option<AdapterError>,
    /// The error with which the limit stopped the case, if it did.
    pub(super) overrun: Option<AdapterError>,
    began: Instant,
    requests: u64,
    limit: CaseLimit,
    /// How many times the limit the case has asked for.
    factor: u32,
    /// Whether the adapter offers `encode`.
    encodes: bool,
    /// Whether the case has asked for `encode` in vain.
    lacked_encode: bool,
    /// How the node failed at a datagram, if its adapter says so.
    internal_error: Option<String>,
    /// Why the case is skipped, if the last `create` was refused for an extreme setting.
    permitted_refusal: Option<String>,
}

impl<'a> Monitored<'a> {
    /// Starts the clock of a test case. `encodes` says whether the adapter offers `encode`.
    pub(super) fn new(adapter: &'a mut dyn Adapter, limit: CaseLimit, encodes: bool) -> Self {
        Self {
            adapter,
            failure: None,
            overrun: None,
            began: Instant::now(),
            requests: 0,
            limit,
            factor: 1,
            encodes,
            lacked_encode: false,
            internal_error: None,
            permitted_refusal: None,
        }
    }

    /// Corrects the case's verdict if the adapter crashed, or lacked an operation.
    pub(super) fn explain(&mut self, verdict: Verdict) -> Outcome {
        let lacked_encode = std::mem::take(&mut self.lacked_encode);
        let internal_error = self.internal_error.take();
        let permitted_refusal = self.permitted_refusal.take();
        let crash = internal_error.clone().map(CrashCause::InternalError).map(Crash::of);

        let is_refusal =
            matches!(verdict, Verdict::Error(_)) && crash.is_none() && self.failure.is_none();
        if is_refusal && let Some(reason) = permitted_refusal {
            return Outcome::omitted(Omission::RefusedSetting, reason);
        }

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
        Outcome { crash, ..verdict.into() }
    }

    /// Turns an outcome that would not fail the run into an error, if the adapter has hung or exited.
    /// That can happen after the case has its result, as while it destroys its nodes.
    pub(super) fn uncover_breakdown(&self, outcome: &mut Outcome) {
        let Some(breakdown @ (AdapterError::TimedOut { .. } | AdapterError::Died { .. })) =
            &self.failure
        else {
            return;
        };
        let is_reported = outcome.findings().any(|(finding, _)| finding.is_crash)
            && matches!(breakdown, AdapterError::Died { .. });
        if !is_reported && !matches!(outcome.status(), OutcomeStatus::Fail | OutcomeStatus::Error) {
            let error = Verdict::Error(breakdown.to_string());
            outcome.revise(Stage::Breakdown, "the adapter has hung or exited", error);
            outcome.known_failure = None;
        }
    }
}

impl Adapter for Monitored<'_> {
    fn request(&mut self, body: Value) -> Result<Value, AdapterError> {
        self.requests += 1;
        let is_over = self.began.elapsed() > self.limit.time * self.factor
            && self.requests > self.limit.requests * u64::from(self.factor);
        if is_over && body["op"] != "destroy" {
            let op = body["op"].as_str().unwrap_or_default().to_owned();
            let overrun = AdapterError::OutOfTime { op, limit: self.limit.time };
            return Err(self.overrun.insert(overrun).clone());
        }

        let is_encode = body["op"] == "encode";
        let config = (body["op"] == "create").then(|| body["config"].clone());
        let response = if is_encode && !self.encodes {
            Err(AdapterError::Refused {
                op: "encode".to_owned(),
                code: "unknown-op".to_owned(),
                message: "not among its capabilities".to_owned(),
            })
        } else {
            self.adapter.request(body)
        };

        // Note what `explain` needs.
        if let Err(AdapterError::Refused { op, code, message }) = &response
            && code == "internal"
            && ["decode", "datagram"].contains(&op.as_str())
        {
            self.internal_error = Some(format!("an internal error on `{op}`: {message}"));
        }
        if let Some(config) = config {
            let is_refused = response.as_ref().is_err_and(AdapterError::is_refused_config);
            self.permitted_refusal = if is_refused { permitted_refusal(&config) } else { None };
        }
        if let Err(error) = &response {
            self.lacked_encode |= is_encode && error.is_unknown_op();
            if error.is_breakdown() {
                self.failure = Some(error.clone());
            }
        }
        response
    }

    fn set_time_limit(&mut self, limit: TimeLimit) {
        self.factor = match limit {
            TimeLimit::Normal | TimeLimit::LongRequests => 1,
            TimeLimit::Extended => 2,
        };
        self.adapter.set_time_limit(limit);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::json;

    use super::*;
    use crate::implementation::Limits;
    use crate::implementation::adapter::fields::FieldWatcher;
    use crate::implementation::adapter::in_process::RustInProcess;
    use crate::implementation::adapter::prefetch::StatePrefetcher;
    use crate::implementation::adapter::recording::RecordingAdapter;

    #[test]
    fn the_default_limit_stops_a_restless_node_but_not_a_slow_one() {
        let limit = Limits::default().case_limit();
        let is_allowed = |requests| {
            let mut node = RustInProcess::default();
            let began = Instant::now() - 2 * limit.time;
            let mut monitored =
                Monitored { began, requests, ..Monitored::new(&mut node, limit, true) };
            monitored.request(json!({"op": "hello", "adapter": 1})).is_ok()
        };

        assert!(is_allowed(limit.requests - 1));
        assert!(!is_allowed(limit.requests));
    }

    #[test]
    fn a_case_can_extend_its_time_limit_to_twice_the_length() {
        let limit = CaseLimit::of_time(Duration::from_secs(20));
        let is_allowed = |spent, selected: &[TimeLimit]| {
            let mut node = RustInProcess::default();
            let began = Instant::now() - Duration::from_secs(spent);
            let mut monitored = Monitored { began, ..Monitored::new(&mut node, limit, true) };
            let mut watcher = FieldWatcher::new(&mut monitored);
            let mut recording = RecordingAdapter::new(&mut watcher);
            let mut adapter = StatePrefetcher::new(&mut recording);
            selected.iter().for_each(|limit| adapter.set_time_limit(*limit));
            adapter.request(json!({"op": "hello", "adapter": 1})).is_ok()
        };

        assert!(is_allowed(21, &[TimeLimit::Extended]));
        assert!(!is_allowed(21, &[TimeLimit::Extended, TimeLimit::Normal]));
        assert!(!is_allowed(41, &[TimeLimit::Extended, TimeLimit::Extended]));
    }
}
