//! The peers of a timeline in real time. They reply to the node, keep what it sends, and measure
//! how late they are.
//!
//! The player sends two kinds of datagrams besides the peers' replies. An *input* comes from the
//! script. A *question* is a probe or a SYNC request with which the player itself reads the node's
//! state. The replies to questions are kept apart, so that no expectation of the script sees them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use serde_json::{Value, json};

use super::clock::{Clock, MAX_LATENESS};
use super::{AttemptSetup, Link, PlayOptions, Signal};
use crate::oracle::{self, Decoded, Extensions, frame, sealed};
use crate::spec::message::{envelope, with};
use crate::udp::order::{HANDLING_TIME, barrier_address};
use crate::verdict::{CaseError, Direction, LoggedDatagram, Violation};
use crate::virtual_time::{SentDatagram, TimelinePeers};

/// [`HANDLING_TIME`] in milliseconds.
pub(super) const HANDLING: u64 = HANDLING_TIME.as_millis() as u64;
/// How long a patient peers lets the node work on its first message of each kind, in milliseconds.
const FIRST_HANDLING: u64 = 170;
/// How long the player waits for the reply to one of its own questions, in milliseconds.
const REPLY_TIMEOUT: u64 = 5_000;
/// After this many milliseconds, a question is sent again.
const REPEAT_AFTER: u64 = 100;
/// The start of the player's own `pingId`s and prefixes. No path of a key in a timeline has it.
const QUESTION_PREFIX: &str = "ffffffffffff";

/// A datagram of the node that the timeline can have expectations about.
pub(super) struct Seen {
    pub(super) datagram: SentDatagram,
    /// Whether it is the node's reaction to the input of a step, and so not the work of a timer.
    pub(super) is_reaction: bool,
}

/// How far the node is with leaving.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum NodeState {
    Running,
    /// It has been sent SIGTERM.
    Stopping,
    /// It has then sent a leave message.
    Left,
}

/// What tells the reply to one question from the other replies.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct QuestionId {
    source: SocketAddr,
    /// The `pingId` of a probe, or the `prefix` of a SYNC request.
    id: String,
}

/// The peers of one attempt. Times are milliseconds since the first step, unless they say otherwise.
pub(super) struct LivePeers<'a> {
    link: &'a mut dyn Link,
    pub(super) setup: &'a AttemptSetup,
    pub(super) scripted: TimelinePeers,
    clock: Clock,
    /// How far the node's clock is behind the link's, according to earlier attempts.
    assumed_lag: u64,
    /// How much further the node's clock is behind in this attempt: the least time by which an
    /// answer was dated before its barrier was sent. No delay can cause such a date.
    pub(super) further_lag: Option<u64>,
    state: NodeState,
    /// The node's datagrams that the script can have expectations about, in the order of arrival.
    pub(super) seen: Vec<Seen>,
    /// The last answer from each address, if the node can have accepted it.
    pub(super) answers: BTreeMap<SocketAddr, Value>,
    /// The addresses whose last answer may not be what the node knows of them.
    pub(super) uncertain_peers: BTreeSet<SocketAddr>,
    /// The peers that have been answering since their last answer, and so are live if they are members.
    pub(super) answering_peers: BTreeSet<SocketAddr>,
    /// The ids that have answered without a lease.
    pub(super) without_lease: BTreeSet<String>,
    /// The sender of the input that the node is handling.
    pub(super) sender: Option<SocketAddr>,
    /// The player's open questions, and their replies.
    questions: BTreeMap<QuestionId, Option<SentDatagram>>,
    /// The number in the latest result of [`Self::new_id`].
    last_id: u64,
    /// The types and the fields of the messages that the node has got.
    delivered_kinds: BTreeSet<String>,
    /// Until when the node may be loading code for a new kind of message, if the player is patient.
    warm_up_until: Option<u64>,
    /// When a peer last replied to the node.
    last_reply: Option<u64>,
    /// The inputs, which explain a failure.
    pub(super) evidence: Vec<LoggedDatagram>,
}

/// Decodes a datagram of the node. The traffic checker reports an invalid one.
pub(super) fn decode(to: SocketAddr, bytes: Vec<u8>, origin: u64) -> Option<SentDatagram> {
    let opened = sealed::readable(&bytes);
    let (Decoded::Accepted { message, .. }, extensions) = oracle::decode_with_extensions(&opened)
    else {
        return None;
    };

    let at = message["timestamp"].as_u64()?.saturating_sub(origin);
    let (frame, _) = frame::text_of(&opened).ok()?;
    Some(SentDatagram { at, to, bytes, frame, message, extensions })
}

