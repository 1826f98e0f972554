//! Runs timeline vectors: one node, and peers that answer at once.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;

use serde_json::{Map, Value, json};

use super::events::EventLog;
use super::narration::{note_changes, note_peers};
use super::node::{keyring, parameter};
use super::{
    AdapterNode, Change, Effects, FirstProbes, Now, Playback, PlayedStep, SentDatagram,
    TimelinePeers, WALL,
};
use crate::adapter::{Adapter, AdapterError};
use crate::checks::{Expectation, expect};
use crate::journal;
use crate::oracle::Key;
use crate::spec::fixtures::{
    Arrival, Expect, LocalWrite, PeerSpec, Timeline, TimelineStep, one_peer,
};
use crate::verdict::{CaseError, Direction, LoggedDatagram, push};

/// More ticks than any script needs. A node that asks for more ticks is polling.
const MAX_TICKS: u64 = 2_000_000;

/// More replies of peers than any script causes in one millisecond. A node that asks for more is in
/// a loop.
const MAX_REPLIES: usize = 5_000;

/// The node `iut` on 127.0.0.1:9000, and its peers.
pub struct TimelineRunner<'a> {
    adapter: &'a mut dyn Adapter,
    machine: AdapterNode,
    /// The requirement that a failed expectation violates.
    pub(super) requirement: String,
    /// The wall clock at the node's start.
    created: u64,
    now: Now,
    ticks: u64,
    /// How late a timer may be: a quarter `gossipInterval`.
    tolerance: u64,
    peers: TimelinePeers,
    /// Seals what the peers send, if the node has keys.
    key: Option<Key>,
    /// Datagrams since the last `expect`.
    pub sent: Vec<SentDatagram>,
    /// Datagrams before the last `expect`.
    pub(super) checked: Vec<SentDatagram>,
    /// Events since the last `expect`.
    pub(super) events: EventLog,
    /// Whether the script never looks at the events.
    ignores_events: bool,
    /// Set if the last check has failed only because of the adapter's events.
    pub(super) wrong_events: Option<AdapterError>,
    /// The datagrams that the script has delivered, without the automatic replies of the peers.
    pub(super) delivered: Vec<LoggedDatagram>,
    /// The last automatic reply from each address.
    pub(super) last_replies: BTreeMap<SocketAddr, LoggedDatagram>,
    /// How often the node gave each reason for a rejected datagram or a skipped item.
    pub(super) reason_counts: BTreeMap<String, u64>,
    /// Whether the node accepted the datagram of the current step.
    pub(super) outcome: Option<Value>,
    /// Why the node refused the write of the current step.
    pub(super) refused: Option<Value>,
    pub(super) playback: Playback,
}

/// Converts a JSON object into the `config` of [`run_timeline`].
pub fn config(object: Value) -> Map<String, Value> {
    match object {
        Value::Object(fields) => fields,
        _ => Map::new(),
    }
}

/// Whether the adapter has `name` in this `list` of its `hello`: `profiles` or `capabilities`.
pub fn claims(adapter: &mut dyn Adapter, list: &str, name: &str) -> Result<bool, CaseError> {
    let hello = adapter.request(json!({"op": "hello", "adapter": 1}))?;
    Ok(hello[list].as_array().is_some_and(|names| names.iter().any(|claimed| claimed == name)))
}

