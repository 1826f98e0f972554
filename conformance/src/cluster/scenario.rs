//! Scenario files: a cluster, events, and results (docs/scenarios.md).

use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;

use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Map, Value, json};
use simulation::network::{Latency, Link};
use simulation::random::Probability;
use simulation::time::Micros;

use super::promises::{Broken, Ledger, Rules};
use super::steps::steps;
use super::{Cluster, EPOCH, Report, SEEDS, Setup};
use crate::implementation::Adapter;
use crate::oracle::store::Entry;
use crate::spec::parameters;
use crate::verdict::CaseError;

/// Seconds after the end of a scenario in which the nodes must agree.
const AGREE_WITHIN: u64 = 120;

/// The name that `toml` gives to a date for other formats.
const TOML_DATE: &str = "$__toml_private_datetime";

/// Writes a time as scenario files have it.
fn as_text<S: Serializer>(time: &Micros, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(time)
}

fn as_optional_text<S: Serializer>(time: &Option<Micros>, to: S) -> Result<S::Ok, S::Error> {
    time.map(|time| time.to_string()).serialize(to)
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// A scenario file.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Scenario {
    /// Number of nodes. Events refer to them by numbers from 0.
    pub nodes: usize,
    /// Implementations of the nodes, in turn.
    pub mix: Vec<String>,
    /// Seed of all random numbers.
    pub seed: u64,
    /// Virtual time that it takes.
    #[serde(serialize_with = "as_text")]
    pub duration: Micros,
    /// Median latency in one direction.
    #[serde(serialize_with = "as_text")]
    pub latency: Micros,
    /// Share of datagrams that is lost.
    #[serde(skip_serializing_if = "is_default")]
    pub loss: f64,
    /// Share of datagrams that arrives twice.
    #[serde(skip_serializing_if = "is_default")]
    pub duplicate: f64,
    /// Whether datagrams from one node to another never overtake each other.
    #[serde(skip_serializing_if = "is_default")]
    pub in_order: bool,
    /// Whether the last node has the id of the first one.
    #[serde(skip_serializing_if = "is_default")]
    pub twins: bool,
    /// Parameters of chapter 11 for all nodes.
    #[serde(skip_serializing_if = "is_default")]
    pub parameters: Map<String, Value>,
    /// Its events.
    pub events: Vec<ScenarioEvent>,
}

impl Default for Scenario {
    fn default() -> Self {
        Self {
            nodes: 5,
            mix: vec!["rust".to_owned()],
            seed: 1,
            duration: Micros::seconds(30),
            latency: Micros::millis(5),
            loss: 0.0,
            duplicate: 0.0,
            in_order: false,
            twins: false,
            parameters: Map::new(),
            events: Vec::new(),
        }
    }
}

/// An event. At `until` it ends, and nodes that were killed or left start again.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ScenarioEvent {
    /// When.
    #[serde(serialize_with = "as_text")]
    pub at: Micros,
    /// When it ends.
    #[serde(serialize_with = "as_optional_text", skip_serializing_if = "is_default")]
    pub until: Option<Micros>,
    /// Nodes that are separated from all others.
    #[serde(skip_serializing_if = "is_default")]
    pub cut: Vec<usize>,
    /// Nodes that are paused.
    #[serde(skip_serializing_if = "is_default")]
    pub pause: Vec<usize>,
    /// Nodes that are killed.
    #[serde(skip_serializing_if = "is_default")]
    pub kill: Vec<usize>,
    /// Nodes that stop as programs do: they leave when others have their entries.
    #[serde(skip_serializing_if = "is_default")]
    pub leave: Vec<usize>,
    /// A wall clock that jumps.
    #[serde(skip_serializing_if = "is_default")]
    pub clock: Option<ClockStep>,
    /// A write, or a deletion if it has no value.
    #[serde(skip_serializing_if = "is_default")]
    pub write: Option<Write>,
}

/// A wall clock that jumps.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClockStep {
    /// The node.
    pub node: usize,
    /// Milliseconds that are added.
    pub by_ms: i64,
}