impl<'a> LivePeers<'a> {
    pub(super) fn new(
        link: &'a mut dyn Link,
        setup: &'a AttemptSetup,
        scripted: TimelinePeers,
        clock: Clock,
        options: PlayOptions,
    ) -> Self {
        Self {
            link,
            setup,
            scripted,
            clock,
            state: NodeState::Running,
            seen: Vec::new(),
            answers: BTreeMap::new(),
            uncertain_peers: BTreeSet::new(),
            answering_peers: BTreeSet::new(),
            without_lease: BTreeSet::new(),
            sender: None,
            questions: BTreeMap::new(),
            last_id: 0,
            delivered_kinds: BTreeSet::new(),
            assumed_lag: options.clock_lag,
            further_lag: None,
            warm_up_until: options.is_patient.then_some(0),
            last_reply: None,
            evidence: Vec::new(),
        }
    }

    pub(super) fn wall(&self) -> u64 {
        self.link.wall() - self.assumed_lag
    }

    pub(super) fn now(&self) -> u64 {
        self.wall().saturating_sub(self.clock.origin())
    }

    pub(super) fn clock(&self) -> &Clock {
        &self.clock
    }

    pub(super) fn signal(&mut self, signal: Signal) {
        // Many programs take a second SIGTERM as the order to exit at once.
        if signal == Signal::Terminate {
            if self.state != NodeState::Running {
                return;
            }
            self.state = NodeState::Stopping;
        }
        self.link.signal(signal);
    }

    /// Returns whether the node has left or exited after SIGTERM.
    pub(super) fn is_gone(&self) -> bool {
        match self.state {
            NodeState::Running => false,
            NodeState::Stopping => self.link.has_exited(),
            NodeState::Left => true,
        }
    }

    /// Lets the peers work until a time, or until `is_done`.
    pub(super) fn run_until(&mut self, time: u64, is_done: impl Fn(&Self) -> bool) {
        while !is_done(self)
            && let Some((to, bytes)) =
                self.link.receive(self.clock.origin() + self.assumed_lag + time)
        {
            if let Some(sent) = decode(to, bytes, self.clock.origin()) {
                self.receive(sent);
            }
            if self.now() > time + REPLY_TIMEOUT {
                // The node sends faster than the peers can read.
                break;
            }
        }
    }

    /// Waits for a time of the script, unless the attempt is late and so cannot count anymore.
    pub(super) fn wait_until(&mut self, time: u64) {
        self.run_until(time, |peers| peers.clock.is_late());
        self.clock.plan(time);
        self.measure_delay();
    }

    /// Gives the node time to finish its work on the datagrams that it has read.
    pub(super) fn wait_for_handling(&mut self) {
        self.run_until(self.now() + HANDLING, |_| false);
        self.clock.plan(self.clock.planned() + HANDLING);
        self.wait_for_warm_up();
    }

    /// Tells the clock how far the real time is now behind the planned time.
    pub(super) fn measure_delay(&mut self) {
        if self.link.is_blocked() {
            self.clock.note_delay(u64::MAX);
        }
        // The player may have waited in vain for a reply of a node that was leaving.
        if !self.is_gone() {
            self.clock.note_delay(self.now().saturating_sub(self.clock.planned()));
        }
    }

    /// Lets the last datagram of the script [settle](crate::udp::order), along with the peers' replies
    /// to what it caused.
    pub(super) fn settle(&mut self) -> Result<(), CaseError> {
        let asked_at = self.now();
        let barrier = self.probe(self.setup.barrier, "PING");
        self.wait_for_replies(std::slice::from_ref(&barrier))?;
        if let Some(answer) = self.reply(&barrier) {
            let lag = asked_at.saturating_sub(answer.at);
            self.further_lag = Some(self.further_lag.map_or(lag, |least| least.min(lag)));
        }
        self.questions.clear();

        self.wait_for_handling();
        self.let_replies_settle();
        self.measure_delay();
        Ok(())
    }

    /// Waits until the node has had time for the peers' replies, so that nothing overtakes them.
    pub(super) fn let_replies_settle(&mut self) {
        self.wait_for_warm_up();
        // A node with many members never stops getting replies.
        let limit = self.now() + 2 * HANDLING;
        while let Some(last_reply) = self.last_reply {
            let end = limit.min(last_reply + HANDLING);
            if end <= self.now() {
                break;
            }
            self.run_until(end, |_| false);
        }
    }

    /// Sends the last answer of each peer again. A busy node may drop datagrams of non-members
    /// (chapter 14), and a node that has read an answer rejects its copy (MGP1-LIV-004).
    pub(super) fn repeat_answers(&mut self) -> Result<(), CaseError> {
        for (address, answer) in &self.answers {
            let source = self.scripted.get(*address).and_then(|peer| peer.source);
            self.link.send(source.unwrap_or(*address), &self.setup.datagram(answer));
        }
        self.settle()
    }

