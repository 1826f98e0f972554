//! `interop`: runs real nodes of different implementations in one cluster.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use clap::builder::{PossibleValue, PossibleValuesParser};
use clap::{Args, value_parser};

use super::about_this_run;
use super::implementations::{ImplementationOptions, NodeOptions, no_node};
use super::output::Output;
use super::partial_results::{PartialResults, interrupted_at_start};
use super::times;
use crate::cases::glob::matches;
use crate::exit_status::Conclusion;
use crate::implementation::DEFAULT_SEED;
use crate::implementation::build::{choose_checkout, expects_checkout};
use crate::implementation::command::process_group::unless_interrupted;
use crate::implementation::reference::Reference;
use crate::implementation::{Implementation, absent, built_in};
use crate::interop::{
    ID_PREFIX, InteropScenario, Lineup, Participant, SCENARIOS, combinations, initial_slowdown,
};
use crate::report::console::Focus;
use crate::run::{
    Mode, Named, NamedPattern, NotRun, Part, Progress, Results, Scheduler, settle_known_failures,
    stale_failures,
};

pub(super) const NOTES: &str = "\
Example:
  mumbai-conformance interop -- ./my-node --id {id} --port {port} --seed {seed} --advertise {advertise}

All available reference nodes take part, unless --impl names one of them.
`mumbai-conformance run --help` lists all placeholders.";

const EXAMPLE: &str = "mumbai-conformance interop -- ./my-node --id {id} --port {port} --seed {seed} --advertise {advertise}";

/// Clusters mostly wait, so several of them share a CPU.
const JOBS_PER_CPU: usize = 3;
const MAX_NODES: usize = 16;

#[derive(Debug, Args)]
pub(super) struct Interop {
    #[command(flatten)]
    implementations: NodeOptions,
    /// Run only this scenario (repeatable)
    #[arg(long = "scenario", value_name = "NAME", value_parser = scenario_names())]
    scenarios: Vec<String>,
    /// Leave out a scenario such as `loss`, or some of its clusters, as in 'loss/*java*' (repeatable)
    #[arg(long = "skip", value_name = "PATTERN", value_parser = skip_pattern)]
    skipped: Vec<String>,
    /// Run only one cluster, with one node for each name in this list
    #[arg(long, value_name = "NAME,NAME", value_delimiter = ',')]
    nodes: Vec<String>,
    /// Leave out the clusters that have only reference nodes
    #[arg(long)]
    only_mine: bool,
    /// Seed the random loss and delay of datagrams
    #[arg(long, default_value_t = DEFAULT_SEED)]
    seed: u64,
    /// Run at most N clusters at a time [default: 3 per CPU]
    #[arg(long, value_name = "N", value_parser = value_parser!(u16).range(1..=256))]
    jobs: Option<u16>,
    /// Start no more scenarios after this long, in seconds or as in 2h [default: no limit]
    #[arg(long, value_name = "TIME", value_parser = times::run_timeout)]
    run_timeout: Option<u64>,
    /// Take the Java and Python nodes from this checkout. The GitHub action needs this option,
    /// because the user's node would inherit `MUMBAI_CONFORMANCE_CHECKOUT`
    #[arg(long, value_name = "DIR", hide = true)]
    checkout: Option<PathBuf>,
    #[command(flatten)]
    output: Output,
}

/// An implementation to include.
pub(super) struct Selected {
    implementation: Implementation,
    /// False for a reference node that was added to the user's nodes.
    is_chosen: bool,
}

fn scenario_names() -> PossibleValuesParser {
    let value =
        |scenario: &InteropScenario| PossibleValue::new(scenario.name).help(scenario.passes_when);
    PossibleValuesParser::new(SCENARIOS.iter().map(value))
}