/// A write or a deletion. It does not happen if the node does not run, or refuses it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Write {
    /// The node.
    pub node: usize,
    /// The key.
    pub key: String,
    /// The value. Without it, the key is deleted.
    #[serde(skip_serializing_if = "is_default")]
    pub value: Option<Value>,
    /// Whether the entry belongs to the node.
    #[serde(default, skip_serializing_if = "is_default")]
    pub registered: bool,
    /// Writes so many keys at once: `key-0`, `key-1` and so on.
    #[serde(default, skip_serializing_if = "is_default")]
    pub keys: Option<usize>,
}

impl ScenarioEvent {
    /// Whether it does something in a cluster of so many nodes.
    fn check(&self, nodes: usize, duration: Micros) -> Result<(), String> {
        let groups = [&self.cut, &self.pause, &self.kill, &self.leave];
        let single = self.clock.iter().map(|clock| &clock.node);
        let single = single.chain(self.write.iter().map(|write| &write.node));
        if let Some(node) = groups.into_iter().flatten().chain(single).find(|node| **node >= nodes)
        {
            return Err(format!("it names node {node}; there are 0 to {}", nodes - 1));
        }
        if (0..nodes).all(|node| self.cut.contains(&node)) {
            return Err("`cut` has all nodes, so it separates none; name one side".to_owned());
        }
        if self.clock.is_some_and(|step| step.by_ms == 0) {
            return Err("`by_ms` is 0, so the clock does not jump".to_owned());
        }
        let is_fault = groups.iter().any(|nodes| !nodes.is_empty());
        if !is_fault && self.until.is_some() {
            return Err(
                "`until` ends only `cut`, `pause`, `kill` and `leave`; add one, or a second event"
                    .to_owned(),
            );
        }
        if !is_fault && self.clock.is_none() && self.write.is_none() {
            return Err("it does nothing; add `cut`, `pause`, `kill`, `leave`, `clock` or `write`"
                .to_owned());
        }
        if self.at > duration {
            return Err(format!("it is at {}, after the end at {duration}", self.at));
        }
        if let Some(until) = self.until.filter(|until| *until < self.at) {
            return Err(format!("it ends at {until}, before it begins at {}", self.at));
        }
        match &self.write {
            Some(write) if write.key.is_empty() => Err("its key is empty".to_owned()),
            Some(Write { keys: Some(0), .. }) => Err("it writes 0 `keys`".to_owned()),
            // Dates and infinite numbers of TOML.
            Some(Write { value: Some(value), .. })
                if value.is_null() || value.get(TOML_DATE).is_some() =>
            {
                Err("JSON has no such value; write it in quotes".to_owned())
            }
            Some(_) if self.at == Micros::ZERO => {
                Err("it writes before any node runs; add a time such as `at = \"2s\"`".to_owned())
            }
            Some(write) => write.check(),
            None => Ok(()),
        }
    }
}

impl Write {
    /// Whether a node with a short id would take it.
    fn check(&self) -> Result<(), String> {
        fn is_exact(value: &Value) -> bool {
            match value {
                Value::Array(items) => items.iter().all(is_exact),
                Value::Object(items) => items.values().all(is_exact),
                _ => value.as_i64().is_none_or(|number| number as f64 as i128 == number.into()),
            }
        }
        if !self.value.as_ref().is_none_or(is_exact) {
            return Err(
                "an integer has more digits than a JSON number keeps; write it as text".to_owned()
            );
        }
        let entry = json!({"value": self.value, "timestamp": EPOCH, "sourceNode": "n", "registered": self.registered});
        let checked = Entry::check(&self.key, &entry).map(drop);
        checked.map_err(|why| format!("nodes refuse it with {why}; shorten its key or value"))
    }

    fn keys(&self) -> Vec<String> {
        let numbered = |count| (0..count).map(|number| format!("{}-{number}", self.key)).collect();
        self.keys.map_or_else(|| vec![self.key.clone()], numbered)
    }
}

