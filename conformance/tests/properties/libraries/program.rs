//! Programs of calls and faults, and their generator.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display};

use conformance_runner::cases::values::{names, values};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::application::Language;
use super::cluster::FAILURE_TIMEOUT_MS;
use super::native::reads_as_other_integer;

/// The input of one test run: which nodes there are, and what happens to them.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Program {
    pub nodes: BTreeMap<Language, NodePlan>,
    pub joining: Joining,
    pub is_encrypted: bool,
    pub metadata: Value,
    pub steps: Vec<Step>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NodePlan {
    /// Whether the node is not running when the program begins.
    pub is_late: bool,
    pub lease: Lease,
}

/// How the Java node finds its peers. With `addNode`, it is nobody's seed, so only that call can
/// connect it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub enum Joining {
    #[default]
    Seeds,
    AddNodeBeforeStart,
    AddNodeAfterStart,
}

/// How long a node's registrations outlive it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub enum Lease {
    #[default]
    None,
    /// The lease expires while the cluster settles.
    Short,
    /// The lease outlasts the program.
    Long,
}

/// Any step is valid at any time, so every part of a program is a program too.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Step {
    Set(Language, String, Value),
    Register(Language, String, Value),
    Delete(Language, String),
    /// Watches a prefix.
    Watch(Language, String),
    /// Threads that write at the same time, while a node may be stopping.
    Race {
        threads: Vec<Writer>,
        stopping: Option<Language>,
    },
    End(Language, Ending),
    /// Starts the same object again. Rust cannot do that, and starts a new one.
    Start(Language),
    /// Starts a new object from the state directory.
    Replace(Language),
    /// Partitions a node from its peers.
    Isolate(Language),
    /// Loses, duplicates and reorders datagrams.
    Disturb,
    /// Waits this many milliseconds, or longer on a busy machine.
    Wait(u64),
    /// Heals the network, starts all nodes, and checks every rule.
    Settle,
    /// Settles, ends a node, and checks every rule on its peers.
    Depart(Language, Ending),
    /// Kills a node as soon as a flush has succeeded, and checks every rule on its peers.
    FlushAndKill(Language),
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Ending {
    Stop,
    Kill,
}

/// One thread of a race, with the keys and values that it sets.
pub type Writer = (Language, Vec<(String, Value)>);

impl Program {
    pub fn languages(&self) -> Vec<Language> {
        self.nodes.keys().copied().collect()
    }

    /// Returns the keys and prefixes that the steps name.
    pub fn keys(&self) -> Vec<String> {
        let mut steps = self.steps.clone();
        let keys = steps.iter_mut().flat_map(Step::arguments).map(|(key, _)| key.clone());
        BTreeSet::from_iter(keys).into_iter().collect()
    }
}

impl Step {
    /// Returns the step's keys, each with the value that is written to it.
    pub fn arguments(&mut self) -> Vec<(&mut String, Option<&mut Value>)> {
        match self {
            Self::Set(_, key, value) | Self::Register(_, key, value) => vec![(key, Some(value))],
            Self::Delete(_, key) | Self::Watch(_, key) => vec![(key, None)],
            Self::Race { threads, .. } => {
                let writes = threads.iter_mut().flat_map(|(_, writes)| writes);
                writes.map(|(key, value)| (key, Some(value))).collect()
            }
            _ => Vec::new(),
        }
    }
}

/// Prints JSON with one step on each line, in the form of a saved program.
impl Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let steps = Vec::from_iter(self.steps.iter().map(|step| format!("    {}", json!(step))));
        writeln!(f, "{{\n  \"nodes\": {},", json!(self.nodes))?;
        writeln!(f, "  \"joining\": {},", json!(self.joining))?;
        writeln!(f, "  \"is_encrypted\": {},", self.is_encrypted)?;
        writeln!(f, "  \"metadata\": {},", self.metadata)?;
        write!(f, "  \"steps\": [\n{}\n  ]\n}}", steps.join(",\n"))
    }
}

pub fn programs(languages: Vec<Language>) -> impl Strategy<Value = Program> {
    let leases = select(&[Lease::None, Lease::None, Lease::Short, Lease::Long][..]);
    let plan = (prop::bool::weighted(0.3), leases);
    let plans = vec(plan.prop_map(|(is_late, lease)| NodePlan { is_late, lease }), languages.len());

    let nodes = languages.clone();
    let steps = keys().prop_flat_map(move |keys| Steps { nodes: nodes.clone(), keys }.sequences());
    let add_node = select(&[Joining::AddNodeBeforeStart, Joining::AddNodeAfterStart][..]);

    let parts = (plans, any::<bool>(), names(), steps, prop_oneof![Just(Joining::Seeds), add_node]);
    parts.prop_map(move |(plans, is_encrypted, name, steps, joining)| {
        let nodes = languages.iter().copied().zip(plans).collect();
        Program { nodes, joining, is_encrypted, metadata: json!({name.clone(): [name]}), steps }
    })
}

