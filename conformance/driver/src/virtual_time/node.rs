//! One node of an adapter. The caller provides the time.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::{Value, json};

use crate::adapter::{Adapter, AdapterError};
use crate::checks::{self, Evidence};
use crate::oracle::frame::Frame;
use crate::oracle::pattern::short;
use crate::oracle::reasons::requirement_of;
use crate::oracle::{Extensions, Keyring, Message, Plain, Sender, TrafficChecker};
use crate::spec::parameters;
use crate::spec::requirements::RequirementId;
use crate::verdict::{CaseError, Direction, LoggedDatagram, MessageKind, Violation};

/// The two clocks of a node, in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    /// Unix time.
    pub wall: u64,
    /// Monotonic time.
    pub mono: u64,
}

/// A datagram that the node sent. It violates no MUST if the node's traffic is checked.
#[derive(Debug, Clone)]
pub struct SentDatagram {
    /// Monotonic time.
    pub at: u64,
    /// Destination.
    pub to: SocketAddr,
    /// Payload.
    pub bytes: Vec<u8>,
    /// Its frame.
    pub frame: Frame,
    /// The message; the default if the node's traffic is not checked.
    pub message: Message,
    /// Its `run`, `lease` and `leases`; empty if the node's traffic is not checked.
    pub extensions: Extensions,
}

impl SentDatagram {
    /// The kind of the message.
    pub fn kind(&self) -> MessageKind {
        self.message.kind
    }

    /// Whether it is a PING, or a GOSSIP with a `pingId`.
    pub fn is_probe(&self) -> bool {
        self.kind().is_probe()
    }

    /// Whether it is a SYNC request for the empty prefix.
    pub fn starts_exchange(&self) -> bool {
        self.kind().is_sync_request() && self.message["data"]["prefix"] == ""
    }
}

impl Evidence for SentDatagram {
    fn datagrams(&self) -> Vec<LoggedDatagram> {
        vec![logged(self.at, self.to, &self.bytes)]
    }
}

fn logged(at_ms: u64, to: SocketAddr, bytes: &[u8]) -> LoggedDatagram {
    LoggedDatagram { at_ms, direction: Direction::Sent, peer: Some(to), bytes: bytes.to_vec() }
}

/// The effects of a call.
#[derive(Debug, Clone, Default)]
pub struct Effects {
    /// The datagrams that the node sent, in order.
    pub sent: Vec<SentDatagram>,
    /// The events that it reported, in order.
    pub events: Vec<Value>,
    /// Whether the node accepted the datagram of the call.
    pub outcome: Option<Value>,
    /// Why the node refused the write.
    pub refused: Option<String>,
}

/// A node with its own handle. An adapter can have several.
#[derive(Debug, Clone)]
pub struct AdapterNode {
    handle: String,
    /// The monotonic time of its next tick. A node that has left has none.
    pub wake: Option<u64>,
    pub(super) has_left: bool,
    /// Whether the node reports that its peers may lack some of its entries.
    pub has_unsent_entries: bool,
    /// Checks what the node sends.
    checker: Option<TrafficChecker>,
    has_keys: bool,
    /// The clocks of the last call, if that call was a tick.
    last_tick: Option<Now>,
}

impl AdapterNode {
    /// Creates a node. `config` is that of `conformance/ADAPTER.md`.
    ///
    /// # Errors
    /// A refused configuration is [`AdapterError::Refused`].
    pub fn create(
        adapter: &mut dyn Adapter,
        config: &Value,
        now: Now,
    ) -> Result<(Self, Effects), CaseError> {
        let sender = sender(config, now);
        let seeds = config["seeds"].as_array().into_iter().flatten();
        let seeds = seeds.filter_map(|seed| seed.as_str()?.parse().ok());
        let legacy = config["legacy"] == true;
        let checker = TrafficChecker::new(sender, seeds, parameter(config, "gossipInterval"))
            .with_legacy(legacy);
        Self::start(adapter, config, now, Some(checker))
    }

    /// Creates a node whose traffic is not checked.
    pub fn create_unchecked(
        adapter: &mut dyn Adapter,
        config: &Value,
        now: Now,
    ) -> Result<(Self, Effects), CaseError> {
        Self::start(adapter, config, now, None)
    }

    fn start(
        adapter: &mut dyn Adapter,
        config: &Value,
        now: Now,
        checker: Option<TrafficChecker>,
    ) -> Result<(Self, Effects), CaseError> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let handle = format!("node-{}", NEXT.fetch_add(1, Ordering::Relaxed));
        let has_keys = checker.as_ref().is_some_and(|checker| checker.key().is_some());
        let mut node = Self {
            handle,
            wake: None,
            has_left: false,
            has_unsent_entries: false,
            checker,
            has_keys,
            last_tick: None,
        };

