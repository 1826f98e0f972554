//! Carries out the events of a scenario on a cluster and informs the invariant checker.

use std::collections::BTreeSet;

use serde_json::json;
use simulation::network::{Latency, Link};
use simulation::random::Probability;
use simulation::time::Micros;

use super::{Scenario, ScenarioEvent, ScenarioResult, Write};
use crate::cluster::invariants::{Batch, InvariantChecker};
use crate::cluster::{Cluster, SEEDS, Setup};
use crate::implementation::Adapter;
use crate::journal::unlisted;
use crate::oracle::sealed::key_line;
use crate::spec::requirements::reason_not_to_judge;
use crate::trace::Trace;
use crate::verdict::{CaseError, Violation};

/// Seconds after the end of a scenario in which the nodes must converge.
const CONVERGE_WITHIN: u64 = 120;

/// Whether the oracle checks each datagram of a scenario. The invariants are checked either way.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Datagrams {
    /// The oracle checks every datagram.
    Checked,
    /// The oracle checks no datagram, so the scenario runs about twice as fast.
    Unchecked,
}

/// Something that the runner does at a planned time.
enum PlannedStep<'s> {
    Begin(&'s ScenarioEvent),
    End(&'s ScenarioEvent),
    /// A step of a key rotation: one node gets a new key file.
    KeyFile {
        node: usize,
        text: String,
    },
}

impl Scenario {
    /// Runs the scenario. The oracle checks every datagram.
    ///
    /// # Errors
    /// A datagram violated a requirement, the adapter failed, or the adapter lacks a capability that
    /// the scenario needs. Violated invariants are part of the result instead.
    pub fn run(&self, adapter: &mut dyn Adapter) -> Result<ScenarioResult, CaseError> {
        self.run_with(adapter, Datagrams::Checked, None)
    }

    /// Runs the scenario. Whatever the result, `steps` receives everything that happened.
    pub fn run_with(
        &self,
        adapter: &mut dyn Adapter,
        datagrams: Datagrams,
        mut steps: Option<&mut Trace>,
    ) -> Result<ScenarioResult, CaseError> {
        let checks_datagrams = datagrams == Datagrams::Checked;
        let mut cluster = Cluster::new(adapter, self.setup(checks_datagrams))?;
        if let [first, .., last] = &mut cluster.nodes[..]
            && self.twins
        {
            last.id.clone_from(&first.id);
            cluster.log_text("the last node has the same id as the first".to_owned());
        }

        let result =
            ScenarioPlayer::new(self, &cluster).and_then(|player| player.play(&mut cluster));
        let result = match result {
            Ok(result) if !result.holds() => cluster.check_events().map(|()| result),
            result => result,
        };
        if let Some(steps) = &mut steps {
            **steps = cluster.steps();
        }

        // Without this, a search would fill the adapter's memory.
        let cleanup = unlisted(|| (0..self.nodes).try_for_each(|node| cluster.kill(node)));
        let profiles = cluster.support.profiles();
        match result {
            // A datagram that violates an unclaimed requirement must not cut the scenario short.
            Err(CaseError::Violated(violation))
                if checks_datagrams
                    && reason_not_to_judge(&violation.requirement, &profiles).is_some() =>
            {
                self.run_with(adapter, Datagrams::Unchecked, steps)
            }
            Ok(result) if result.holds() => cleanup.map(|()| result),
            // An error during the cleanup must not hide a violation.
            result => result,
        }
    }

    pub(super) fn setup(&self, checks_datagrams: bool) -> Setup {
        let probability = |share| Probability::new(share).unwrap_or_default();
        let latency = Latency::LogNormal { median: self.latency, sigma: 0.4 };
        let mut setup = Setup::new(self.nodes, self.seed);
        setup.link =
            Link { latency, loss: probability(self.loss), duplicate: probability(self.duplicate) };

        if !checks_datagrams {
            // Compression takes time, and the nodes exchange the same content without it.
            setup = setup.with("compressionThreshold", 1_100);
        }
        if self.encrypted {
            setup = setup.with("keys", key_line(0));
        }
        setup.config.extend(self.parameters.clone());

        Setup {
            is_checked: checks_datagrams,
            in_order: self.in_order,
            lease: self.lease,
            saves_state: self.state_dirs,
            ..setup
        }
    }

    /// Everything that the runner has to do, in order.
    fn plan(&self) -> Vec<(Micros, PlannedStep<'_>)> {
        let mut steps = Vec::new();
        for event in &self.events {
            steps.push((event.at, PlannedStep::Begin(event)));
            if let Some(until) = event.until {
                steps.push((until, PlannedStep::End(event)));
            }
        }
        for (old_key, rotation) in (0..=u8::MAX).cycle().zip(self.rotations()) {
            steps.extend(self.plan_rotation(rotation, old_key));
        }

        steps.sort_by_key(|(at, _)| *at);
        steps
    }

    /// Spreads a key rotation evenly over its event. Each node adds the new key, then each encrypts
    /// with it, then each drops the old key.
    fn plan_rotation(
        &self,
        rotation: &ScenarioEvent,
        old_key: u8,
    ) -> Vec<(Micros, PlannedStep<'_>)> {
        let old = key_line(old_key);
        let new = key_line(old_key.wrapping_add(1));
        let files = [format!("{old}{new}"), format!("{new}{old}"), new];
        let Micros(length) = rotation.until.unwrap_or_default().since(rotation.at);
        let interval = length / (files.len() * self.nodes) as u64;

        let mut steps = Vec::new();
        for text in &files {
            for node in 0..self.nodes {
                let at = rotation.at + Micros(steps.len() as u64 * interval);
                steps.push((at, PlannedStep::KeyFile { node, text: text.clone() }));
            }
        }
        steps
    }
}

/// One run of a scenario.
struct ScenarioPlayer<'s> {
    scenario: &'s Scenario,
    checker: InvariantChecker<'s>,
    /// When all nodes first listed each other as ALIVE.
    joined: Option<Micros>,
    /// The nodes that will never again run at the address that they had at first.
    gone: BTreeSet<usize>,
    /// Whether some node may have been left without an address at which to find the cluster.
    has_lost_seeds: bool,
    /// What the scenario asked for but did not happen, one line each.
    notes: Vec<String>,
}

