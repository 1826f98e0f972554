//! Watches the requests of one test case, so that a fault of the adapter gets the right verdict.

use std::time::{Duration, Instant};

use serde_json::Value;

use crate::implementation::adapter::TimeLimit;
use crate::implementation::{Adapter, AdapterError};
use crate::run::outcome::{Omission, Outcome};
use crate::spec::settings::permitted_refusal;
use crate::verdict::Verdict;

/// Passes requests on, and notes whether the adapter failed or lacks `encode`.
pub(super) struct Monitored<'a> {
    pub(super) adapter: &'a mut dyn Adapter,
    /// How the adapter broke down, if it did.
    pub(super) failure: Option<AdapterError>,
    began: Instant,
    /// The time limit of the case. A node could ask for a tick every millisecond.
    limit: Duration,
    /// The extra time that the case has asked for.
    extension: Duration,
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
    pub(super) fn new(adapter: &'a mut dyn Adapter, limit: Duration, encodes: bool) -> Self {
        Self {
            adapter,
            failure: None,
            began: Instant::now(),
            limit,
            extension: Duration::ZERO,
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
        let has_crashed = internal_error.is_some();

        let is_refusal =
            matches!(verdict, Verdict::Error(_)) && !has_crashed && self.failure.is_none();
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
        Outcome { has_crashed, ..verdict.into() }
    }
}

impl Adapter for Monitored<'_> {
    fn request(&mut self, body: Value) -> Result<Value, AdapterError> {
        if self.began.elapsed() > self.limit + self.extension && body["op"] != "destroy" {
            let op = body["op"].as_str().unwrap_or_default().to_owned();
            return Err(AdapterError::OutOfTime { op, limit: self.limit });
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
        self.extension = match limit {
            TimeLimit::Normal => Duration::ZERO,
            TimeLimit::Extended => self.limit,
        };
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::implementation::adapter::fields::FieldWatcher;
    use crate::implementation::adapter::in_process::RustInProcess;
    use crate::implementation::adapter::prefetch::StatePrefetcher;
    use crate::implementation::adapter::recording::RecordingAdapter;

    #[test]
    fn a_case_can_extend_its_time_limit_to_twice_the_length() {
        let limit = Duration::from_secs(20);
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