        let effects = node.call(adapter, now, "create", json!({"config": config}))?;
        Ok((node, effects))
    }

    /// Lets the node run the timers that are due.
    pub fn tick(&mut self, adapter: &mut dyn Adapter, now: Now) -> Result<Effects, CaseError> {
        let effects = self.call(adapter, now, "tick", json!({}))?;
        self.last_tick = Some(now);

        match self.wake {
            Some(wake) if wake <= now.mono => Err(CaseError::Adapter(AdapterError::Garbage {
                op: "tick".to_owned(),
                got: format!("`wake` {wake} at {}", now.mono),
                expected: "a `wake` later than the tick, because the tick does all that is due"
                    .to_owned(),
            })),
            _ => Ok(effects),
        }
    }

    /// Delivers a datagram.
    ///
    /// # Errors
    /// [`CaseError`], including a violation if the node does not answer a probe (MGP1-LIV-001).
    pub fn datagram(
        &mut self,
        adapter: &mut dyn Adapter,
        now: Now,
        from: SocketAddr,
        bytes: &[u8],
    ) -> Result<Effects, CaseError> {
        if let Some(checker) = &mut self.checker {
            checker.received(from, bytes, now.wall);
        }
        self.receive(adapter, now, from, bytes).map_err(|error| self.blame_seal(error, bytes, now))
    }

    /// The checker takes the answer to a datagram that it cannot open for a PONG without a probe.
    /// In virtual time, the datagram of the same call is the cause.
    fn blame_seal(&self, error: CaseError, input: &[u8], now: Now) -> CaseError {
        let reason = self.checker.as_ref().and_then(|it| it.reason_not_to_open(input, now.wall));
        match (error, reason.and_then(requirement_of)) {
            (CaseError::Violated(violation), Some(rule))
                if violation.requirement == "MGP1-LIV-001" =>
            {
                let requirement = RequirementId::new(rule);
                let expected = "no answer to a datagram that must be rejected".to_owned();
                Violation { requirement, expected, ..*violation }.into()
            }
            (error, _) => error,
        }
    }

    /// Delivers a datagram of another node, without decoding it again.
    pub fn datagram_of(
        &mut self,
        adapter: &mut dyn Adapter,
        now: Now,
        from: SocketAddr,
        sent: &SentDatagram,
    ) -> Result<Effects, CaseError> {
        if self.has_keys {
            return self.datagram(adapter, now, from, &sent.bytes);
        }

        if let Some(checker) = &mut self.checker {
            checker.received_message(from, &sent.message);
        }
        self.receive(adapter, now, from, &sent.bytes)
    }

    fn receive(
        &mut self,
        adapter: &mut dyn Adapter,
        now: Now,
        from: SocketAddr,
        bytes: &[u8],
    ) -> Result<Effects, CaseError> {
        let body = json!({"from": from.to_string(), "datagram": hex::encode(bytes)});
        // Any call may run the timers that are due, even before `wake`. The datagram is therefore
        // the cause of a probe only if a tick has just run them.
        let has_run_timers = self.last_tick == Some(now);
        let is_caused =
            |sent: &&SentDatagram| sent.kind().is_reply() || (has_run_timers && sent.is_probe());

        let effects = self.call(adapter, now, "datagram", body)?;
        let Some(checker) = &mut self.checker else { return Ok(effects) };

        let rejected =
            effects.outcome.as_ref().is_some_and(|outcome| outcome["verdict"] == "rejected");
        if rejected && let Some(sent) = effects.sent.iter().find(is_caused) {
            let expected = "nothing sent because of a rejected datagram";
            let actual = format!("a {} to {}", sent.message["type"], sent.to);
            return Err(CaseError::violated("MGP1-ERR-002", expected, actual));
        }

        checker.settled()?;
        Ok(effects)
    }

    /// Writes, deletes or leaves: `op` is `set`, `delete` or `leave`, and `body` has its fields.
    ///
    /// # Errors
    /// [`CaseError`]. A refused write is not an error, and appears in [`Effects::refused`].
    pub fn command(
        &mut self,
        adapter: &mut dyn Adapter,
        now: Now,
        op: &str,
        body: Value,
    ) -> Result<Effects, CaseError> {
        let effects = self.call(adapter, now, op, body)?;
        if op == "leave"
            && let Some(checker) = &mut self.checker
        {
            checker.leaves();
        }
        Ok(effects)
    }

    /// Tells the node that it will leave. An adapter need not know this operation.
    pub fn stop(&mut self, adapter: &mut dyn Adapter, now: Now) -> Result<Effects, CaseError> {
        match self.call(adapter, now, "stop", json!({})) {
            Err(CaseError::Adapter(error)) if error.is_unknown_op() => Ok(Effects::default()),
            effects => effects,
        }
    }

    /// Gives the node other keys, as when its key file changed.
    pub fn set_keys(
        &mut self,
        adapter: &mut dyn Adapter,
        now: Now,
        text: &str,
    ) -> Result<Effects, CaseError> {
        let keyring =
            Keyring::read(text).ok_or_else(|| CaseError::Invalid("invalid keys".to_owned()))?;
        if let Some(checker) = &mut self.checker {
            checker.set_keys(keyring.keys);
        }
        self.call(adapter, now, "keys", json!({"keys": text}))
    }

    /// Reads without effects: `get`, `state` or `digest`.
    pub fn ask(
        &self,
        adapter: &mut dyn Adapter,
        now: Now,
        op: &str,
        mut body: Value,
    ) -> Result<Value, AdapterError> {
        body["op"] = json!(op);
        body["node"] = json!(self.handle);
        body["now"] = json!({"wall": now.wall, "mono": now.mono});
        adapter.request(body)
    }

    /// Destroys the node.
    pub fn destroy(self, adapter: &mut dyn Adapter) -> Result<(), AdapterError> {
        adapter.request(json!({"op": "destroy", "node": self.handle})).map(drop)
    }

    /// Sends a request that has effects, and checks the datagrams among them.
    fn call(
        &mut self,
        adapter: &mut dyn Adapter,
        now: Now,
        op: &str,
        body: Value,
    ) -> Result<Effects, CaseError> {
        self.last_tick = None;
        let mut answer = self.ask(adapter, now, op, body)?;
        let outcome = answer.get_mut("outcome").map(Value::take);

        if let Some(reason) = answer.get("refused").filter(|reason| !reason.is_null()) {
            let refused = Some(reason.as_str().map_or_else(|| reason.to_string(), str::to_owned));
            return Ok(Effects { refused, ..Effects::default() });
        }

        let garbage = |expected: &str| {
            CaseError::Adapter(AdapterError::Garbage {
                op: op.to_owned(),
                got: short(&answer),
                expected: expected.to_owned(),
            })
        };
        let list = |name: &str| {
            answer[name].as_array().ok_or_else(|| garbage("effects: `sent`, `events` and `wake`"))
        };

        if op == "leave" {
            self.has_left = true;
        }
        self.wake = if self.has_left { None } else { answer["wake"].as_u64() };
        self.has_unsent_entries = answer["unsent"] == true;

        let mut effects =
            Effects { events: list("events")?.clone(), outcome, ..Effects::default() };
        for item in list("sent")? {
            let to = item["to"].as_str().and_then(|text| text.parse().ok());
            let bytes = item["datagram"].as_str().and_then(|text| hex::decode(text).ok());
            let (to, bytes) =
                to.zip(bytes).ok_or_else(|| garbage("`to` as an address and `datagram` in hex"))?;
            let sent = self.check_sent(now, to, bytes)?;
            // MGP1-LIV-019 forbids other messages only after the first leave message.
            if op == "leave"
                && sent.kind().is_leave()
                && let Some(checker) = &mut self.checker
            {
                checker.leaves();
            }
            effects.sent.push(sent);
        }
        Ok(effects)
    }

    /// Has the oracle check and decode a datagram, unless the node's traffic is not checked.
    fn check_sent(
        &mut self,
        now: Now,
        to: SocketAddr,
        bytes: Vec<u8>,
    ) -> Result<SentDatagram, Violation> {
        let (frame, message, extensions) = match &mut self.checker {
            Some(checker) => {
                let result = checker.sent(to, &bytes, now.mono, Some(now.wall..=now.wall));
                let checked = checks::of_traffic(checker, result).map_err(|violation| {
                    let sent = logged(now.mono, to, &bytes);
                    Violation { deciding: Some(sent.clone()), evidence: vec![sent], ..violation }
                })?;
                (checked.frame, checked.message, checked.extensions)
            }
            None => (Frame::Raw, Message::default(), Extensions::default()),
        };
        Ok(SentDatagram { at: now.mono, to, bytes, frame, message, extensions })
    }
}

