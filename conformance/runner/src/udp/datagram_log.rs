//! What one case saw: the datagrams of all its peers in order, and the requirements that they
//! violate.
//!
//! Directions are those of the node: a datagram is *sent* by a node, and *received* from a peer.
//! The *focus* is the last few datagrams that the case itself has sent or waited for. They become
//! the evidence of a violation whose assertion names none.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::blockers::{Blockers, Scope};
use super::checker::RATE_TOLERANCE_PERCENT;
use super::reporters::Reporters;
use crate::accepted_input::{blame_acceptance, has_invalid_part};
use crate::checks::{self, CheckedRequirements};
use crate::journal::Journal;
use crate::journal::seal::name_broken_seal;
use crate::lock;
use crate::oracle::{self, Decoded, Key, TrafficChecker, sealed};
use crate::spec::message::wall_ms;
use crate::spec::requirements::reason_not_to_judge;
use crate::verdict::{Basis, Direction, LoggedDatagram, Violation, push};

/// How old a datagram may be when a peer reads it, in milliseconds. A busy machine delays them.
const MAX_DATAGRAM_AGE: u64 = 10_000;

/// How many datagrams are the evidence of a violation whose assertion names none.
const IN_FOCUS: usize = 4;

/// How many earlier probes show that a probe is too early. Half an interval has room for two.
const EARLIER_PROBES: usize = 2;

/// How many of the latest datagrams are searched for the probes that explain a violation.
const SEARCHED_FOR_PROBES: usize = 50;

/// Checks everything that the nodes of a run send, by node address. Cases that share a node share
/// its history.
#[derive(Default)]
pub struct TrafficCheckers {
    /// Each checker has its own lock, so that a flood at one node delays no peer of another.
    nodes: Mutex<BTreeMap<SocketAddr, Arc<Mutex<TrafficChecker>>>>,
    /// The addresses that have had several processes. A peer can read a datagram of one process
    /// after the next process has started.
    reused: Mutex<BTreeSet<SocketAddr>>,
    /// The datagrams with invalid entries or fields that the nodes have received, in any case.
    invalid_inputs: Mutex<Vec<LoggedDatagram>>,
    /// The golden vector that each of these datagrams stands for, if there is one.
    vectors: Mutex<BTreeMap<Vec<u8>, String>>,
    pub(crate) reporters: Arc<Reporters>,
    /// The profiles that the nodes claim. Other requirements do not judge them.
    profiles: Option<Vec<String>>,
}

impl TrafficCheckers {
    /// Creates checkers for further nodes of the same run. They do not repeat a reported violation.
    #[must_use]
    pub fn for_other_nodes(&self) -> Self {
        let profiles = self.profiles.clone();
        Self { reporters: Arc::clone(&self.reporters), profiles, ..Self::default() }
    }

    /// Checks nodes that claim only these profiles.
    pub fn of_profiles(profiles: &[String]) -> Self {
        Self { profiles: Some(profiles.to_vec()), ..Self::default() }
    }

    /// Checks a node from its start.
    pub fn add(&self, node: SocketAddr, mut checker: TrafficChecker) {
        let mut nodes = lock(&self.nodes);
        if nodes.contains_key(&node) {
            lock(&self.reused).insert(node);
            checker = checker.with_history(None);
        }
        nodes.insert(node, Arc::new(Mutex::new(checker)));
    }

    pub(super) fn of(&self, node: SocketAddr) -> Option<Arc<Mutex<TrafficChecker>>> {
        lock(&self.nodes).get(&node).cloned()
    }
}

/// A shared log. Clones write into the same one.
#[derive(Clone)]
pub struct DatagramLog {
    started: Instant,
    /// The steps of the case, on the clock of its datagrams.
    journal: Journal,
    checkers: Arc<TrafficCheckers>,
    blockers: Arc<Blockers>,
    state: Arc<Mutex<LogState>>,
    /// Whether the datagrams of this clone never come into focus.
    is_background: bool,
}