/// The results of a scenario.
#[derive(Debug, Clone)]
pub struct ScenarioResult {
    scenario: Scenario,
    /// When all nodes first called each other ALIVE.
    joined: Option<Micros>,
    /// How long each write took to reach all nodes.
    writes: Vec<Option<Micros>>,
    /// Why some of them did not happen, one line each.
    missed: Vec<String>,
    /// How long after the end all nodes had the same entries.
    agreed: Option<Micros>,
    wrong_deaths: usize,
    bytes: u64,
    /// The promises that were broken.
    pub broken: Vec<Broken>,
    reports: Vec<Report>,
    ids: Vec<String>,
}

impl Scenario {
    /// Reads a JSON file (`.json`) or a TOML file.
    pub fn read(file: &Path) -> Result<Self, String> {
        let fault = |error: &dyn fmt::Display| format!("{}: {error}", file.display());
        let text = crate::read_text(file).map_err(|error| fault(&error))?;
        let is_json = file.extension().is_some_and(|ending| ending.eq_ignore_ascii_case("json"));
        let scenario: Self = if is_json {
            serde_json::from_str(&text).map_err(|error| fault(&error))?
        } else {
            toml::from_str(&text).map_err(|error| {
                let before = error.span().and_then(|at| text.get(..at.start)).unwrap_or_default();
                fault(&format!("line {}: {}", before.matches('\n').count() + 1, error.message()))
            })?
        };
        scenario.check().map_err(|why| fault(&why))?;
        Ok(scenario)
    }

    /// Checks ranges and node numbers.
    pub fn check(&self) -> Result<(), String> {
        if self.nodes == 0 || self.mix.is_empty() {
            return Err("`nodes` and `mix` must not be empty".to_owned());
        }
        if self.duration == Micros(0) {
            return Err("`duration` is 0; write a time such as \"30s\"".to_owned());
        }
        for (name, share) in [("loss", self.loss), ("duplicate", self.duplicate)] {
            if !(0.0..1.0).contains(&share) {
                return Err(format!("`{name}` is {share}; it must be from 0 to below 1"));
            }
        }
        let is_known =
            |name: &str| parameters::all().iter().any(|parameter| parameter.name == name);
        let mut numbers = self.parameters.iter().filter(|(_, value)| value.is_number());
        if let Some((name, _)) = numbers.find(|(name, _)| !is_known(name)) {
            return Err(format!(
                "there is no parameter `{name}`; see `mumbai-conformance spec 11`"
            ));
        }
        for (number, event) in self.events.iter().enumerate() {
            let checked = event.check(self.nodes, self.duration);
            checked.map_err(|why| format!("event {}: {why}", number + 1))?;
        }
        Ok(())
    }

    /// Runs it.
    ///
    /// # Errors
    /// [`CaseError`]: a node broke a requirement, or its adapter broke.
    pub fn run(&self, adapter: &mut dyn Adapter) -> Result<ScenarioResult, CaseError> {
        self.run_with(adapter, true)
    }

    /// Runs it. It takes half of the time if the datagrams are not checked.
    pub fn run_with(
        &self,
        adapter: &mut dyn Adapter,
        is_checked: bool,
    ) -> Result<ScenarioResult, CaseError> {
        let probability = |share| Probability::new(share).unwrap_or_default();
        let latency = Latency { median: self.latency, sigma: 0.4 };
        let mut setup = Setup::new(self.nodes, self.seed);
        setup.link =
            Link { latency, loss: probability(self.loss), duplicate: probability(self.duplicate) };
        if !is_checked {
            // What fits without compression also fits with it, so the nodes say the same, sooner.
            setup = setup.with("compressionThreshold", 1_100);
        }
        setup.config.extend(self.parameters.clone());
        (setup.is_checked, setup.in_order) = (is_checked, self.in_order);
        let mut cluster = Cluster::new(adapter, setup)?;
        if let [first, .., last] = &mut cluster.nodes[..]
            && self.twins
        {
            last.id.clone_from(&first.id);
        }
        let result = self.play(&mut cluster);
        // A search would fill the memory of the adapter. An error here must not hide a finding.
        let ended = (0..self.nodes).try_for_each(|node| cluster.kill(node));
        result.and_then(|result| if result.holds() { ended.map(|()| result) } else { Ok(result) })
    }