/// Turns the value of `--skip` into a pattern for ids.
fn skip_pattern(text: &str) -> Result<String, String> {
    let pattern = text.strip_prefix(ID_PREFIX).unwrap_or(text);
    let scenario = pattern.split('/').next().unwrap_or_default();
    if !SCENARIOS.iter().any(|known| matches(scenario, known.name)) {
        return Err("it matches no scenario; `interop --help` lists them".to_owned());
    }
    Ok(format!("{ID_PREFIX}{pattern}"))
}

pub(super) fn main(options: &Interop) -> Result<Conclusion, String> {
    if let Some(root) = &options.checkout {
        choose_checkout(root);
    }

    let selected = options.select()?;
    let all = selected.iter().map(|selected| &selected.implementation);
    let own = Vec::from_iter(all.filter(|node| node.reference.is_none()).cloned());
    options.output.check(&own)?;

    let about = about_this_run(options.seed);
    let focus = if options.scenarios.is_empty() { Focus::WholeRun } else { Focus::NamedCases };
    let subjects = ["interop".to_owned()];
    let empty = interrupted_at_start(Mode::Interop, about.seed, &subjects);
    options.output.replace_earlier_reports(&empty, &about);

    let partial = Arc::new(PartialResults::new());
    let report_finished = {
        let partial = Arc::clone(&partial);
        let output = options.output.clone();
        let about = about.clone();
        move || {
            let results = partial.interrupted(Mode::Interop, about.seed, &subjects);
            output.report(results, focus, &about, &[], &[]);
        }
    };

    let results = unless_interrupted(report_finished, || options.run(selected, &*partial));
    Ok(options.output.report(results, focus, &about, &[], &own))
}

impl Interop {
    /// Returns the implementations that take part.
    pub(super) fn select(&self) -> Result<Vec<Selected>, String> {
        let mut selected = with_reference_nodes(&self.implementations)?;
        for node in &mut selected {
            node.implementation.options.named.clone_from(&self.scenarios);
            node.implementation.options.skipped.clone_from(&self.skipped);
            node.implementation.options.fails_on_retry = self.output.fail_on_retry;
        }
        if !self.nodes.is_empty() {
            if !(2..=MAX_NODES).contains(&self.nodes.len()) {
                return Err(format!("--nodes needs 2 to {MAX_NODES} names, for example rust,java"));
            }
            let names =
                Vec::from_iter(selected.iter().map(|node| node.implementation.name.as_str()));
            if let Some(unknown) = self.nodes.iter().find(|name| !names.contains(&name.as_str())) {
                return Err(format!("--nodes: unknown name `{unknown}`; use {}", names.join(", ")));
            }
            let is_left_out = |node: &&Selected| {
                node.is_chosen && !self.nodes.contains(&node.implementation.name)
            };
            if self.implementations.names_any()
                && let Some(node) = selected.iter().find(is_left_out)
            {
                let name = &node.implementation.name;
                return Err(format!("--nodes leaves out {name}; add it, or do not name that node"));
            }
            selected.retain(|node| self.nodes.contains(&node.implementation.name));
            selected.iter_mut().for_each(|node| node.is_chosen = true);
        }

        if self.only_mine && selected.iter().all(|node| node.implementation.reference.is_some()) {
            return Err("--only-mine needs your node; give its command after `--`".to_owned());
        }
        Ok(selected)
    }