/// What the clones of a log share.
#[derive(Default)]
struct LogState {
    datagrams: Vec<LoggedDatagram>,
    focus: VecDeque<LoggedDatagram>,
    violations: Vec<Violation>,
    /// The requirements that the traffic checker has checked on the threads of the peers.
    checked: CheckedRequirements,
    /// Why the first datagram that a peer could not send was not sent.
    send_error: Option<String>,
    /// Why one of the case's inputs is held back.
    blocker: Option<String>,
    /// When a peer last read a datagram of each node.
    last_heard: BTreeMap<SocketAddr, Instant>,
    /// The longest delay of the case's own threads.
    longest_delay: Duration,
}

impl DatagramLog {
    /// An empty log of a case.
    pub fn new(checkers: Arc<TrafficCheckers>) -> Self {
        let started = Instant::now();
        Self {
            started,
            journal: Journal::in_real_time(started),
            checkers,
            blockers: Arc::default(),
            state: Arc::default(),
            is_background: false,
        }
    }

    pub(super) fn with_blockers(self, blockers: Arc<Blockers>) -> Self {
        Self { blockers, ..self }
    }

    /// Returns a log that checks nothing and keeps its own datagrams, but shares this journal.
    pub(super) fn unchecked(&self) -> Self {
        Self { journal: self.journal.clone(), ..Self::new(Arc::default()) }
    }

    pub(super) fn journal(&self) -> &Journal {
        &self.journal
    }

    /// Returns the journal, unless this is the log of a peer in the background.
    pub(super) fn journal_of_peer(&self) -> Option<&Journal> {
        (!self.is_background).then_some(&self.journal)
    }

    /// Returns why the attempt should end now. Every wait checks this.
    pub(super) fn blocker(&self) -> Option<String> {
        self.blockers.of(Scope::All).cloned().or_else(|| lock(&self.state).blocker.clone())
    }

    /// Returns the log for a peer whose datagrams explain no violation.
    #[must_use]
    pub fn in_background(&self) -> Self {
        Self { is_background: true, ..self.clone() }
    }

    /// Notes a datagram that the case itself has sent or waited for, unlike routine probes and their
    /// answers.
    pub fn focus_on(&self, datagram: LoggedDatagram) {
        let focus = &mut lock(&self.state).focus;
        if !self.is_background && !focus.contains(&datagram) {
            focus.push_back(datagram);
            focus.drain(..focus.len().saturating_sub(IN_FOCUS));
        }
    }