/// Returns what the messages of a node with this `config` must say about it, and its limits.
fn sender(config: &Value, now: Now) -> Sender {
    let text = |name: &str| config[name].as_str().unwrap_or_default().to_owned();
    let bytes = |name: &str| usize::try_from(parameter(config, name)).unwrap_or(usize::MAX);
    let port = u16::try_from(config["port"].as_u64().unwrap_or_default()).unwrap_or_default();
    let address = text("host").parse().map(|ip| SocketAddr::new(ip, port).to_string());

    Sender {
        id: Some(text("nodeId")),
        address: address.ok(),
        cluster: text("cluster"),
        metadata: Some(config.get("metadata").cloned().unwrap_or_else(|| json!({}))),
        // With saved state, a node starts later than its previous run whatever its clock says.
        updated: config.get("saved").is_none().then_some(now.wall),
        max_packet_size: bytes("maxPacketSize"),
        compression_threshold: bytes("compressionThreshold"),
        keyring: keyring(config),
        seals_with_any_key: false,
    }
}

/// Returns a parameter of a `config`, or its default.
pub(super) fn parameter(config: &Value, name: &str) -> u64 {
    config[name].as_u64().unwrap_or_else(|| parameters::default(name))
}

/// The keys in a `config`. `None` if there are none or they are invalid.
pub(super) fn keyring(config: &Value) -> Option<Keyring> {
    let mut keyring = Keyring::read(config["keys"].as_str()?)?;
    keyring.plain = match config["plain"].as_str() {
        Some("send") => Plain::Send,
        Some("accept") => Plain::Accept,
        _ => Plain::Refuse,
    };
    keyring.window = config["sealWindow"].as_u64().unwrap_or(keyring.window);
    Some(keyring)
}