    /// Builds the implementations, and runs the selected scenarios in each of their clusters.
    pub(super) fn run(&self, selected: Vec<Selected>, progress: &dyn Progress) -> Results {
        let mut results = Results {
            mode: Mode::Interop,
            seed: self.seed,
            fails_on_retry: self.output.fail_on_retry,
            ..Results::default()
        };
        let named = self.named(&selected);
        let has_defaults = self.has_default_references(&selected);
        let mut participants = Vec::new();
        let mut has_chosen = false;
        for Selected { implementation, is_chosen } in selected {
            let name = implementation.name.clone();
            match Participant::prepare(implementation) {
                Ok(participant) => {
                    participants.push(participant);
                    has_chosen |= is_chosen;
                }
                Err(why) => results.not_run.push(NotRun::failed(&name, Part::Everything, why)),
            }
        }
        if has_defaults {
            self.note_missing_references(&participants, &mut results.not_run);
        }

        // If the clusters that the user asked for cannot form, other results would only distract.
        if !has_chosen || (participants.len() == 1 && !results.not_run.is_empty()) {
            return results;
        }

        let is_java = |node: &Participant| node.implementation.reference == Some(Reference::Java);
        results.uses_jdk = participants.iter().any(is_java);

        let lineups = self.lineups(&Vec::from_iter(&participants));
        self.run_scenarios(&lineups, progress, &mut results);
        self.review_known_failures(&participants, &mut results);
        results.not_run.extend(named.gaps(&results, |_, _| None));
        for node in participants.iter().filter(|node| node.launcher.has_overdue_shutdown()) {
            let overdue = NotRun::overdue_shutdown(&node.implementation, &results.outcomes);
            results.not_run.extend(overdue);
        }
        results
    }

    /// Returns whether this is a checkout, and the user has not chosen among its reference nodes.
    fn has_default_references(&self, selected: &[Selected]) -> bool {
        let is_chosen = |node: &Selected| node.is_chosen && node.implementation.reference.is_some();
        let has_chosen = self.implementations.names_any() && selected.iter().any(is_chosen);
        expects_checkout() && self.nodes.is_empty() && !has_chosen
    }

    /// Adds the reference nodes that the checkout lacks, and says how to test without all those
    /// that cannot run.
    fn note_missing_references(&self, participants: &[Participant], not_run: &mut Vec<NotRun>) {
        for node in absent().into_iter().filter(|node| is_reference(&node.name)) {
            not_run.push(NotRun::failed(&node.name, Part::Everything, node.why));
        }

        let names = participants.iter().map(Participant::name);
        let names = Vec::from_iter(names.filter(|name| is_reference(name)));
        let option = match self.checkout {
            Some(_) => format!("the action's input `reference-nodes: {}`", names.join(",")),
            None => format!("`--impl {}`", names.join(" --impl ")),
        };
        let last = not_run.iter_mut().rfind(|node| is_reference(&node.implementation));
        if let Some(last) = last.filter(|_| !names.is_empty()) {
            last.why += &format!("\nTo use only the reference nodes that run here, add {option}");
        }
    }

    fn named(&self, selected: &[Selected]) -> Named {
        let names_nodes = self.implementations.names_any() || !self.nodes.is_empty();
        let nodes = selected.iter().filter(|node| names_nodes && node.is_chosen);
        let pattern = |scenario: &String| NamedPattern {
            option: format!("--scenario {scenario}"),
            ids: format!("{ID_PREFIX}{scenario}"),
        };
        Named {
            nodes: nodes.map(|node| node.implementation.name.clone()).collect(),
            patterns: self.scenarios.iter().map(pattern).collect(),
        }
    }