    /// Sends an input of the script.
    pub(super) fn deliver(&mut self, from: SocketAddr, bytes: Vec<u8>) {
        self.note_kind(&bytes);
        self.link.send(from, &bytes);
        self.evidence.push(LoggedDatagram {
            at_ms: self.now(),
            direction: Direction::Received,
            peer: Some(from),
            bytes,
        });
    }

    /// Extends a patient peers's warm-up if this is the node's first message of its kind.
    fn note_kind(&mut self, datagram: &[u8]) {
        let decoded = oracle::decode(&sealed::readable(datagram));
        let message = decoded.json();
        let data = &message["data"];
        let known = self.delivered_kinds.len();

        self.delivered_kinds.insert(format!("{} {}", message["type"], data["digests"].is_null()));
        for field in ["heartbeats", "localData"] {
            if data[field].as_object().is_some_and(|items| !items.is_empty()) {
                self.delivered_kinds.insert(field.to_owned());
            }
        }

        let is_patient = self.warm_up_until.is_some();
        if is_patient && self.delivered_kinds.len() > known {
            self.warm_up_until = Some(self.now() + FIRST_HANDLING);
        }
    }

    /// Waits until the warm-up is over, because a concurrent node can answer a barrier while it is
    /// still loading the code for an earlier message.
    fn wait_for_warm_up(&mut self) {
        while let Some(end) = self.warm_up_until
            && end > self.now()
            && !self.link.is_blocked()
        {
            self.clock.plan(self.clock.planned() + end.saturating_sub(self.now()));
            self.run_until(end, |_| false);
        }
    }

    /// Notes an answer that the node has been sent.
    pub(super) fn note_answer(&mut self, address: SocketAddr, answer: &Value) {
        if Extensions::of_datagram(answer.to_string().as_bytes()).lease == 0 {
            self.without_lease.extend(answer["senderId"].as_str().map(str::to_owned));
        }
        self.answers.insert(address, answer.clone());
    }

    /// Handles a datagram of the node.
    pub(super) fn receive(&mut self, sent: SentDatagram) {
        self.clock.note_delay(self.now().abs_diff(sent.at));
        let is_leave = self.state != NodeState::Running && sent.kind().is_leave();
        if is_leave {
            self.state = NodeState::Left;
        }

        let data = &sent.message["data"];
        let is_reply = sent.kind().is_reply();
        let id = data["pingId"].as_str().or(data["prefix"].as_str()).unwrap_or_default();
        let question = QuestionId { source: sent.to, id: id.to_owned() };
        if is_reply && let Some(reply) = self.questions.get_mut(&question) {
            *reply = Some(sent);
            return;
        }

        // The node probes the sender of a question unless it is a live member. The script must
        // neither see nor answer that probe.
        let is_asking = self.questions.keys().any(|question| question.source == sent.to);
        let is_observer = Some(sent.to) == self.setup.observer;
        let is_late_reply = is_reply && id.starts_with(QUESTION_PREFIX);
        let is_caused_by_question = is_asking && !is_observer && sent.kind().is_ping();
        if is_late_reply || is_caused_by_question || sent.to == self.setup.barrier {
            return;
        }

        self.let_peer_reply(&sent);

        // Timers send probes to peers, and they can fire just as a step begins.
        let is_first_probe = sent.kind().is_ping()
            && self.sender == Some(sent.to)
            && self.scripted.get(sent.to).is_none();
        let is_broadcast = sent.kind().is_broadcast();
        let is_reaction =
            is_leave || (self.sender.is_some() && (is_reply || is_first_probe || is_broadcast));
        if !is_observer {
            self.seen.push(Seen { datagram: sent, is_reaction });
        }
    }

    /// Sends the reply of the peer that a datagram is for, if that peer has one.
    fn let_peer_reply(&mut self, sent: &SentDatagram) {
        // The node measures clock skew with the reply's timestamp, which must not include delays.
        let Some((from, reply)) = self.scripted.receive(sent, self.clock.origin() + sent.at) else {
            return;
        };
        let datagram = self.setup.datagram(&reply);
        self.link.send(from, &datagram);
        self.note_kind(&datagram);
        self.last_reply = Some(self.now());

        if sent.is_probe() {
            self.note_answer(sent.to, &reply);
            self.uncertain_peers.remove(&sent.to);
            self.answering_peers.insert(sent.to);
        }
    }