    fn play(&self, cluster: &mut Cluster<'_>) -> Result<ScenarioResult, CaseError> {
        let mut run = Run {
            joined: None,
            gone: BTreeSet::new(),
            ledger: Ledger::default(),
            rules: self.rules(),
            missed: Vec::new(),
        };
        let mut steps: Vec<(Micros, bool, &ScenarioEvent)> = Vec::new();
        for event in &self.events {
            steps.push((event.at, true, event));
            steps.extend(event.until.map(|until| (until, false, event)));
        }
        steps.sort_by_key(|(at, ..)| *at);
        for (at, begins, event) in steps {
            let left = at.min(self.duration).since(cluster.now());
            run.pass(cluster, left)?;
            if begins { run.begin(cluster, event)? } else { run.end(cluster, event)? }
        }
        let left = self.duration.since(cluster.now());
        run.pass(cluster, left)?;
        let bytes = cluster.bytes;
        let mut agreed = None;
        for second in 0..AGREE_WITHIN {
            if cluster.all_alive() && cluster.all_equal()? {
                agreed = Some(Micros::seconds(second));
                break;
            }
            run.pass(cluster, Micros::seconds(1))?;
        }
        let writes = self.events.iter().filter_map(|event| Some((event.at, event.write.as_ref()?)));
        let writes = writes.map(|(at, write)| cluster.spread_of_all(at, write.node, &write.keys()));
        let writes = writes.collect();
        let wrong_deaths = cluster.wrong_deaths.len();
        let Run { joined, ledger, rules, missed, .. } = run;
        let broken = ledger.judge(cluster, &rules, agreed.is_some())?;
        Ok(ScenarioResult {
            scenario: self.clone(),
            joined,
            writes,
            missed,
            agreed,
            wrong_deaths,
            bytes,
            broken,
            ids: cluster.nodes.iter().map(|node| node.id.clone()).collect(),
            reports: std::mem::take(&mut cluster.reports),
        })
    }

    fn rules(&self) -> Rules {
        let parameter = |name: &str| self.parameters.get(name).and_then(Value::as_u64);
        let retention = parameter("tombstoneRetention");
        let retention = retention.unwrap_or_else(|| parameters::default("tombstoneRetention"));
        let steps = self.events.iter().filter_map(|event| event.clock);
        let clock_error: u64 = steps.map(|step| step.by_ms.unsigned_abs()).sum();
        let faults =
            self.events.iter().filter_map(|event| Some(event.until?.since(event.at).as_millis()));
        let long = faults.sum::<u64>() + clock_error + 30_000;
        let writes = self.events.iter().filter_map(|event| event.write.as_ref());
        let keys: BTreeSet<String> = writes.flat_map(Write::keys).collect();
        Rules {
            is_limited: ["maxEntries", "maxTombstones"]
                .into_iter()
                .filter_map(parameter)
                .any(|limit| keys.len() as u64 > limit),
            has_twins: self.twins,
            has_lost_seeds: false,
            has_cuts: self.events.iter().any(|event| !event.cut.is_empty()),
            paused: self.events.iter().flat_map(|event| event.pause.clone()).collect(),
            is_ordered: self.in_order,
            is_swift: self.loss == 0.0
                && self.latency <= Micros::millis(30)
                && self.parameters.keys().all(|name| name == "fanout")
                && self.events.iter().all(|event| event.cut.is_empty() || event.until.is_some()),
            has_long_faults: long > retention,
            clock_error,
            retention,
        }
    }
}

/// A scenario that runs.
struct Run {
    /// When all nodes had first joined.
    joined: Option<Micros>,
    /// The nodes that never start again.
    gone: BTreeSet<usize>,
    ledger: Ledger,
    rules: Rules,
    missed: Vec<String>,
}

impl Run {
    /// Lets time pass, and sets `joined` when all nodes have joined.
    fn pass(&mut self, cluster: &mut Cluster<'_>, time: Micros) -> Result<(), CaseError> {
        cluster.until(time, |cluster| {
            if self.joined.is_none() && cluster.is_started() && cluster.all_alive() {
                self.joined = Some(cluster.now());
            }
            self.ledger.look(cluster, &self.rules)?;
            Ok(false)
        })?;
        Ok(())
    }