/// Only three keys, so that writes collide. The first is a prefix of the second, and a suffix of
/// the third. Now and then, a key is just short enough or just too long.
fn keys() -> impl Strategy<Value = Vec<String>> {
    let long = (127..130_usize).prop_map(|length| "é".repeat(length));
    (names(), names(), prop_oneof![9 => names(), 1 => long]).prop_map(|(first, second, third)| {
        let is_long = third.len() > 200;
        let third = if is_long { third } else { format!("{third}{first}") };
        vec![first.clone(), format!("{first}{second}"), third]
    })
}

/// Small values recur, so that a key returns to an earlier value. Long values are just below or
/// just above the size limit of an entry.
fn value() -> impl Strategy<Value = Value> {
    let long = (535..585_usize).prop_map(|length| json!("x".repeat(length)));
    let awkward = values().prop_filter("the values property covers these", is_exact);
    prop_oneof![2 => Just(Value::Null), 8 => (0..2).prop_map(Value::from), 9 => awkward, 1 => long]
}

/// Whether every library stores all numbers of a value.
fn is_exact(value: &Value) -> bool {
    match value {
        Value::Number(number) => match number.as_i128() {
            Some(integer) => integer.abs() <= 1 << 53,
            None => !number.as_f64().is_some_and(reads_as_other_integer),
        },
        Value::Array(items) => items.iter().all(is_exact),
        Value::Object(fields) => fields.values().all(is_exact),
        _ => true,
    }
}

/// Generates steps for some nodes and keys.
#[derive(Clone)]
struct Steps {
    nodes: Vec<Language>,
    keys: Vec<String>,
}

impl Steps {
    fn sequences(&self) -> impl Strategy<Value = Vec<Step>> + use<> {
        let steps = vec(self.any_step(), 1..16);
        let part = prop_oneof![2 => steps, 2 => self.outage(), 1 => self.flushed_writes()];
        vec(part, 2..5).prop_map(|parts| parts.concat())
    }

    fn any_step(&self) -> impl Strategy<Value = Step> + use<> {
        let node = || select(self.nodes.clone());
        let writer = (node(), vec((select(self.keys.clone()), value()), 1..8));
        let race = (vec(writer, 2..5), prop::option::weighted(0.3, node()));
        prop_oneof![
            19 => self.call(),
            2 => race.prop_map(|(threads, stopping)| Step::Race { threads, stopping }),
            4 => (node(), ending()).prop_map(|(node, ending)| Step::End(node, ending)),
            2 => node().prop_map(Step::Start),
            2 => node().prop_map(Step::Replace),
            1 => node().prop_map(Step::Isolate),
            1 => Just(Step::Disturb),
            2 => prop_oneof![9 => 0..60_u64, 1 => Just(FAILURE_TIMEOUT_MS + 100)].prop_map(Step::Wait),
            1 => Just(Step::Settle),
        ]
    }

    fn call(&self) -> impl Strategy<Value = Step> + use<> {
        let target = || (select(self.nodes.clone()), select(self.keys.clone()));
        prop_oneof![
            3 => (target(), value()).prop_map(|((node, key), new)| Step::Set(node, key, new)),
            3 => (target(), value()).prop_map(|((node, key), new)| Step::Register(node, key, new)),
            3 => target().prop_map(|(node, key)| Step::Delete(node, key)),
            2 => target().prop_map(|(node, key)| Step::Watch(node, key)),
        ]
    }

    /// A node writes while no peer can hear it, and is killed after a flush.
    fn flushed_writes(&self) -> impl Strategy<Value = Vec<Step>> + use<> {
        let all = self.clone();
        select(self.nodes.clone()).prop_flat_map(move |node| {
            let writer = Steps { nodes: vec![node], ..all.clone() };
            vec(writer.call(), 1..7).prop_map(move |calls| {
                [vec![Step::Settle, Step::Isolate(node)], calls, vec![Step::FlushAndKill(node)]]
                    .concat()
            })
        })
    }

    /// A node that knows some keys goes down, is still called, and starts again. Single steps
    /// rarely add up to that.
    fn outage(&self) -> impl Strategy<Value = Vec<Step>> + use<> {
        let all = self.clone();
        (select(self.nodes.clone()), ending()).prop_flat_map(move |(node, ending)| {
            let down = Steps { nodes: vec![node], ..all.clone() };
            let end = select(vec![
                vec![Step::Settle, Step::End(node, ending)],
                vec![Step::Depart(node, ending)],
            ]);

            let before = vec(prop_oneof![down.call(), all.call()], 1..7);
            let during = vec(prop_oneof![3 => down.call(), 1 => all.call()], 0..12);
            (before, end, during).prop_map(|(before, end, during)| {
                [before, end, during, vec![Step::Settle]].concat()
            })
        })
    }
}

fn ending() -> impl Strategy<Value = Ending> {
    select(&[Ending::Stop, Ending::Kill][..])
}