    /// Returns the milliseconds since the case began.
    pub(super) fn elapsed_ms(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Returns the last datagrams that the case itself has sent or waited for, oldest first.
    pub fn in_focus(&self) -> Vec<LoggedDatagram> {
        lock(&self.state).focus.iter().cloned().collect()
    }

    /// The first key of a node, if it has keys.
    pub fn key(&self, node: SocketAddr) -> Option<Key> {
        lock(&*self.checkers.of(node)?).key()
    }

    /// Returns what a node has done of its own accord so far.
    pub(super) fn own_activity(&self, node: SocketAddr) -> oracle::OwnActivity {
        self.checkers.of(node).map_or_default(|checker| lock(&checker).own_activity())
    }

    /// From now on, the node can seal with any of the suite's own keys.
    pub fn allow_all_keys(&self, node: SocketAddr) {
        if let Some(checker) = self.checkers.of(node) {
            lock(&checker).allow_keys(sealed::own_keys());
        }
    }

    /// Logs and checks a datagram that a node sent to a peer.
    pub fn sent(
        &self,
        node: SocketAddr,
        peer: SocketAddr,
        bytes: &[u8],
        decoded: &Decoded,
    ) -> LoggedDatagram {
        let logged = self.append(Direction::Sent, peer, bytes);
        lock(&self.state).last_heard.insert(node, Instant::now());

        let timestamp = decoded.message().and_then(|message| message["timestamp"].as_u64());
        let now = wall_ms();
        let Some(checker) = self.checkers.of(node) else { return logged };

        // Check the datagram by itself, and then against the node's history.
        let checker = &mut *lock(&checker);
        let valid_times = now.saturating_sub(MAX_DATAGRAM_AGE)..=now + 1;
        let result = checker.sent(peer, bytes, timestamp.unwrap_or(now), Some(valid_times));
        let (result, checked) = checks::record(|| checks::of_traffic(checker, result));
        lock(&self.state).checked.merge(&checked);
        let in_history = checker.check_history(peer, bytes, now);

        if let Err(mut violation) = result {
            // The datagram may be a valid one of an earlier process at the same address.
            if lock(&self.checkers.reused).contains(&node)
                && violation_of_any_sender(bytes).is_none()
            {
                violation.doubt();
            }

            let mut evidence = vec![logged.clone()];
            evidence.extend(self.probes_of(peer, decoded));
            if violation.basis == Basis::Rate && violation.requirement != "MGP1-DIS-004" {
                violation.expected += &format!(
                    " (half a `gossipInterval`, minus a tolerance of {RATE_TOLERANCE_PERCENT} %)"
                );
                let mut probes = self.probes_before(&logged);
                probes
                    .retain(|it| it.peer == Some(peer) || violation.requirement == "MGP1-DIS-006");
                evidence.extend(probes);
            }
            let violation = Violation { evidence, deciding: Some(logged.clone()), ..violation };
            let violation = blame_acceptance(violation, &lock(&self.checkers.invalid_inputs));
            self.add_violation(violation);
        }

        if let Err(mut violation) = in_history {
            // The history has wall-clock times, but the log counts from the start of the case.
            for datagram in &mut violation.evidence {
                datagram.at_ms = (datagram.at_ms + logged.at_ms).saturating_sub(now);
            }
            violation.deciding = Some(logged.clone());
            self.add_violation(violation);
        }
        logged
    }

    /// Returns the last probes with the `pingId` of a PONG. Those from its recipient come first.
    fn probes_of(&self, recipient: SocketAddr, answer: &Decoded) -> Vec<LoggedDatagram> {
        let Some(answer) = answer.message().filter(|message| message.kind.is_pong()) else {
            return Vec::new();
        };
        let has_same_id = |logged: &LoggedDatagram| {
            let probe = oracle::decode(&sealed::readable(&logged.bytes));
            probe.message().is_some_and(|probe| probe["data"]["pingId"] == answer["data"]["pingId"])
        };

        let mut probes = self.datagrams();
        probes.retain(|logged| logged.direction == Direction::Received);
        // A node that answers every probe wrongly must not keep the peers' threads busy.
        let latest = probes.into_iter().rev().take(SEARCHED_FOR_PROBES);
        let mut probes: Vec<_> = latest.filter(has_same_id).collect();
        probes.sort_by_key(|probe| probe.peer != Some(recipient));
        probes.truncate(IN_FOCUS);
        probes
    }

    /// Returns the last other probes to the host of a probe, those to its own address first.
    fn probes_before(&self, probe: &LoggedDatagram) -> Vec<LoggedDatagram> {
        let host = |logged: &LoggedDatagram| logged.peer.map(|peer| peer.ip());
        let is_probe = |logged: &LoggedDatagram| {
            oracle::decode(&sealed::readable(&logged.bytes)).kind().is_probe()
        };

        let mut sent = self.datagrams();
        sent.retain(|it| it.direction == Direction::Sent && host(it) == host(probe) && it != probe);
        let latest = sent.into_iter().rev().take(SEARCHED_FOR_PROBES);
        let mut probes = Vec::from_iter(latest.filter(is_probe));
        probes.sort_by_key(|other| other.peer != probe.peer);
        probes.truncate(EARLIER_PROBES);
        probes
    }

    /// Returns the requirements that the traffic checker has checked.
    pub fn checked(&self) -> CheckedRequirements {
        lock(&self.state).checked.clone()
    }

    /// Adds a broken requirement that a peer found.
    pub fn add_violation(&self, violation: Violation) {
        lock(&self.state).violations.push(violation);
    }

    /// Returns whether a peer has read a datagram of this node since that time.
    pub(super) fn has_heard(&self, node: SocketAddr, since: Instant) -> bool {
        lock(&self.state).last_heard.get(&node).is_some_and(|heard| *heard >= since)
    }

    /// Notes that a thread of the case was this late, through no fault of a node.
    pub(super) fn note_delay(&self, delay: Duration) {
        let mut state = lock(&self.state);
        state.longest_delay = state.longest_delay.max(delay);
    }

    pub(super) fn longest_delay(&self) -> Duration {
        lock(&self.state).longest_delay
    }

    /// Notes that a peer could not send a datagram.
    pub fn add_send_error(&self, error: String) {
        lock(&self.state).send_error.get_or_insert(error);
    }

    /// Why a peer could not send a datagram, if that has happened.
    pub fn send_error(&self) -> Option<String> {
        lock(&self.state).send_error.clone()
    }

    /// Whether the nodes claim this profile. Nodes whose profiles are unknown claim all of them.
    pub fn claims(&self, profile: &str) -> bool {
        let Some(claimed) = &self.checkers.profiles else { return true };
        claimed.iter().any(|name| name == profile)
    }

    /// Whether a violation is about a requirement that applies to the nodes.
    pub(super) fn judges(&self, violation: &Violation) -> bool {
        let Some(claimed) = &self.checkers.profiles else { return true };
        reason_not_to_judge(&violation.requirement, claimed).is_none()
    }

    /// Logs a datagram that a peer is about to send to a node.
    pub fn received(&self, node: SocketAddr, peer: SocketAddr, bytes: &[u8]) -> LoggedDatagram {
        let logged = self.append(Direction::Received, peer, bytes);
        if let Some(checker) = self.checkers.of(node) {
            lock(&checker).received(peer, bytes, wall_ms());
        }
        logged
    }

    /// Notes a datagram that a case is about to send, in case it is held back or partly invalid.
    pub fn note_input(&self, datagram: &LoggedDatagram) {
        if let Some(reason) = self.blockers.of_input(&datagram.bytes) {
            lock(&self.state).blocker = Some(reason.clone());
        }
        if has_invalid_part(&datagram.bytes) {
            push(&mut lock(&self.checkers.invalid_inputs), datagram.clone());
        }
    }

    /// Names the vector in a datagram of the case. The node can repeat an invalid part of that
    /// datagram to any peer, even in another case.
    pub(crate) fn note_vector(&self, datagram: &LoggedDatagram, description: String) {
        if has_invalid_part(&datagram.bytes) {
            lock(&self.checkers.vectors).insert(datagram.bytes.clone(), description);
        }
    }

    fn append(&self, direction: Direction, peer: SocketAddr, bytes: &[u8]) -> LoggedDatagram {
        let at_ms = self.elapsed_ms();
        let logged = LoggedDatagram { at_ms, direction, peer: Some(peer), bytes: bytes.to_vec() };
        push(&mut lock(&self.state).datagrams, logged.clone());
        logged
    }

    /// All datagrams that are kept, oldest first.
    pub fn datagrams(&self) -> Vec<LoggedDatagram> {
        lock(&self.state).datagrams.clone()
    }

    /// Takes over the proven violations of another log.
    pub(super) fn adopt_proofs(&self, other: &Self) {
        let violations = lock(&other.state).violations.clone();
        lock(&self.state).violations.extend(violations.into_iter().filter(Violation::is_certain));
    }

    /// Returns the violations of requirements that apply to the nodes, oldest first.
    pub(super) fn violations(&self) -> Vec<Violation> {
        let mut violations = lock(&self.state).violations.clone();
        violations.retain(|violation| self.judges(violation));

        let vectors = lock(&self.checkers.vectors);
        for violation in &mut violations {
            let first_datagram = violation.evidence.first();
            if let Some(vector) = first_datagram.and_then(|datagram| vectors.get(&datagram.bytes)) {
                violation.expected += &format!(" ({vector})");
            }
        }
        violations
    }

    /// Returns the violation in the datagrams that this case should report, if there is one.
    pub fn violation(&self, case: &str) -> Option<Violation> {
        self.checkers.reporters.assign(case, &self.violations())
    }
}

/// Returns what is wrong with a datagram, whichever node has sent it.
pub(super) fn violation_of_any_sender(datagram: &[u8]) -> Option<Violation> {
    let result =
        oracle::check_datagram(&sealed::readable(datagram), &oracle::Sender::default(), None);
    result.err().map(|violation| name_broken_seal(datagram, violation))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::oracle::Sender;
    use crate::spec::message::envelope;

    fn violation(request: (&str, Value), replies: &[(&str, Value)]) -> Violation {
        conversation(request, replies).violation("case").unwrap()
    }

    /// Logs a request of a peer and the node's replies.
    fn conversation(request: (&str, Value), replies: &[(&str, Value)]) -> DatagramLog {
        let [node, peer] = [1, 2].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        let datagram = |sender, (kind, data): (&str, Value)| {
            envelope(kind, "n", sender, 1, wall_ms(), data).to_string().into_bytes()
        };

        let checkers = TrafficCheckers::default();
        checkers.add(node, TrafficChecker::new(Sender::default(), [], 100));
        let log = DatagramLog::new(Arc::new(checkers));

        let request = log.received(node, peer, &datagram(peer, request));
        log.note_input(&request);
        for reply in replies.iter().map(|reply| datagram(node, reply.clone())) {
            log.sent(node, peer, &reply, &oracle::decode(&reply));
        }
        log.note_vector(&request, "vector x".to_owned());
        log
    }

    #[test]
    fn an_invalid_datagram_explains_only_the_absence_of_the_reply_that_it_stands_for() {
        let invalid = |prefix| ("SYNC", json!({"prefix": prefix, "localData": []}));
        let explains = |replies: &[_]| {
            let log = conversation(("SYNC", json!({"prefix": "a", "digests": {}})), replies);
            crate::udp::reporters::invalid_reply_to(&log.datagrams()[0], &log).is_some()
        };

        let valid = ("SYNC", json!({"prefix": "a"}));
        assert!(explains(&[invalid("a")]), "an invalid reply to this request");
        assert!(!explains(&[invalid("b")]), "an invalid reply to another request");
        assert!(!explains(&[invalid("a"), valid]), "a valid reply has arrived too");
    }

    #[test]
    fn a_wrong_answer_is_shown_with_its_probe() {
        let pong = ("PONG", json!({"pingId": "q"}));
        let evidence = violation(("PING", json!({"pingId": "q"})), &[pong.clone(), pong]).evidence;
        let directions = Vec::from_iter(evidence.iter().map(|datagram| datagram.direction));
        assert_eq!(directions, [Direction::Sent, Direction::Received]);
    }

    #[test]
    fn a_reply_to_an_invalid_vector_names_the_vector() {
        let request = ("SYNC", json!({"prefix": "A", "digests": {}}));
        let violation = violation(request, &[("SYNC", json!({"prefix": "A"}))]);
        assert_eq!(violation.requirement, "MGP1-MSG-001");
        assert!(violation.expected.ends_with("(vector x)"), "{}", violation.expected);
    }

    #[test]
    fn a_doubtful_violation_hides_no_proof_in_its_own_case_or_in_another() {
        let log = DatagramLog::new(Arc::default());
        log.add_violation(Violation::new("MGP1-ENV-001", "x", "late"));
        assert_eq!(log.violation("first").unwrap().actual, "late");

        log.add_violation(Violation::proven("MGP1-ENV-001", "x", "invalid"));
        assert_eq!(log.violation("second").unwrap().actual, "invalid");

        assert_eq!(log.violation("third"), None);
    }

    #[test]
    fn a_breach_of_a_profile_that_is_not_claimed_hides_no_other() {
        let log = DatagramLog::new(Arc::new(TrafficCheckers::of_profiles(&["core".to_owned()])));
        log.add_violation(Violation::new("MGP1-SYN-001", "x", "y"));
        log.add_violation(Violation::new("MGP1-JSN-009", "x", "y"));

        let reported = log.violation("case").map(|violation| violation.requirement.as_str());
        assert_eq!(reported, Some("MGP1-JSN-009"));
    }
}