    fn begin(&mut self, cluster: &mut Cluster<'_>, event: &ScenarioEvent) -> Result<(), CaseError> {
        if !event.cut.is_empty() {
            cluster.separate(&event.cut);
        }
        event.pause.iter().for_each(|node| cluster.pause(*node));
        if event.until.is_none() {
            self.gone.extend(event.kill.iter().chain(&event.leave));
        }
        // The others may not have learned of each other yet.
        self.rules.has_lost_seeds |= !event.kill.is_empty()
            && event.until.is_none()
            && (0..SEEDS).all(|seed| self.gone.contains(&seed))
            && (self.joined.is_none()
                || cluster.was_disturbed_since(cluster.detection_time(), usize::MAX));
        for node in &event.kill {
            self.ledger.crashes(cluster, *node)?;
            cluster.kill(*node)?;
        }
        event.leave.iter().try_for_each(|node| cluster.stop(*node))?;
        if let Some(clock) = event.clock {
            cluster.step_clock(clock.node, clock.by_ms);
        }
        let Some(write) = &event.write else { return Ok(()) };
        let mut accepted = Vec::new();
        for key in write.keys() {
            if !cluster.nodes()[write.node].is_up() {
                let (node, at) = (write.node, event.at);
                self.missed
                    .push(format!("node {node} did not write {key:?}: it did not run at {at}"));
                return Ok(());
            }
            let refused = match &write.value {
                Some(value) => {
                    let body = json!({"key": key, "value": value, "registered": write.registered});
                    cluster.command(write.node, "set", body)?
                }
                None => cluster.command(write.node, "delete", json!({"key": key}))?,
            };
            match refused {
                Some(why) => {
                    self.missed.push(format!("node {} refused {key:?}: {why}", write.node))
                }
                None => accepted.push(key),
            }
        }
        self.ledger.wrote(cluster, write.node, accepted)
    }

    fn end(&mut self, cluster: &mut Cluster<'_>, event: &ScenarioEvent) -> Result<(), CaseError> {
        if !event.cut.is_empty() {
            cluster.rejoin(&event.cut);
        }
        event.pause.iter().try_for_each(|node| cluster.resume(*node))?;
        if !event.cut.is_empty() || !event.pause.is_empty() {
            self.ledger.settles(cluster.now());
        }
        for node in event.kill.iter().chain(&event.leave) {
            while cluster.is_stopping(*node) && !cluster.nodes()[*node].is_paused() {
                self.pass(cluster, Micros::millis(100))?;
            }
            self.ledger.starts(cluster, *node)?;
            cluster.start(*node)?;
            // A node that starts knows nothing but its seeds.
            let mut seeds = (0..SEEDS).filter(|seed| seed != node);
            self.rules.has_lost_seeds |= seeds.all(|seed| self.gone.contains(&seed));
        }
        Ok(())
    }
}

impl ScenarioResult {
    /// Whether no promise was broken.
    pub fn holds(&self) -> bool {
        self.broken.is_empty()
    }

    /// What happened, one line for each step.
    pub fn steps(&self) -> Vec<String> {
        steps(&self.scenario.events, &self.reports, &self.ids)
    }

    /// How long after the end all nodes agreed.
    pub fn agreed(&self) -> Option<Micros> {
        self.agreed
    }
}

