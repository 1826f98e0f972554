//! Tells what happened in a cluster, step by step.
//!
//! A cluster keeps its actions for `simulate` and `search`. Within a test case, it also adds them
//! to the case's [journal], which merges them with the case's expectations.

use std::net::SocketAddr;

use serde_json::Value;
use simulation::time::Micros;

use super::{Cluster, EPOCH, Report, SEEDS};
use crate::journal::{self, Input, wording};
use crate::trace::{Mark, Step, Trace};

/// The explanation of a failure shows at most this many actions, unless a journal has them.
const LAST_ACTIONS: usize = 20;
/// The explanation of a failure has at most this many steps about reports. With more, a shortened
/// script would lose the actions that caused them.
const LAST_REPORTS: usize = 5;
/// Of the writes at one time, only this many get a step of their own. The rest fill a store.
const SINGLE_WRITES: usize = 4;

/// The most nodes whose starts are listed.
const LISTED_STARTS: usize = 10;
/// Five starts fill the longest line that a report does not cut.
const STARTS_PER_LINE: usize = 5;

/// Something that a case or scenario did to the cluster.
#[derive(Debug, Clone)]
pub(super) struct RecordedAction {
    at: Micros,
    text: String,
    /// For a write or deletion, how many have happened in a row at this time, including this one.
    writes: usize,
}

/// The same report of one or several nodes.
struct ReportGroup {
    first: Micros,
    last: Micros,
    nodes: Vec<String>,
    what: String,
}

fn step(at: Micros, sentence: String) -> Step {
    Step::action(sentence).at_ms(at.as_millis())
}

impl RecordedAction {
    fn to_step(&self) -> Step {
        step(self.at, self.text.clone())
    }
}

impl ReportGroup {
    fn to_step(&self) -> Step {
        let Self { first, last, nodes, what } = self;
        let sentence = match &nodes[..] {
            [node] => format!("{node} reports {what}"),
            _ => format!(
                "{} have now reported {what}, the first of them at {} ms",
                wording::list(nodes),
                first.as_millis()
            ),
        };
        step(*last, sentence)
    }
}