impl<'s> ScenarioPlayer<'s> {
    fn new(scenario: &'s Scenario, cluster: &Cluster<'_>) -> Result<Self, CaseError> {
        let support = &cluster.support;
        if scenario.encrypted && !support.all_claim("sealed") {
            let error = "`encrypted` needs nodes that claim the profile `sealed`";
            return Err(CaseError::Invalid(error.to_owned()));
        }

        let mut notes = Vec::new();
        for (field, is_set, capability) in [
            ("lease", scenario.lease > Micros::ZERO, "lease"),
            ("state_dirs", scenario.state_dirs, "save"),
        ] {
            if !is_set {
                continue;
            }
            if !support.any_offers(capability) {
                let error =
                    format!("`{field}` needs an adapter with the capability `{capability}`");
                return Err(CaseError::Invalid(error));
            }
            for name in support.lacking(capability) {
                notes.push(format!(
                    "`{field}` does not apply to {name}: its adapter lacks `{capability}`"
                ));
            }
        }

        let checker = InvariantChecker::new(scenario, cluster);
        Ok(Self {
            scenario,
            checker,
            joined: None,
            gone: BTreeSet::new(),
            has_lost_seeds: false,
            notes,
        })
    }

    fn play(mut self, cluster: &mut Cluster<'_>) -> Result<ScenarioResult, CaseError> {
        let scenario = self.scenario;
        for (at, step) in scenario.plan() {
            self.advance(cluster, at.min(scenario.duration).since(cluster.now()))?;
            match step {
                PlannedStep::Begin(event) => self.begin(cluster, event)?,
                PlannedStep::End(event) => self.end(cluster, event)?,
                PlannedStep::KeyFile { node, text } => cluster.set_keys(node, &text)?,
            }
        }
        self.advance(cluster, scenario.duration.since(cluster.now()))?;

        // Measure first, because the final checks add traffic and writes of their own.
        let bytes = cluster.bytes;
        let converged = self.wait_for_convergence(cluster)?;
        let mut writes = Vec::new();
        for event in &scenario.events {
            if let Some(write) = &event.write {
                writes.push(cluster.spread_of_all(event.at, write.node, &write.keys()));
            }
        }
        let wrong_deaths = cluster.wrong_deaths.len();

        let (failed, coverage) = self.checker.finish(cluster, self.has_lost_seeds)?;
        let explanation = failed.first().map(|check| {
            let expected = Violation::from(check).expected;
            cluster.steps_before(check.at, check.key.as_deref(), &expected)
        });
        Ok(ScenarioResult {
            failed,
            coverage,
            converged,
            scenario: scenario.clone(),
            joined: self.joined,
            writes,
            notes: self.notes,
            wrong_deaths,
            bytes,
            explanation: explanation.unwrap_or_default(),
        })
    }

