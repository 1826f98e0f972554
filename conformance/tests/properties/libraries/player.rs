//! Plays a program on a cluster, and checks each rule as soon as it must hold.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conformance_runner::oracle::json_equal;
use serde_json::{Map, Value, json};

use super::application::{Applications, Call, Language, Outcome};
use super::cluster::{Cluster, FAILURE_TIMEOUT_MS, GOSSIP_INTERVAL_MS};
use super::failure::{Failure, Rule};
use super::model::{Content, Model, Visibility, Write};
use super::pace::Pace;
use super::program::{Ending, Lease, Program, Step, Writer};
use super::reading::{Entry, Reading};
use super::values::fits;

/// A node that is partitioned would otherwise wait five seconds for its peers.
const STOP: Call = Call::Stop { timeout_ms: 100 };

pub fn play(program: &Program, applications: &Applications, pace: Pace) -> Result<(), Failure> {
    let nodes = program.languages();
    let mut player = Player {
        program,
        keys: program.keys(),
        applications,
        pace,
        cluster: Cluster::new(program, applications, pace)?,
        phases: nodes.iter().map(|node| (*node, Phase::New)).collect(),
        loading: BTreeSet::new(),
        model: Model::default(),
        step: 0,
    };

    for step in complete_steps(program) {
        player.play(&step).map_err(|Failure { rule, evidence }| {
            rule.violated(format!("{evidence}\nat the step {}", json!(step)))
        })?;
    }

    player.cluster.check_leases()?;
    player.cluster.check_leftovers()
}

/// Surrounds a program's steps with the start of its nodes, and with a restart of all nodes, which
/// must keep every ordinary entry.
fn complete_steps(program: &Program) -> Vec<Step> {
    let nodes = program.languages();
    let early = nodes.iter().filter(|node| !program.nodes[node].is_late);
    let stop_all = || nodes.iter().map(|node| Step::End(*node, Ending::Stop));

    let mut steps = Vec::from_iter(early.map(|node| Step::Start(*node)));
    steps.extend(program.steps.iter().cloned());
    steps.push(Step::Settle);

    steps.extend(stop_all());
    steps.push(Step::Settle);
    steps.extend(stop_all());
    steps
}

/// Where a node is in its life cycle. A start leads from `New` to `Joining`, and from `Ended` to
/// `Rejoining`. The next time that the cluster settles, all nodes are `Ready`.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Phase {
    New,
    /// Running, and perhaps not ready yet.
    Joining,
    /// Like `Joining`, but watchers may still show members and registrations of the previous run.
    Rejoining,
    Ready,
    Ended,
}

/// One node's part in a race: the writes of each of its threads.
type RacePlan = Vec<Vec<Write>>;

struct Player<'a> {
    program: &'a Program,
    keys: Vec<String>,
    applications: &'a Applications,
    pace: Pace,
    cluster: Cluster<'a>,
    phases: BTreeMap<Language, Phase>,
    /// The nodes that have not been seen ready since their last start, so that a read can wait or fail.
    loading: BTreeSet<Language>,
    model: Model,
    /// The model's clock, which orders the writes.
    step: usize,
}