    /// Opens a question that is a PING or a GOSSIP.
    pub(super) fn probe(&mut self, source: SocketAddr, kind: &'static str) -> SentQuestion {
        let id = self.new_id();
        self.ask(source, kind, id.clone(), json!({"pingId": id}))
    }

    /// Opens a question that is a SYNC request for all entries below a prefix.
    pub(super) fn request(&mut self, source: SocketAddr, prefix: String) -> SentQuestion {
        self.ask(source, "SYNC", prefix.clone(), json!({"prefix": prefix, "digests": {}}))
    }

    /// Returns a new `pingId`, which also serves as a SYNC prefix that matches no entry.
    pub(super) fn new_id(&mut self) -> String {
        self.last_id += 1;
        format!("{QUESTION_PREFIX}{:x}", self.last_id)
    }

    /// Sends a question. It repeats the envelope of its source's last answer, so the node treats
    /// the source as verified if it is a member, but sees no new sign of life.
    fn ask(&mut self, source: SocketAddr, kind: &str, id: String, data: Value) -> SentQuestion {
        let message = match self.answers.get(&source) {
            Some(answer) => with(with(answer.clone(), "type", json!(kind)), "data", data),
            None => self.setup.own_message(source, kind, self.wall(), data),
        };
        let question = QuestionId { source, id };
        let datagram = self.setup.datagram(&message);

        self.note_kind(&datagram);
        self.link.send(source, &datagram);
        self.questions.insert(question.clone(), None);
        SentQuestion { question, datagram, is_probe: kind != "SYNC" }
    }

    /// Waits for the replies to questions that must get one.
    ///
    /// # Errors
    /// The node has ignored a probe, although nothing had been late until then.
    pub(super) fn wait_for_replies(&mut self, asked: &[SentQuestion]) -> Result<(), CaseError> {
        let asked_at = self.now();
        let mut is_on_time = !self.clock.is_late();
        let is_open = |peers: &Self, question: &SentQuestion| peers.reply(question).is_none();

        loop {
            let next = self.now() + REPEAT_AFTER;
            self.run_until(next, |peers| !asked.iter().any(|question| is_open(peers, question)));
            if self.link.is_blocked() {
                return Err(CaseError::disturbed("the time to finish"));
            }
            is_on_time &= self.now() <= next + MAX_LATENESS;

            let open = Vec::from_iter(asked.iter().filter(|question| is_open(self, question)));
            if open.is_empty() || self.is_gone() || self.now() >= asked_at + REPLY_TIMEOUT {
                let must_answer = is_on_time && self.state == NodeState::Running;
                return match open.iter().find(|question| question.is_probe) {
                    Some(probe) if must_answer => Err(probe.ignored(asked_at).into()),
                    _ => Ok(()),
                };
            }

            for SentQuestion { question, datagram, .. } in open {
                self.link.send(question.source, datagram);
            }
        }
    }

    pub(super) fn reply(&self, asked: &SentQuestion) -> Option<&SentDatagram> {
        self.questions.get(&asked.question)?.as_ref()
    }

    /// Closes all questions, so that the script sees the PINGs to their sources again.
    pub(super) fn close_questions(&mut self) {
        self.questions.clear();
    }
}

/// A question, with its datagram in case it has to be repeated.
#[derive(Clone)]
pub(super) struct SentQuestion {
    question: QuestionId,
    datagram: Vec<u8>,
    is_probe: bool,
}

impl SentQuestion {
    /// Describes a probe that the node has never answered.
    fn ignored(&self, at_ms: u64) -> Violation {
        let probe = LoggedDatagram {
            at_ms,
            direction: Direction::Received,
            peer: Some(self.question.source),
            bytes: self.datagram.clone(),
        };

        let actual = format!("none, although the probe was repeated for {REPLY_TIMEOUT} ms");
        let violation = Violation::new("MGP1-LIV-001", "an answer to each probe", actual);
        Violation { evidence: vec![probe], ..violation }
    }
}

impl AttemptSetup {
    /// Returns the datagram of a message. With keys, it is sealed at the time in the message.
    pub(super) fn datagram(&self, message: &Value) -> Vec<u8> {
        let text = message.to_string().into_bytes();
        match &self.key {
            Some(key) => key.seal(&text, message["timestamp"].as_u64().unwrap_or_default()),
            None => text,
        }
    }

    /// Returns a message of the barrier's or the observer's socket.
    pub(super) fn own_message(
        &self,
        source: SocketAddr,
        kind: &str,
        wall: u64,
        data: Value,
    ) -> Value {
        let address = if source == self.barrier { barrier_address(source) } else { source };
        let message = envelope(kind, "suite", address, 1, wall, data);
        if self.cluster.is_empty() {
            message
        } else {
            with(message, "cluster", json!(self.cluster))
        }
    }
}