    /// Returns after how many whole seconds all nodes have the same members and entries.
    fn wait_for_convergence(
        &mut self,
        cluster: &mut Cluster<'_>,
    ) -> Result<Option<Micros>, CaseError> {
        for second in 0..CONVERGE_WITHIN {
            if self.checker.has_converged(cluster)? {
                return Ok(Some(Micros::seconds(second)));
            }
            self.advance(cluster, Micros::seconds(1))?;
        }
        Ok(None)
    }

    /// Lets time pass while the checker observes, and notes when the cluster has formed.
    fn advance(&mut self, cluster: &mut Cluster<'_>, time: Micros) -> Result<(), CaseError> {
        self.checker.run(cluster, time, |cluster| {
            if self.joined.is_none() && cluster.is_started() && cluster.all_alive() {
                self.joined = Some(cluster.now());
            }
        })
    }

    /// Injects an event's faults, and then makes its write.
    fn begin(&mut self, cluster: &mut Cluster<'_>, event: &ScenarioEvent) -> Result<(), CaseError> {
        if !event.cut.is_empty() {
            cluster.separate(&event.cut);
        }
        for node in &event.pause {
            cluster.pause(*node);
        }
        if event.until.is_none() || event.new_address {
            self.note_abandoned_addresses(cluster, event);
        }

        for node in &event.kill {
            self.checker.before_kill(cluster, *node)?;
            cluster.kill(*node)?;
        }
        for node in &event.leave {
            self.checker.before_stop(cluster, *node);
            cluster.stop(*node)?;
        }

        if let Some(clock) = event.clock {
            cluster.step_clock(clock.node, clock.by_ms);
        }
        if let Some(write) = &event.write {
            self.write(cluster, write)?;
        }
        Ok(())
    }

    /// Notes the nodes that an event removes from their addresses for good.
    fn note_abandoned_addresses(&mut self, cluster: &Cluster<'_>, event: &ScenarioEvent) {
        if event.kill.is_empty() && event.leave.is_empty() {
            return;
        }
        self.gone.extend(event.kill.iter().chain(&event.leave));

        let are_seeds_gone =
            (0..SEEDS.min(self.scenario.nodes)).all(|seed| self.gone.contains(&seed));
        // The remaining nodes may not have learned of each other yet.
        let may_be_strangers = self.joined.is_none()
            || event.new_address
            || cluster.was_disturbed_within(cluster.detection_time(), None);
        self.has_lost_seeds |= are_seeds_gone && may_be_strangers;
    }

    /// Writes or deletes each key for as long as the node is up, and has the results checked.
    fn write(&mut self, cluster: &mut Cluster<'_>, write: &Write) -> Result<(), CaseError> {
        let node = write.node;
        let mut batch = None;
        for key in write.keys() {
            if !cluster.nodes()[node].is_up() {
                let at = cluster.now().as_seconds();
                self.notes.push(format!(
                    "node {node} did not write {key}: it was not running at {at:.3} s",
                    key = json!(key)
                ));
                break;
            }

            let batch = match &mut batch {
                Some(batch) => batch,
                None => batch.insert(Batch::begin(cluster, write)?),
            };
            let refusal = match &write.value {
                Some(value) => {
                    let body = json!({"key": key, "value": value, "registered": write.registered});
                    cluster.command(node, "set", body)?
                }
                None => cluster.command(node, "delete", json!({"key": key}))?,
            };
            if let Some(reason) = &refusal {
                self.notes.push(format!("node {node} refused {key}: {reason}", key = json!(key)));
            }
            batch.results.push((key, refusal));
        }

        match batch {
            Some(batch) => self.checker.after_writes(cluster, batch),
            None => Ok(()),
        }
    }

    /// Ends an event's faults, and restarts the nodes that it has killed or stopped.
    fn end(&mut self, cluster: &mut Cluster<'_>, event: &ScenarioEvent) -> Result<(), CaseError> {
        if !event.cut.is_empty() {
            cluster.rejoin(&event.cut);
        }
        for node in &event.pause {
            cluster.resume(*node)?;
        }

        for node in event.kill.iter().chain(&event.leave) {
            // The checker has to see a departure before the node starts again.
            self.advance(cluster, Micros::ZERO)?;
            while cluster.is_stopping(*node) && !cluster.nodes()[*node].is_paused() {
                self.advance(cluster, Micros::millis(100))?;
            }

            self.checker.before_restart(cluster, *node)?;
            if event.new_address {
                cluster.relocate(*node);
            }
            cluster.start(*node)?;

            // Without a state directory, a node that starts knows only its seeds.
            let mut seeds = (0..SEEDS.min(self.scenario.nodes)).filter(|seed| seed != node);
            self.has_lost_seeds |= seeds.all(|seed| self.gone.contains(&seed));
        }
        Ok(())
    }
}