    fn run_scenarios(
        &self,
        lineups: &[Lineup<'_>],
        progress: &dyn Progress,
        results: &mut Results,
    ) {
        let mut cells = Vec::new();
        for lineup in lineups {
            let scenarios =
                Vec::from_iter(SCENARIOS.iter().filter(|scenario| self.selects(lineup, scenario)));
            let transport = format!("UDP{}", lineup.describe_speed());
            progress.plan(&lineup.name(), scenarios.len());
            progress.begin(&lineup.name(), &transport, scenarios.len());
            cells.extend(scenarios.into_iter().map(|scenario| (lineup, scenario)));
        }

        let cpus = std::thread::available_parallelism().map_or(1, usize::from);
        // All three phases have the same limit.
        let jobs = [self.jobs.map_or(JOBS_PER_CPU * cpus, usize::from); 3];
        let began = Instant::now();
        let limit = self.run_timeout.map(Duration::from_secs);
        let scheduler = Scheduler { jobs, deadline: limit.map(|limit| began + limit), progress };
        results.outcomes = scheduler.run(
            &cells,
            |(_, scenario)| scenario.phase(),
            |(lineup, scenario)| lineup.run(scenario),
        );
        results.took = began.elapsed();

        let left = cells.len() - results.outcomes.len();
        if left > 0 {
            results.not_run.push(NotRun::out_of_time("interop", Part::Udp, left));
        }
    }

    /// Settles each participant's known failures, and notes those that are outdated or stale.
    fn review_known_failures(&self, participants: &[Participant], results: &mut Results) {
        let ids = Vec::from_iter(
            SCENARIOS.iter().map(|scenario| format!("{ID_PREFIX}{}", scenario.name)),
        );
        for participant in participants {
            let Implementation { name, known_failures, .. } = &participant.implementation;
            let outdated = settle_known_failures(known_failures, name, &mut results.outcomes);
            results.outdated.extend(outdated);

            let ids = ids.iter().map(String::as_str);
            results.stale.extend(stale_failures(known_failures, name, &results.outcomes, ids));
        }
    }

    fn lineups<'a>(&self, participants: &[&'a Participant]) -> Vec<Lineup<'a>> {
        let mut clusters = if self.nodes.is_empty() {
            combinations(participants)
        } else {
            let named =
                |name: &String| participants.iter().copied().find(|node| node.name() == name);
            // The cluster cannot form if one of its nodes is missing.
            let cluster: Option<Vec<_>> = self.nodes.iter().map(named).collect();
            Vec::from_iter(cluster)
        };
        if self.only_mine {
            let is_mine = |node: &&Participant| node.implementation.reference.is_none();
            clusters.retain(|nodes| nodes.iter().any(is_mine));
        }

        let slowdown = initial_slowdown();
        clusters.into_iter().map(|nodes| Lineup::new(nodes, self.seed, slowdown)).collect()
    }

    fn selects(&self, lineup: &Lineup<'_>, scenario: &InteropScenario) -> bool {
        let is_named = self.scenarios.iter().any(|name| name == scenario.name);
        let is_skipped = self.skipped.iter().any(|pattern| matches(pattern, &lineup.id(scenario)));
        (self.scenarios.is_empty() || is_named) && !is_skipped
    }
}

fn is_reference(name: &str) -> bool {
    Reference::ALL.iter().any(|reference| reference.name() == name)
}

/// Returns the reference nodes followed by the user's nodes, or exactly the named implementations
/// if a reference node is among them.
fn with_reference_nodes(nodes: &NodeOptions) -> Result<Vec<Selected>, String> {
    let options = ImplementationOptions::from(nodes.clone());
    if options.is_empty() {
        return Err(no_node(EXAMPLE));
    }
    let (mut named, _) = options.select()?;
    if !nodes.names_any() {
        named.retain(|implementation| implementation.reference.is_some());
    }

    for implementation in &mut named {
        let name = &implementation.name;
        if implementation.wire_command.is_none() {
            return Err(format!("{name} has no `wire` command, so it cannot run as a process"));
        }
        // A command such as `java -jar node.jar` gets the same name as a reference node.
        if implementation.reference.is_none() && is_reference(name) {
            implementation.name = format!("my-{name}");
        }
    }

    let mut selected = Vec::new();
    if named.iter().all(|implementation| implementation.reference.is_none()) {
        // An installed suite contains only the Rust node.
        let exists = |node: &Implementation| {
            node.reference
                .is_some_and(|reference| reference == Reference::Rust || expects_checkout())
        };
        for implementation in built_in().into_iter().filter(exists) {
            selected.push(Selected { implementation, is_chosen: false });
        }
    }
    for implementation in named {
        selected.push(Selected { implementation, is_chosen: true });
    }
    Ok(selected)
}