impl fmt::Display for ScenarioResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Scenario { nodes, mix, seed, duration, loss, .. } = &self.scenario;
        let after = |time: Option<Micros>| {
            time.map_or("never".to_owned(), |time| format!("after {:.1} s", time.as_seconds()))
        };
        let loss = loss * 100.0;
        writeln!(f, "{nodes} nodes ({}), {loss} % loss, seed {seed}, {duration}", mix.join(", "))?;
        writeln!(f, "  member lists full   {}", after(self.joined))?;
        let times: Vec<f64> =
            self.writes.iter().flatten().map(|time| time.as_seconds() * 1e3).collect();
        if !self.writes.is_empty() {
            write!(f, "  writes everywhere   {} of {}", times.len(), self.writes.len())?;
            if let Some(most) = times.iter().copied().reduce(f64::max) {
                let mean = times.iter().sum::<f64>() / times.len() as f64;
                write!(f, ", in {mean:.0} ms, {most:.0} at most")?;
            }
            writeln!(f)?;
        }
        self.missed.iter().try_for_each(|missed| writeln!(f, "  {missed}"))?;
        let rate = self.bytes as f64 / *nodes as f64 / duration.as_seconds();
        writeln!(f, "  traffic             {rate:.0} bytes per node and second")?;
        writeln!(f, "  live members DEAD   {}", self.wrong_deaths)?;
        let agreed = after(self.agreed);
        writeln!(f, "  same state          {agreed} without more events")?;
        self.broken.iter().try_for_each(|broken| writeln!(f, "{broken}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_mistake_is_reported_with_its_place() {
        let error = toml::from_str::<Scenario>("nodes = 3\n[[events]]\nkil = [1]").unwrap_err();
        assert!(error.to_string().contains("unknown field `kil`"), "{error}");
        let error = toml::from_str::<Scenario>("duration = \"5 weeks\"").unwrap_err();
        assert!(error.to_string().contains("line 1"), "{error}");
        let scenario: Scenario = toml::from_str("duration = \"0s\"").unwrap();
        assert!(scenario.check().unwrap_err().starts_with("`duration` is 0"));
        let scenario: Scenario =
            serde_json::from_value(json!({"events": [{"kill": [7]}]})).unwrap();
        assert_eq!(scenario.check().unwrap_err(), "event 1: it names node 7; there are 0 to 4");
    }

    fn read(name: &str, bytes: &[u8]) -> Result<Scenario, String> {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join(name);
        std::fs::write(&file, bytes).unwrap();
        Scenario::read(&file)
    }

    #[test]
    fn a_file_is_read_as_people_and_windows_save_it() {
        let utf_16: Vec<u8> =
            "\u{feff}nodes = 3\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for (name, bytes) in [
            ("a.toml", &b"nodes = 3"[..]),
            ("a.TOML", b"\xef\xbb\xbfnodes = 3\r\n"),
            ("a.toml", &utf_16),
            ("a.JSON", br#"{"nodes": 3}"#),
        ] {
            assert_eq!(read(name, bytes).map(|scenario| scenario.nodes), Ok(3), "{name}");
        }
    }

    #[test]
    fn what_could_not_happen_is_refused() {
        let event = |write: &str| {
            format!("[[events]]\nat = '1s'\nwrite = {{ node = 0, key = 'k', {write} }}")
        };
        for (text, why) in [
            (event("value = 2026-12-23"), "event 1: JSON has no such value"),
            (event("value = inf"), "event 1: JSON has no such value"),
            (event("value = 1, keys = 0"), "event 1: it writes 0 `keys`"),
            (
                event("value = 1").replace("at = '1s'", ""),
                "event 1: it writes before any node runs",
            ),
            (event("value = 1234567890123456789"), "event 1: an integer has more digits"),
            (
                event(&format!("value = '{}'", "x".repeat(600))),
                "event 1: nodes refuse it with entry.size",
            ),
            (event("value = 1") + "\nuntil = '2s'", "event 1: `until` ends only"),
            ("nodes = 2\nevents = [{ cut = [0, 1] }]".to_owned(), "event 1: `cut` has all nodes"),
            ("events = [{ clock = { node = 0, by_ms = 0 } }]".to_owned(), "event 1: `by_ms` is 0"),
            ("[[events]]\nkil = [1]".to_owned(), "line 2: unknown field `kil`"),
            ("parameters = { fanOut = 4 }".to_owned(), "there is no parameter `fanOut`"),
        ] {
            let fault = read("a.toml", text.as_bytes()).unwrap_err();
            assert!(fault.contains(why) && !fault.contains('\n'), "{fault}");
        }
    }
}