impl Cluster<'_> {
    /// Begins the cluster's part of the journal.
    pub(super) fn log_setup(&self) {
        journal::with(|journal| {
            journal.begin_anew(Some(EPOCH));
            self.setup_steps().into_iter().for_each(|step| journal.note_setting(step));
        });
    }

    /// Records an action on a node, such as "is paused".
    pub(super) fn log(&mut self, node: usize, what: &str) {
        self.log_text(format!("{} {what}", self.nodes[node].id));
    }

    pub(super) fn log_text(&mut self, text: String) {
        self.log_action(RecordedAction { at: self.clock.now(), text, writes: 0 });
    }

    fn log_action(&mut self, action: RecordedAction) {
        self.log_time();
        journal::note(|| action.text.clone());
        self.actions.push(action);
    }

    /// Gives the journal the cluster's time, which the journal needs for the next step.
    pub(super) fn log_time(&self) {
        journal::with(|journal| journal.set_time(self.clock.now().as_millis()));
    }

    /// Adds a datagram from outside the cluster to the journal.
    pub(super) fn log_input(&self, from: SocketAddr, to: usize, bytes: &[u8]) {
        self.log_time();
        journal::with(|journal| {
            let name = Some(self.nodes[to].id.clone());
            journal.note_input(|| Input {
                from,
                to: name,
                wall: self.wall(),
                bytes: bytes.to_vec(),
            });
        });
    }

    /// Records a request `set` or `delete` with these fields.
    pub(super) fn log_write(&mut self, node: usize, body: &Value) {
        let at = self.clock.now();
        let text = format!("{} {}", self.nodes[node].id, wording::command(body));
        let last = self.actions.last_mut().filter(|last| last.at == at);
        match last {
            Some(last) if last.writes > SINGLE_WRITES => {
                last.writes += 1;
                let further = last.writes - SINGLE_WRITES;
                last.text = format!("{further} further changes of entries; in the last, {text}");
                journal::with(|journal| journal.amend(last.text.clone()));
            }
            _ => {
                let writes = last.map_or(0, |last| last.writes) + 1;
                self.log_action(RecordedAction { at, text, writes });
            }
        }
    }

    /// Every action and every report so far.
    pub fn steps(&self) -> Trace {
        let reports = self.reports.iter().filter_map(|report| self.group_of(report));
        let actions = self.actions.iter().map(RecordedAction::to_step);
        self.trace(actions.chain(reports.map(|group| group.to_step())), None)
    }

    /// Returns the steps up to the failure of an expectation. Reports about entries appear only for
    /// `key`. If a journal is kept, the journal gets the reports instead, and the result is empty.
    pub(super) fn steps_before(&self, at: Micros, key: Option<&str>, expected: &str) -> Trace {
        let reports = self.last_reports(at, key);
        if journal::with(|journal| journal.conclude(at.as_millis(), reports.clone())).is_some() {
            return Trace::default();
        }

        let actions = Vec::from_iter(self.actions.iter().filter(|action| action.at <= at));
        let (omitted, last) = actions.split_at(actions.len().saturating_sub(LAST_ACTIONS));
        let gap = omitted.last().map(|action| {
            step(action.at, format!("… {} earlier actions are not shown", omitted.len()))
        });

        let steps =
            gap.into_iter().chain(last.iter().map(|action| action.to_step())).chain(reports);
        let failure = Step::check(Mark::Failed, format!("expect {expected}")).at_ms(at.as_millis());
        self.trace(steps, Some(failure))
    }

    fn trace(&self, steps: impl Iterator<Item = Step>, failure: Option<Step>) -> Trace {
        let mut steps = Vec::from_iter(self.setup_steps().into_iter().chain(steps));
        steps.sort_by_key(Step::ms);
        steps.extend(failure);
        Trace::of(steps)
    }

    /// Describes the nodes and the network.
    fn setup_steps(&self) -> Vec<Step> {
        let setup = &self.setup;
        let names = Vec::from_iter(self.nodes.iter().take(setup.nodes).map(|node| node.id.clone()));
        let seeds = wording::list(&names[..SEEDS.min(names.len())]);

        let mut settings =
            Vec::from_iter(setup.config.iter().map(|(name, value)| wording::setting(name, value)));
        if setup.lease > Micros::ZERO {
            settings.push(format!("lease {}", setup.lease.as_millis()));
        }
        if setup.saves_state {
            settings.push("a state directory".to_owned());
        }
        let settings = if settings.is_empty() {
            "default settings".to_owned()
        } else {
            format!("{}, and otherwise default settings", settings.join(", "))
        };

        let link = setup.link;
        // Rounding turns 6.999999 into 7.
        let percent = |share: f64| (share * 1e5).round() / 1e3;
        let mut steps = Vec::from_iter(self.first_starts(&names).into_iter().map(Step::setup));
        steps.extend([
            Step::setup(format!(
                "each node, including any that starts later, has {seeds} as its seeds, apart from \
                 itself; no entry exists until a step writes one"
            ))
            .in_brief(format!("the seeds are {seeds}")),
            Step::setup(format!("each node has {settings}")),
            Step::setup(format!(
                "the network draws from the random seed {}: its latency is {}, it loses {} % and \
                 duplicates {} % of the datagrams, and it {} their order",
                setup.seed,
                link.latency,
                percent(link.loss.as_f64()),
                percent(link.duplicate.as_f64()),
                if setup.in_order { "keeps" } else { "can change" },
            )),
        ]);
        steps
    }

    /// Says when and where the first nodes start, which have these names.
    fn first_starts(&self, names: &[String]) -> Vec<String> {
        if let [first, .., last] = names
            && names.len() > LISTED_STARTS
        {
            return vec![format!(
                "{} nodes, {first} to {last}, start at random times within the first second, at \
                 10.0.0.1:9100 and the following hosts",
                names.len()
            )];
        }

        let starts = names.iter().zip(self.setup.start_times()).enumerate();
        let describe = |(node, (name, at)): (usize, (&String, Micros))| {
            let address = self.nodes[node].address;
            let seed = self.random_seed(node, 1);
            format!("{name} at {address} starts at {} ms with randomSeed {seed}", at.as_millis())
        };
        let starts = Vec::from_iter(starts.map(describe));
        starts.chunks(STARTS_PER_LINE).map(|line| line.join("; ")).collect()
    }

    /// Returns the last reports up to `at`. Nodes that report the same in a row share a step.
    fn last_reports(&self, at: Micros, key: Option<&str>) -> Vec<Step> {
        let is_relevant = |report: &&Report| {
            report.at <= at
                && (report.event["event"] != "entry" || report.event["key"].as_str() == key)
        };

        let mut groups: Vec<ReportGroup> = Vec::new();
        let reports = self.reports.iter().filter(is_relevant);
        for group in reports.filter_map(|report| self.group_of(report)) {
            match groups.last_mut() {
                Some(same) if same.what == group.what && !same.nodes.contains(&group.nodes[0]) => {
                    same.last = group.last;
                    same.nodes.extend(group.nodes);
                }
                _ => groups.push(group),
            }
        }

        let (omitted, last) = groups.split_at(groups.len().saturating_sub(LAST_REPORTS));
        let mut steps = Vec::from_iter(last.iter().map(ReportGroup::to_step));
        if let (Some(first), [_, ..]) = (steps.first_mut(), omitted) {
            first.text += " (earlier reports are not shown)";
        }
        steps
    }

    /// Describes a report, unless its kind of event explains no failure.
    fn group_of(&self, Report { at, node, event }: &Report) -> Option<ReportGroup> {
        let what = match event["event"].as_str()? {
            "member" => {
                let id = event["id"].as_str().unwrap_or_default().escape_debug();
                format!("that {id} is {}", event["to"].as_str()?)
            }
            "entry" if event["deleted"] == true => format!("that {} is gone", event["key"]),
            "entry" => format!("a new value of {}", event["key"]),
            "synchronized" => "being synchronized".to_owned(),
            _ => return None,
        };
        Some(ReportGroup { first: *at, last: *at, nodes: vec![self.nodes[*node].id.clone()], what })
    }
}