impl Player<'_> {
    fn play(&mut self, step: &Step) -> Result<(), Failure> {
        match step.clone() {
            Step::Set(node, key, value) => self.write(node, key, Content::Value(value))?,
            Step::Register(node, key, value) => {
                self.write(node, key, Content::Registration(value, Visibility::Live))?;
            }
            Step::Delete(node, key) => self.write(node, key, Content::Deletion)?,
            Step::Watch(node, prefix) => self.applications.ask(node, &Call::Watch { prefix })?,
            Step::Race { threads, stopping } => self.race(&threads, stopping)?,
            Step::End(node, ending) => self.end(node, ending, Visibility::Uncertain)?,
            Step::Start(node) => self.start(node)?,
            Step::Replace(node) => {
                self.replace(node)?;
                self.start(node)?;
            }
            Step::Isolate(node) => self.cluster.isolate(node),
            Step::Disturb => self.cluster.disturb(),
            Step::Wait(time) => std::thread::sleep(Duration::from_millis(self.pace.scale(time))),
            Step::Settle => self.settle()?,
            Step::Depart(node, ending) => {
                self.settle()?;
                self.end(node, ending, Visibility::Leased)?;
                self.pace.eventually(|| self.check_running_nodes())?;
            }
            Step::FlushAndKill(node) => self.flush_and_kill(node)?,
        }
        self.advance(1);
        Ok(())
    }

    /// Lets the clock pass all timestamps so far. Each write can be dated 1 ms after the last.
    fn advance(&mut self, writes: usize) {
        std::thread::sleep(Duration::from_millis(writes as u64 + 2));
        self.step += 1;
    }

    fn is_running(&self, node: Language) -> bool {
        matches!(self.phases[&node], Phase::Joining | Phase::Rejoining | Phase::Ready)
    }

    /// Gives a running node this many milliseconds to load, and returns whether a node can be read.
    fn can_read(&mut self, node: Language, patience: u64) -> Result<bool, Failure> {
        if self.is_running(node) && self.loading.contains(&node) {
            let call = Call::AwaitLoad { timeout_ms: self.pace.scale(patience) };
            let is_loaded: bool = self.applications.ask(node, &call)?;
            if is_loaded {
                self.loading.remove(&node);
            }
        }
        Ok(!self.loading.contains(&node))
    }

    // Writes

    fn write(&mut self, node: Language, key: String, content: Content) -> Result<(), Failure> {
        let write = self.describe(node, key, content);
        let is_deletion = write.content == Content::Deletion;
        // A deletion needs the store, so it outwaits the founding of a cluster. Other writes do not
        // wait, or none would ever come before the load.
        let patience = if is_deletion { 2 * FAILURE_TIMEOUT_MS } else { 0 };
        let can_read = self.can_read(node, patience)?;
        if is_deletion && !can_read {
            return Ok(());
        }

        let needs_before = is_deletion || !self.is_running(node);
        let before =
            if can_read && needs_before { self.values(node, &write.key)? } else { Map::new() };
        let outcome = self.applications.call(node, &call_for(&write))?;

        let is_accepted = self.is_accepted(&write, &outcome)?;
        if can_read && (is_accepted || needs_before) {
            let after = self.values(node, &write.key)?;
            self.check_effect(&write, is_accepted, before, &after)?;
        }
        if is_accepted {
            self.record(write);
        }
        Ok(())
    }

    /// Returns what the model needs to know about a write in the current step.
    fn describe(&self, writer: Language, key: String, content: Content) -> Write {
        let is_renewed_later = content.is_registration() && self.phases[&writer] != Phase::Ready;
        let dated_by = (!is_renewed_later).then_some(self.step);

        // Rust's `try_register_leased` does nothing if the node has registered the same value before.
        let may_do_nothing = writer == Language::Rust
            && self.program.nodes[&writer].lease != Lease::None
            && self.has_registered(writer, &key, &content);
        let holders = if may_do_nothing { BTreeSet::new() } else { BTreeSet::from([writer]) };

        Write { writer, key, content, step: self.step, thread: 0, dated_by, holders }
    }

    /// Whether `content` is a registration that this node has already written to the key.
    fn has_registered(&self, writer: Language, key: &str, content: &Content) -> bool {
        self.model.history(key).iter().any(|earlier| match (&earlier.content, content) {
            (Content::Registration(old, _), Content::Registration(new, _)) => {
                earlier.writer == writer && json_equal(old, new)
            }
            _ => false,
        })
    }

    fn record(&mut self, write: Write) {
        if self.is_running(write.writer) {
            self.model.write(write)
        } else {
            self.model.queue(write)
        }
    }

    /// Whether a node that is not running accepts the write. Only a node that has never been
    /// started has a queue. See "Where the nodes differ" in `ARCHITECTURE.md`.
    fn can_queue(&self, write: &Write) -> bool {
        let has_queue = match write.writer {
            Language::Rust => false,
            Language::Java => true,
            Language::Python => write.content != Content::Deletion,
        };
        has_queue && self.phases[&write.writer] == Phase::New
    }

    /// Checks a write's outcome against the manuals, and returns whether the write took effect.
    fn is_accepted(&self, write: &Write, outcome: &Outcome) -> Result<bool, Failure> {
        let Write { writer, key, content, .. } = write;
        let is_registration = content.is_registration();
        let is_valid =
            content.value().is_none_or(|value| fits(*writer, key, value, is_registration));
        let is_possible = self.is_running(*writer) || self.can_queue(write);

        let is_right = match outcome {
            Outcome::Returned(_) => is_possible && is_valid,
            Outcome::Refused(_) => !is_valid,
            Outcome::Stopped => !is_possible,
            Outcome::PortInUse | Outcome::Threw(_) => false,
        };
        Rule::Refusals.require(is_right, || {
            format!("{writer:?} reported {outcome:?} for {}", json!(call_for(write)))
        })?;

        // Deleting a key that does not exist returns false.
        Ok(matches!(outcome, Outcome::Returned(result) if *result != json!(false)))
    }

    /// Compares what the writer shows before and after a write.
    fn check_effect(
        &self,
        write: &Write,
        is_accepted: bool,
        before: Map<String, Value>,
        after: &Map<String, Value>,
    ) -> Result<(), Failure> {
        let Write { writer, key, content, .. } = write;
        // Nothing but this write can change a node that is not running.
        let is_frozen = !self.is_running(*writer);
        if *content == Content::Deletion && (!is_frozen || self.can_queue(write)) {
            self.check_deletion(write, is_accepted, &before)?;
        }

        let mut expected = before;
        if is_accepted {
            match content.value() {
                Some(value) => expected.insert(key.clone(), value.clone()),
                None => expected.remove(key),
            };
        }

        let has_undated_rival =
            self.model.history(key).iter().any(|rival| rival.dated_by.is_none());
        let is_contested = write.holders.is_empty() || has_undated_rival;
        let is_predictable = is_frozen || (is_accepted && !is_contested);
        let is_right = !is_predictable || json_equal(&json!(after), &json!(expected));
        Rule::OwnWrites.require(is_right, || {
            format!("{writer:?} shows {} instead of {}", json!(after), json!(expected))
        })
    }

    /// Checks that a deletion succeeds exactly if the writer showed the key before.
    fn check_deletion(
        &self,
        Write { writer, key, .. }: &Write,
        is_accepted: bool,
        before: &Map<String, Value>,
    ) -> Result<(), Failure> {
        let history = self.model.history(key);
        let is_shown = before.contains_key(key);

        // On a running node, a key can come and go between two reads, unless it has never been
        // written, or is shown and has only had ordinary values.
        let is_steady = history.iter().all(|write| matches!(write.content, Content::Value(_)));
        let is_known = !self.is_running(*writer) || history.is_empty() || (is_steady && is_shown);
        Rule::Refusals.require(!is_known || is_accepted == is_shown, || {
            format!("{writer:?} shows {}, but deleting returned {is_accepted}", json!(before))
        })
    }

    // Races

    fn race(&mut self, threads: &[Writer], stopping: Option<Language>) -> Result<(), Failure> {
        let stopping = stopping.filter(|node| self.is_running(*node));
        let plans = self.plan_race(threads, stopping);

        let this = &*self;
        let accepted: Result<Vec<Vec<Write>>, Failure> = std::thread::scope(|scope| {
            let spawn = |(node, plan)| scope.spawn(move || this.race_on(node, plan, stopping));
            let running = Vec::from_iter(plans.into_iter().map(spawn));
            running.into_iter().map(|thread| thread.join().unwrap()).collect()
        });
        let accepted = accepted?.concat();

        self.advance(accepted.len());
        for write in accepted {
            self.record(write);
        }
        if let Some(node) = stopping {
            self.note_end(node, Visibility::Uncertain);
        }
        Ok(())
    }

    /// Groups the threads of a race by node. The stopping node has a plan even without writes.
    fn plan_race(
        &self,
        threads: &[Writer],
        stopping: Option<Language>,
    ) -> BTreeMap<Language, RacePlan> {
        let mut plans = BTreeMap::new();
        if let Some(node) = stopping {
            plans.insert(node, RacePlan::new());
        }

        for (thread, (node, writes)) in threads.iter().enumerate() {
            let describe = |(key, value): (String, Value)| Write {
                thread,
                ..self.describe(*node, key, Content::Value(value))
            };
            plans.entry(*node).or_default().push(writes.iter().cloned().map(describe).collect());
        }
        plans
    }

    /// Runs one node's threads of a race, and returns the accepted writes.
    fn race_on(
        &self,
        node: Language,
        plan: RacePlan,
        stopping: Option<Language>,
    ) -> Result<Vec<Write>, Failure> {
        let is_stopping = stopping == Some(node);
        let calls = plan.iter().map(|writes| writes.iter().map(call_for).collect());
        let mut threads: Vec<Vec<Call>> = calls.collect();
        if is_stopping {
            threads.push(vec![STOP]);
        }
        let outcomes: Vec<Vec<Outcome>> = self.applications.ask(node, &Call::Race { threads })?;

        let mut outcomes = outcomes.concat().into_iter();
        let mut accepted = Vec::new();
        for (write, outcome) in plan.concat().into_iter().zip(&mut outcomes) {
            let is_too_late = is_stopping && outcome == Outcome::Stopped;
            if !is_too_late && self.is_accepted(&write, &outcome)? {
                accepted.push(write);
            }
        }

        // Only the outcome of the stop is left.
        let failed = outcomes.find(|stop| *stop != Outcome::Returned(Value::Null));
        Rule::Returns
            .require(failed.is_none(), || format!("{node:?}'s stop reported {failed:?}"))?;
        Ok(accepted)
    }

    // Starts and stops

    fn start(&mut self, node: Language) -> Result<(), Failure> {
        if self.is_running(node) {
            return Ok(());
        }

        self.cluster.start(node)?;
        self.loading.insert(node);
        let is_first = self.phases[&node] == Phase::New;
        self.phases.insert(node, if is_first { Phase::Joining } else { Phase::Rejoining });
        self.model.start(node, self.step);
        self.advance(1);
        Ok(())
    }

    fn replace(&mut self, node: Language) -> Result<(), Failure> {
        if self.is_running(node) {
            return Ok(());
        }
        self.model.lose_queue(node);

        self.cluster.create(node)
    }

    /// `leased` is what becomes of the node's registrations if its lease is long.
    fn end(&mut self, node: Language, ending: Ending, leased: Visibility) -> Result<(), Failure> {
        if !self.is_running(node) {
            return Ok(());
        }

        let call = match ending {
            Ending::Stop => STOP,
            Ending::Kill => Call::Kill,
        };
        let was_rejoining = self.phases[&node] == Phase::Rejoining;
        let can_read = self.can_read(node, 0)?;
        self.applications.ask::<()>(node, &call)?;
        self.note_end(node, leased);
        if !can_read {
            return Ok(());
        }

        self.pace.eventually(|| match self.read(node)? {
            Some(reading) if was_rejoining => reading.check_rejoining_watchers(node),
            Some(reading) => reading.check_watchers(node),
            None => Ok(()),
        })
    }

    /// The model counts on the writer for its writes, so the peers must now have all of them.
    fn flush_and_kill(&mut self, node: Language) -> Result<(), Failure> {
        // A peer that is still loading may need this node to become ready.
        if self.phases.values().any(|phase| *phase != Phase::Ready) {
            self.settle()?;
        }

        // The first flush meets the program's faults, and the others a lossy network.
        let flush = Call::Flush { timeout_ms: self.pace.scale(GOSSIP_INTERVAL_MS) };
        self.pace.eventually(|| {
            let is_flushed: bool = self.applications.ask(node, &flush)?;
            if !is_flushed {
                self.cluster.heal();
                self.cluster.disturb();
            }
            Rule::Flushes.require(is_flushed, || format!("{node:?}'s flush keeps failing"))
        })?;

        self.end(node, Ending::Kill, Visibility::Uncertain)?;
        self.cluster.heal();
        self.pace.eventually(|| self.check_running_nodes()).map(drop)
    }

    fn note_end(&mut self, node: Language, leased: Visibility) {
        let is_long = self.program.nodes[&node].lease == Lease::Long;
        self.phases.insert(node, Phase::Ended);
        self.model.end(node, if is_long { leased } else { Visibility::Gone });
    }

    // Checks of a quiet cluster

    fn settle(&mut self) -> Result<(), Failure> {
        let nodes = self.program.languages();
        self.cluster.heal();
        for &node in &nodes {
            self.start(node)?;
        }

        let shown = self.pace.eventually(|| self.check_running_nodes())?;

        for phase in self.phases.values_mut() {
            *phase = Phase::Ready;
        }
        self.loading.clear();
        self.model.settle(self.step, &nodes, &shown);
        self.advance(1);
        Ok(())
    }

    /// Returns the keys for which all running nodes show the same entry.
    fn check_running_nodes(&self) -> Result<Vec<String>, Failure> {
        let mut readings = BTreeMap::new();
        for node in self.program.languages().into_iter().filter(|node| self.is_running(*node)) {
            let reading = self.applications.ask(node, &self.read_call())?;
            self.check_members(node, &reading)?;
            readings.insert(node, reading);
        }

        let listed = readings.values().flat_map(|reading| reading.entries.keys());
        let keys = BTreeSet::from_iter(self.keys.iter().chain(listed));
        let shown = self.check_agreement(&readings, &keys)?;

        for (&node, reading) in &readings {
            for &key in &keys {
                self.model.check(node, key, reading.entries.get(key))?;
            }
        }

        readings.iter().try_for_each(|(node, reading)| reading.check_getters(*node))?;
        readings.iter().try_for_each(|(node, reading)| reading.check_watchers(*node))?;
        Ok(shown)
    }

    /// Checks the keys on which the nodes must agree, and returns those that have an entry.
    fn check_agreement(
        &self,
        readings: &BTreeMap<Language, Reading>,
        keys: &BTreeSet<&String>,
    ) -> Result<Vec<String>, Failure> {
        let mut shown = Vec::new();
        for &key in keys.iter().filter(|key| self.model.requires_agreement(key)) {
            let entries: BTreeMap<_, Option<&Entry>> =
                readings.iter().map(|(node, reading)| (node, reading.entries.get(key))).collect();
            let first = entries.values().next().copied().flatten();
            Rule::Agreement.require(entries.values().all(|entry| *entry == first), || {
                format!("for {key:?}, the nodes have {}", json!(entries))
            })?;

            if first.is_some() {
                shown.push(key.clone());
            }
        }
        Ok(shown)
    }

    fn check_members(&self, node: Language, reading: &Reading) -> Result<(), Failure> {
        let peers = self.phases.keys().filter(|peer| **peer != node && self.is_running(**peer));
        let expected = Map::from_iter(peers.map(|peer| {
            (peer.node_id(), json!({"state": "ALIVE", "metadata": self.cluster.metadata(*peer)}))
        }));
        let live = reading.members.iter().filter(|(_, member)| member.state != "DEAD");
        let live = json!(BTreeMap::from_iter(live));
        let expected = json!(expected);

        Rule::Members.require(json_equal(&live, &expected), || {
            format!("{node:?} lists {live} instead of {expected}")
        })?;
        Rule::Members.require(reading.is_ready, || format!("{node:?} is not ready"))
    }

    // Reads

    fn read_call(&self) -> Call {
        let prefixes = [String::new()].into_iter().chain(self.keys.iter().cloned()).collect();
        Call::Read { keys: self.keys.clone(), prefixes }
    }

    /// Returns `None` for a Rust node that is not running, because it cannot be read.
    fn read(&self, node: Language) -> Result<Option<Reading>, Failure> {
        if node == Language::Rust && !self.is_running(node) {
            return Ok(None);
        }

        let reading: Reading = self.applications.ask(node, &self.read_call())?;
        // Nothing changes in a node that is not running, so its getters must agree at once.
        if !self.is_running(node) {
            reading.check_getters(node)?;
            Rule::Members.require(!reading.is_ready, || format!("{node:?} is ready, but down"))?;
        }
        Ok(Some(reading))
    }

    /// Returns the values that only a write to `key` can change: that key on a running node, and
    /// all keys on any other node.
    fn values(&self, node: Language, key: &str) -> Result<Map<String, Value>, Failure> {
        if !self.is_running(node) {
            return Ok(self.read(node)?.map_or_default(|reading| reading.values()));
        }

        let entry: Option<Entry> =
            self.applications.ask(node, &Call::Get { key: key.to_owned() })?;
        Ok(entry.into_iter().map(|entry| (key.to_owned(), entry.value)).collect())
    }
}

fn call_for(write: &Write) -> Call {
    let key = write.key.clone();
    match write.content.clone() {
        Content::Value(value) => Call::Set { key, value },
        Content::Registration(value, _) => Call::Register { key, value },
        Content::Deletion => Call::Delete { key },
    }
}