/// Creates a node, runs `body` with it, and destroys it. Violations get the virtual time.
pub fn run_timeline(
    adapter: &mut dyn Adapter,
    requirement: &str,
    config: &Map<String, Value>,
    wall: u64,
    peers: &[PeerSpec],
    body: impl FnOnce(&mut TimelineRunner<'_>) -> Result<(), CaseError>,
) -> Result<(), CaseError> {
    run_recorded(adapter, requirement, config, wall, peers, &mut Playback::default(), |runner| {
        note_peers(peers, wall);
        body(runner)
    })
}

/// Works like [`run_timeline`], and fills in `playback` however that ends.
pub(super) fn run_recorded(
    adapter: &mut dyn Adapter,
    requirement: &str,
    config: &Map<String, Value>,
    wall: u64,
    peers: &[PeerSpec],
    playback: &mut Playback,
    body: impl FnOnce(&mut TimelineRunner<'_>) -> Result<(), CaseError>,
) -> Result<(), CaseError> {
    if config.contains_key("lease") && !claims(adapter, "capabilities", "lease")? {
        return Err(CaseError::Skipped("the adapter does not have the capability lease".into()));
    }

    let mut runner = TimelineRunner::new(adapter, requirement, config, wall, peers)
        .map_err(|error| at_time(error, 0))?;
    let result = body(&mut runner).map_err(|error| runner.with_evidence(error));

    let at = runner.now.mono;
    *playback = Playback { ended_ms: Some(at), ..runner.playback };
    let has_probed = runner.peers.probed().next().is_some();
    // If the adapter has failed, the next case reports it.
    let destroyed = runner.machine.destroy(runner.adapter);
    result.map_err(|error| at_time(error, at))?;
    destroyed?;

    if has_probed || journal::unlisted(|| probes_its_seed(adapter)) {
        return Ok(());
    }
    Err(CaseError::inconclusive(
        "a probe to the seed; a silent node would pass this case",
        "probe each seed at the start (MGP1-LIV-014)",
    ))
}

/// Whether a new node probes its seed.
fn probes_its_seed(adapter: &mut dyn Adapter) -> bool {
    let runner = TimelineRunner::new(adapter, "MGP1-LIV-014", &Map::new(), WALL, &one_peer());
    runner.is_ok_and(|runner| {
        let has_probed = runner.peers.probed().next().is_some();
        runner.machine.destroy(runner.adapter).is_ok() && has_probed
    })
}

fn at_time(error: CaseError, at: u64) -> CaseError {
    let is_about_the_past = matches!(&error, CaseError::Violated(violation)
        if violation.deciding.as_ref().is_some_and(|datagram| datagram.at_ms < at));
    let when = if is_about_the_past { "by" } else { "at" };
    error.map_actual(|actual| format!("{when} {at} ms: {actual}"))
}

impl<'a> TimelineRunner<'a> {
    /// Creates the node. The peers are its seeds, unless `config` has others.
    pub fn new(
        adapter: &'a mut dyn Adapter,
        requirement: &str,
        config: &Map<String, Value>,
        wall: u64,
        peers: &[PeerSpec],
    ) -> Result<Self, CaseError> {
        let seeds: Vec<String> = peers.iter().map(|peer| peer.address.to_string()).collect();
        let mut full_config = json!({
            "nodeId": "iut", "host": "127.0.0.1", "port": 9000, "randomSeed": 1, "seeds": seeds,
        });
        for (name, value) in config {
            full_config[name] = value.clone();
        }
        let interval = parameter(&full_config, "gossipInterval");

        let now = Now { wall, mono: 0 };
        let (machine, effects) = AdapterNode::create(adapter, &full_config, now)?;
        let mut runner = Self {
            adapter,
            machine,
            requirement: requirement.to_owned(),
            created: wall,
            now,
            ticks: 0,
            tolerance: interval.div_ceil(4),
            peers: TimelinePeers::new(peers, wall),
            key: keyring(&full_config).map(|keyring| keyring.keys[0].clone()),
            sent: Vec::new(),
            events: EventLog::default(),
            ignores_events: false,
            wrong_events: None,
            checked: Vec::new(),
            delivered: Vec::new(),
            last_replies: BTreeMap::new(),
            reason_counts: BTreeMap::new(),
            outcome: None,
            refused: None,
            playback: Playback::default(),
        };

        runner.absorb(effects)?;
        runner.run_due_timers()?;
        runner.wait_for_first_probes(full_config["seeds"].as_array().map_or(&[], Vec::as_slice))?;

        let to = runner.peers.probed().collect();
        runner.playback.first_probes = Some(FirstProbes { at_ms: runner.now.mono, to });
        Ok(runner)
    }

    /// Ticks the node until it has probed its seeds. A node may leave its first probes to a timer,
    /// and its peers become members only then. The wall clock stands still meanwhile, so that the
    /// timestamps of a script remain true.
    fn wait_for_first_probes(&mut self, seeds: &[Value]) -> Result<(), CaseError> {
        loop {
            let is_probed = |seed: &Value| self.peers.probed().any(|to| *seed == to.to_string());
            // The period of MGP1-LIV-014 can pass before the first probe, but not between two seeds.
            let deadline = if self.peers.probed().next().is_none() {
                3 * self.tolerance
            } else {
                self.tolerance
            };
            match self.next_wake() {
                Some(wake) if wake <= deadline && !seeds.iter().all(is_probed) => {
                    self.now.mono = wake;
                    self.tick(wake)?;
                }
                _ => return Ok(()),
            }
        }
    }

    /// The wall clock at the node's start, which is also the default `updated` of its peers.
    pub fn created(&self) -> u64 {
        self.created
    }

    /// How late a timer may be (chapter 1).
    pub fn tolerance(&self) -> u64 {
        self.tolerance
    }

    /// Discards all further events. Otherwise the runner reads the whole state after each change
    /// of a member, which is too slow for a large cluster.
    pub fn ignore_events(&mut self) {
        self.ignores_events = true;
    }

    /// Runs the steps of a vector. Each wait postpones all later steps.
    pub fn run(&mut self, vector: &Timeline) -> Result<(), CaseError> {
        let mut delay = self.now.mono;
        for step in &vector.steps {
            self.step_at(step.at + delay, step).map_err(|error| self.explain(step, error))?;
            delay = self.now.mono - step.at;
        }
        Ok(())
    }

    /// Runs the steps of a vector one right after the other, with ticks only while a step waits.
    pub fn run_at_once(&mut self, vector: &Timeline) -> Result<(), CaseError> {
        vector
            .steps
            .iter()
            .try_for_each(|step| self.step_now(step).map_err(|error| self.explain(step, error)))
    }

    /// Notes a check that has held after the steps of a vector, as in "expect that …".
    pub fn note_check(&mut self, claim: String) {
        self.playback.further_checks.push(claim);
    }

    /// Runs one step of a script.
    pub fn step(&mut self, step: &TimelineStep) -> Result<(), CaseError> {
        self.step_at(step.at, step)
    }

    fn step_at(&mut self, at: u64, step: &TimelineStep) -> Result<(), CaseError> {
        if step.paused {
            self.pause_until(at);
        } else {
            self.advance(at)?;
            self.tick(at)?;
        }
        self.step_now(step)
    }

    fn step_now(&mut self, step: &TimelineStep) -> Result<(), CaseError> {
        self.outcome = None;
        self.refused = None;
        self.playback.steps.push(PlayedStep { at_ms: self.now.mono, ..PlayedStep::default() });
        if step.paused {
            // The step begins with the tick that ends the pause.
            self.tick(self.now.mono)?;
        }

        note_changes(self.peers.all(), self.created, step);
        self.peers.change(step)?;
        self.now.wall = self.now.wall.saturating_add_signed(step.step_wall);
        self.act(step)?;

        let Some(expect) = &step.expect else { return Ok(()) };
        // A step can test another requirement than the rest of its script.
        let tested = step.requirement.as_ref().unwrap_or(&self.requirement).clone();
        let usual = std::mem::replace(&mut self.requirement, tested);
        let result = self.check_within(step.within, expect);
        self.requirement = usual;
        result
    }

    /// Delivers the step's datagram, and makes its calls to the node.
    fn act(&mut self, step: &TimelineStep) -> Result<(), CaseError> {
        if let Some(arrival) = &step.receive {
            self.receive(arrival)?;
        }
        if let Some(write) = &step.set {
            let LocalWrite { key, value, registered } = write;
            let body = json!({"key": key, "value": value, "registered": registered});
            self.command("set", body)?;
        }
        if let Some(write) = &step.delete {
            self.command("delete", json!({"key": write.key}))?;
        }
        if step.stop {
            self.stop()?;
        }
        if step.leave {
            self.command("leave", json!({}))?;
        }
        Ok(())
    }

    /// Checks the expectations now and after each tick, until they hold or `within` has passed.
    pub fn check_within(&mut self, within: u64, expect: &Expect) -> Result<(), CaseError> {
        let result = self.wait_for(within, |runner| runner.check(expect));
        // Until the wait is over, a missing event can still come.
        match (result, self.wrong_events.take()) {
            (Err(CaseError::Violated(_)), Some(mistake)) => Err(mistake.into()),
            (result, _) => result.map_err(|error| self.add_changes(expect, error)),
        }
    }

    /// Ticks the node until an assertion holds. Returns its violation once `within` has passed.
    pub fn wait_for<T>(
        &mut self,
        within: u64,
        mut assertion: impl FnMut(&mut Self) -> Result<T, CaseError>,
    ) -> Result<T, CaseError> {
        let deadline = self.now.mono + within;
        self.run_due_timers()?;
        loop {
            match assertion(self) {
                Err(CaseError::Violated(_)) if self.now.mono < deadline => {
                    self.tick(self.next_wake().map_or(deadline, |wake| wake.min(deadline)))?;
                }
                result => return result,
            }
        }
    }

    /// A node may leave what is due at once to a tick in the same millisecond.
    fn run_due_timers(&mut self) -> Result<(), CaseError> {
        match self.machine.wake {
            Some(wake) if wake <= self.now.mono => self.tick(self.now.mono),
            _ => Ok(()),
        }
    }

    /// Returns the time of the next tick, which is at least one millisecond from now, even if a
    /// call other than a tick has made a timer due.
    fn next_wake(&self) -> Option<u64> {
        if self.machine.has_left {
            // The node asks for no more ticks, but only ticks can show that its timers have stopped.
            return Some(self.now.mono + self.tolerance);
        }
        self.machine.wake.map(|wake| wake.max(self.now.mono + 1))
    }

    /// Delivers a message of a peer without a tick.
    pub fn receive_now(
        &mut self,
        from: SocketAddr,
        kind: &str,
        data: Value,
    ) -> Result<(), CaseError> {
        let message = Some(json!({"type": kind, "data": data}));
        self.receive(&Arrival { from, message, datagram: None })
    }

    /// How the node took the datagram that was last delivered.
    pub fn outcome(&self) -> Option<&Value> {
        self.outcome.as_ref()
    }

    /// Why the node refused the last write, if it did.
    pub fn refusal(&self) -> Option<&Value> {
        self.refused.as_ref()
    }

    /// Whether the node says that it would wait before it leaves.
    pub fn has_unsent_entries(&self) -> bool {
        self.machine.has_unsent_entries
    }

    /// Runs one step that is given in the JSON form of a vector.
    pub fn play(&mut self, step: Value) -> Result<(), CaseError> {
        let step =
            serde_json::from_value(step).map_err(|why| CaseError::Invalid(why.to_string()))?;
        self.step(&step)
    }

    /// The clocks of the node.
    pub fn now(&self) -> Now {
        self.now
    }

    /// Runs all ticks that the node wants until that time.
    pub fn advance(&mut self, until: u64) -> Result<(), CaseError> {
        while let Some(wake) = self.next_wake().filter(|wake| *wake <= until) {
            self.tick(wake)?;
        }
        Ok(())
    }

    /// Moves the clocks to `at` without a tick, as if the node's process were suspended.
    pub fn pause_until(&mut self, at: u64) {
        let at = at.max(self.now.mono);
        self.now = Now { wall: self.now.wall + (at - self.now.mono), mono: at };
    }

    /// Moves the clocks to `at` and ticks once.
    pub fn tick(&mut self, at: u64) -> Result<(), CaseError> {
        self.pause_until(at);
        self.ticks += 1;
        if self.ticks > MAX_TICKS {
            return Err(CaseError::Adapter(AdapterError::Garbage {
                op: "tick".to_owned(),
                got: format!("a `wake` soon after the tick, {MAX_TICKS} times"),
                expected: "a `wake` at the time of the next timer".to_owned(),
            }));
        }

        let effects = self.machine.tick(self.adapter, self.now)?;
        self.absorb(effects)
    }

    /// Delivers a datagram.
    pub fn deliver(&mut self, from: SocketAddr, bytes: &[u8]) -> Result<(), CaseError> {
        let logged = LoggedDatagram {
            at_ms: self.now.mono,
            direction: Direction::Received,
            peer: Some(from),
            bytes: bytes.to_vec(),
        };
        push(&mut self.delivered, logged);
        self.note_call();

        let effects = self.machine.datagram(self.adapter, self.now, from, bytes)?;
        self.outcome.clone_from(&effects.outcome);
        self.absorb(effects)
    }

    /// The datagram with a message of a peer, sealed at its `timestamp` if the node has keys.
    pub fn datagram(&self, message: &Value) -> Vec<u8> {
        let text = message.to_string().into_bytes();
        let time = message["timestamp"].as_u64().unwrap_or_default();
        match &self.key {
            Some(key) => key.seal(&text, time),
            None => text,
        }
    }

    /// Delivers a datagram of a script.
    pub fn receive(&mut self, arrival: &Arrival) -> Result<(), CaseError> {
        let bytes = match (&arrival.message, &arrival.datagram) {
            (Some(message), None) => {
                let whole =
                    self.peers.fill_in(message, arrival.from, self.now.wall, &self.requirement)?;
                self.datagram(&whole)
            }
            (None, Some(digits)) => {
                hex::decode(digits).map_err(|error| CaseError::Invalid(error.to_string()))?
            }
            _ => {
                return Err(CaseError::Invalid(
                    "a `receive` needs either `message` or `datagram`".to_owned(),
                ));
            }
        };
        self.deliver(arrival.from, &bytes)
    }

    /// Writes, deletes or leaves, as [`AdapterNode::command`].
    pub fn command(&mut self, op: &str, body: Value) -> Result<(), CaseError> {
        self.note_call();
        let effects = self.machine.command(self.adapter, self.now, op, body)?;
        self.refused = effects.refused.clone().map(Value::from);
        self.absorb(effects)
    }

    fn note_call(&mut self) {
        if let Some(step) = self.playback.steps.last_mut() {
            step.calls += 1;
        }
    }

    /// Tells the node that it will leave. Skips the case if the adapter lacks this operation.
    pub fn stop(&mut self) -> Result<(), CaseError> {
        match self.command("stop", json!({})) {
            Err(CaseError::Adapter(error)) if error.is_unknown_op() => {
                Err(CaseError::Skipped("the adapter does not have the operation stop".to_owned()))
            }
            result => result,
        }
    }

    /// Reads with `get`, `state` or `digest`.
    pub fn ask(&mut self, op: &str, body: Value) -> Result<Value, AdapterError> {
        self.machine.ask(self.adapter, self.now, op, body)
    }

    /// Begins an assertion about the requirement that this runner tests.
    pub fn expect<'e>(&self, expected: impl Into<String>) -> Expectation<'e> {
        expect(&self.requirement, expected)
    }

    /// Reports that the script cannot continue. Assertions use [`Self::expect`] instead.
    pub fn failed(&self, expected: impl Into<String>, actual: impl Into<String>) -> CaseError {
        CaseError::violated(&self.requirement, expected, actual)
    }

    /// Keeps the effects, and lets the peers answer in the same millisecond.
    fn absorb(&mut self, effects: Effects) -> Result<(), CaseError> {
        self.note_events(&effects.events)?;
        let mut queue = VecDeque::from([effects]);
        let mut replies = 0;
        while let Some(effects) = queue.pop_front() {
            self.count_reasons(&effects.outcome.unwrap_or_default());

            for sent in effects.sent {
                let reply = self.peers.receive(&sent, self.now.wall);
                self.sent.push(sent);
                let Some((from, reply)) = reply else { continue };

                replies += 1;
                if replies > MAX_REPLIES {
                    let actual = format!("{MAX_REPLIES} probes and requests in one millisecond");
                    return Err(self.failed("a node that comes to rest", actual));
                }
                let reply = self.datagram(&reply);
                let deliver = || self.machine.datagram(self.adapter, self.now, from, &reply);
                let effects = journal::unlisted(deliver)?;
                self.note_events(&effects.events)?;
                queue.push_back(effects);

                let logged = LoggedDatagram {
                    at_ms: self.now.mono,
                    direction: Direction::Received,
                    peer: Some(from),
                    bytes: reply,
                };
                self.last_replies.insert(from, logged);
            }
        }
        Ok(())
    }

    /// Keeps the events of the latest call, and the state that has to confirm them.
    fn note_events(&mut self, events: &[Value]) -> Result<(), CaseError> {
        if self.ignores_events {
            return Ok(());
        }

        let at_ms = self.now.mono;
        self.events.add_events(events, at_ms);
        for event in events.iter().filter(|event| Change::is_kept(event)) {
            let steps = self.playback.steps.len();
            self.playback.changes.push(Change { at_ms, steps, event: event.clone() });
        }

        if events.iter().any(EventLog::needs_snapshot) {
            let state = journal::unlisted(|| self.ask("state", json!({})))?;
            self.events.add_snapshot(&state);
        }
        Ok(())
    }

    fn count_reasons(&mut self, outcome: &Value) {
        let skipped = outcome["skipped"].as_array().into_iter().flatten();
        for item in skipped.chain([outcome]) {
            if let Some(reason) = item["reason"].as_str() {
                *self.reason_counts.entry(reason.to_owned()).or_default() += 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::adapter::in_process::RustInProcess;
    use crate::spec::fixtures::Kind;

    /// The peer falls silent at 1,000 ms, so it is SUSPECT from about 4,500 ms, and DEAD 2,500 ms later.
    fn run_after_silence(steps: &[Value]) -> Result<(), CaseError> {
        let last = json!({"from": "127.0.0.1:9001", "message": {"type": "GOSSIP"}});
        let steps = [&[json!({"at": 1_000, "silence": ["p1"], "receive": last})], steps].concat();
        let vector = Timeline::read(json!({"wall": WALL, "steps": steps})).unwrap();
        let adapter = &mut RustInProcess::default();
        let peers = one_peer();
        run_timeline(adapter, "MGP1-LIV-008", &Map::new(), WALL, &peers, |runner| {
            runner.run(&vector)
        })
    }

    fn is_in_state(at: u64, within: u64, state: &str) -> Value {
        let expect = json!({"members": {"127.0.0.1:9001": {"state": state}}});
        json!({"at": at, "within": within, "expect": expect})
    }

    #[test]
    fn a_step_waits_no_longer_than_necessary_and_postpones_the_later_steps() {
        let steps = [
            is_in_state(2_000, 60_000, "SUSPECT"),
            is_in_state(4_000, 0, "SUSPECT"),
            is_in_state(5_000, 0, "DEAD"),
        ];
        assert_eq!(run_after_silence(&steps), Ok(()));
    }

    /// The Rust node, except that it calls each GOSSIP rejected.
    struct CallsGossipRejected(RustInProcess);

    impl Adapter for CallsGossipRejected {
        fn request(&mut self, body: Value) -> Result<Value, AdapterError> {
            let is_gossip = body["datagram"]
                .as_str()
                .is_some_and(|digits| digits.contains(&hex::encode("GOSSIP")));

            let mut response = self.0.request(body)?;
            if is_gossip {
                response["outcome"] = json!({"verdict": "rejected", "reason": "body.pingId"});
            }
            Ok(response)
        }
    }

    /// The Rust node, except that it accepts a seal that is an hour old.
    struct IgnoresSealWindow(RustInProcess);

    impl Adapter for IgnoresSealWindow {
        fn request(&mut self, mut body: Value) -> Result<Value, AdapterError> {
            if let Some(config) = body.get_mut("config") {
                config["sealWindow"] = json!(3_600_000);
            }
            self.0.request(body)
        }
    }

    #[test]
    fn an_answer_to_an_old_sealed_probe_violates_the_rule_about_the_seal() {
        let adapter = &mut IgnoresSealWindow(RustInProcess::default());
        let keys = config(json!({"keys": crate::oracle::sealed::key_line(0)}));
        let ping = json!({"type": "PING", "timestamp": WALL - 600_000, "data": {"pingId": "q"}});
        let step = json!({"at": 100, "receive": {"from": "127.0.0.1:9001", "message": ping}});

        let result =
            run_timeline(adapter, "MGP1-LIV-001", &keys, WALL, &one_peer(), |it| it.play(step));
        let Err(CaseError::Violated(violation)) = result else { panic!("{result:?}") };
        assert_eq!(violation.requirement, "MGP1-SEA-008");
    }

    #[test]
    fn a_rejected_datagram_is_blamed_for_any_reply_but_for_a_probe_only_directly_after_a_tick() {
        let blamed = |ticks: bool, data: Value| {
            let adapter = &mut CallsGossipRejected(RustInProcess::default());
            let result = run_timeline(adapter, "MGP1-LIV-005", &Map::new(), WALL, &[], |runner| {
                runner.command("set", json!({"key": "k", "value": 1}))?;
                if ticks {
                    runner.tick(1)?;
                }
                runner.receive_now(([127, 0, 0, 1], 9050).into(), "GOSSIP", data)
            });
            matches!(result, Err(CaseError::Violated(found)) if found.requirement == "MGP1-ERR-002")
        };

        assert!(blamed(true, json!({})), "a probe directly after a tick");
        assert!(blamed(false, json!({"pingId": "q"})), "a reply");
        assert!(!blamed(false, json!({})), "a probe that a timer may have sent");
    }

    /// The Rust node, except that its adapter passes no events on.
    struct DropsEvents(RustInProcess);

    impl Adapter for DropsEvents {
        fn request(&mut self, body: Value) -> Result<Value, AdapterError> {
            let mut response = self.0.request(body)?;
            if let Some(events) = response.get_mut("events") {
                *events = json!([]);
            }
            Ok(response)
        }
    }

    #[test]
    fn a_missing_event_is_an_error_of_the_adapter_only_if_the_state_has_changed() {
        let await_member = |peers: &[PeerSpec]| {
            let event = json!({"event": "member", "to": "ALIVE"});
            let step = json!({"at": 100, "expect": {"events": [event]}});
            let adapter = &mut DropsEvents(RustInProcess::default());
            run_timeline(adapter, "MGP1-LIV-003", &Map::new(), WALL, peers, |it| it.play(step))
        };

        let joined = await_member(&one_peer());
        assert_matches!(joined, Err(CaseError::Adapter(AdapterError::WrongEvents { .. })));
        assert_matches!(await_member(&[]), Err(CaseError::Violated(_)));
    }

    #[test]
    fn a_step_fails_when_its_wait_is_over() {
        let result = run_after_silence(&[is_in_state(2_000, 2_400, "SUSPECT")]);
        let Err(CaseError::Violated(violation)) = result else { panic!("{result:?}") };
        assert!(violation.actual.starts_with("at 4400 ms"), "{}", violation.actual);
    }
}
