//! What test cases assert about a cluster. Each failure comes with the steps that led to it.

use serde_json::Value;
use simulation::time::Micros;

use super::{Cluster, Setup};
use crate::checks::expect;
use crate::implementation::Adapter;
use crate::verdict::CaseError;

impl<'a> Cluster<'a> {
    /// Creates a cluster and waits until all nodes have found each other.
    pub fn joined(adapter: &'a mut dyn Adapter, setup: Setup) -> Result<Self, CaseError> {
        let mut cluster = Self::new(adapter, setup)?;
        cluster.run_for(Micros::seconds(1))?;
        cluster.expect_all_alive("after the first second")?;
        Ok(cluster)
    }

    /// Reports a violation of `requirement` unless `holds`.
    pub fn expect_that(
        &mut self,
        holds: bool,
        requirement: &str,
        expected: &str,
        actual: &str,
    ) -> Result<(), CaseError> {
        if !holds {
            self.check_events()?;
        }
        self.log_time();
        expect(requirement, expected).that(holds, actual).map_err(|error| self.explain(error, None))
    }

    /// Waits until all running nodes list each other as ALIVE.
    pub fn expect_all_alive(&mut self, when: &str) -> Result<(), CaseError> {
        let within = self.detection_time();
        let done = self.run_until(within, |cluster| Ok(cluster.all_alive()))?;
        let expected = format!("all nodes list each other as ALIVE within {within} {when}");
        self.expect_that(done.is_some(), "MGP1-LIV-015", &expected, &self.missing_members())
    }

    /// Waits until all running nodes have this value for a key. Null means no value.
    pub fn expect_convergence(
        &mut self,
        requirement: &str,
        key: &str,
        value: Value,
    ) -> Result<(), CaseError> {
        let within = Micros(3 * self.detection_time().0);
        self.expect_convergence_within(within, requirement, key, value)
    }

    /// Like [`Cluster::expect_convergence`], with a time limit of the caller's choice.
    pub fn expect_convergence_within(
        &mut self,
        within: Micros,
        requirement: &str,
        key: &str,
        value: Value,
    ) -> Result<(), CaseError> {
        let has_converged =
            self.run_until(within, |cluster| cluster.all_have(key, &value))?.is_some();

        let describe = |value: &Value| match value {
            Value::Null => "no value".to_owned(),
            value => value.to_string(),
        };
        let mut held = Vec::new();
        for node in self.up() {
            let seen = describe(&self.get(node, key)?["value"]);
            held.push(format!("{} has {seen}", self.nodes[node].id));
        }

        let expected = format!("{} for {key:?} at all nodes within {within}", describe(&value));
        self.log_time();
        let result = expect(requirement, expected).that(has_converged, held.join(", "));
        result.map_err(|error| self.explain(error, Some(key)))
    }

    /// Adds the steps that led to a violation.
    fn explain(&self, mut error: CaseError, key: Option<&str>) -> CaseError {
        if let CaseError::Violated(violation) = &mut error {
            violation.trace = self.steps_before(self.clock.now(), key, &violation.expected);
        }
        error
    }
}
