//! Reads a node's members and entries as a peer, without changing them.
//!
//! A peer sees only a part of the state. A reading therefore yields every state that the node can be
//! in, and an expectation fails only if it matches none of them.
//!
//! A reading asks its questions from one or more *sources*, which are addresses of peers. The
//! *witness* is a source that should be a verified member, and so can request the node's entries.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde_json::{Value, json};

use super::peers::{LivePeers, SentQuestion};
use crate::accepted_input::has_invalid_part;
use crate::checks::Evidence;
use crate::oracle::pattern::{self, short};
use crate::oracle::store::path;
use crate::oracle::{self, Decoded, frame, sealed};
use crate::spec::fixtures::Expect;
use crate::verdict::{CaseError, LoggedDatagram};
use crate::virtual_time::SentDatagram;

/// With more addresses than this, an answer may have no room for all heartbeats.
const MAX_COMPLETE: usize = 20;
/// How many digits of a key's path a request has. No other key shares so long a prefix.
const KEY_PREFIX_LENGTH: usize = 16;

/// The part of the node's state that one expectation is about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Subject {
    Member(SocketAddr),
    MemberCount,
    EntryCount,
    StoredEntry(String),
    /// The entry that the node's readers see.
    VisibleEntry(String),
}

/// Returns the expectations of a step about the node's state, each with its pattern.
pub(super) fn expectations(expect: &Expect) -> Vec<(Subject, Value)> {
    let mut all = Vec::new();
    for (address, wanted) in &expect.members {
        let Ok(address) = address.parse() else { continue };
        // A peer sees the state of a member, but none of its other fields.
        let visible = match wanted.get("state") {
            Some(state) => json!({"state": state}),
            None if wanted.is_null() => Value::Null,
            None => json!({}),
        };
        all.push((Subject::Member(address), visible));
    }

    for (table, wanted) in &expect.counts {
        let subject = if table == "members" { Subject::MemberCount } else { Subject::EntryCount };
        all.push((subject, wanted.clone()));
    }
    for (key, wanted) in &expect.entries {
        all.push((Subject::StoredEntry(key.clone()), wanted.clone()));
    }
    for (key, wanted) in &expect.reads {
        all.push((Subject::VisibleEntry(key.clone()), wanted.clone()));
    }
    all
}

/// What a reading says about an expectation.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Observation {
    Holds,
    /// The member is as expected, unless it is in another state that no peer can tell from that.
    HoldsAsFarAsVisible,
    /// The node may or may not be in the expected state.
    Open,
    /// No peer could ask.
    Invisible,
    Contradicts {
        expected: String,
        actual: String,
        evidence: Vec<LoggedDatagram>,
        /// What the node holds, if the reading leaves no doubt.
        found: Option<Value>,
    },
}

impl Observation {
    /// Returns whether no further reading could confirm the expectation any better.
    pub(super) fn is_settled(&self) -> bool {
        matches!(self, Self::Holds | Self::HoldsAsFarAsVisible)
    }

    pub(super) fn contradicts(&self) -> bool {
        matches!(self, Self::Contradicts { .. })
    }
}

/// What a reading may do to the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Intrusion {
    /// It asks only in the name of members that should be live.
    None,
    /// It may cause a probe, because MGP1-DIS-005 allows the next probe before the script needs one.
    Probe,
    /// It may add a member, because the script has nothing left that this could disturb.
    Join,
}

/// The replies to one round of questions.
struct Reading {
    sources: BTreeMap<SocketAddr, SourceReply>,
    /// The responses by prefix.
    responses: BTreeMap<String, SentDatagram>,
    /// Whether a verified member's answer has the heartbeats of all ALIVE members.
    is_complete: bool,
}

/// How the node has treated one source.
struct SourceReply {
    /// The answer to the source's GOSSIP.
    answer: SentDatagram,
    /// Whether the source's SYNC request got a response, which shows that it is a verified member.
    is_verified: bool,
}

/// The values that a subject can have, and the datagrams that show it.
struct Possibilities {
    /// Null stands for no member or no entry.
    values: Vec<Value>,
    evidence: Vec<LoggedDatagram>,
}

/// Reads all subjects at once, and returns an observation for each expectation.
pub(super) fn read(
    peers: &mut LivePeers<'_>,
    expectations: &[(Subject, Value)],
    intrusion: Intrusion,
) -> Result<Vec<Observation>, CaseError> {
    let witness = witness(peers, intrusion)?;
    let mut sources = Vec::from_iter(witness);
    for (subject, wanted) in expectations {
        if let Subject::Member(address) = subject
            && !sources.contains(address)
            && can_ask_as(peers, *address, wanted, intrusion)
        {
            sources.push(*address);
        }
    }

    let prefixes = expectations.iter().flat_map(|(subject, _)| prefixes(subject));
    let requests = witness.map(|witness| (witness, prefixes.collect()));
    let reading = ask(peers, &sources, requests)?;
    peers.measure_delay();

    let observations =
        expectations.iter().map(|(subject, wanted)| reading.observe(peers, subject, wanted));
    Ok(observations.collect())
}

fn is_live(member: &Value) -> bool {
    member["state"] == "ALIVE" || member["state"] == "SUSPECT"
}

/// Returns a member in whose name the player can read the whole state.
fn witness(
    peers: &mut LivePeers<'_>,
    intrusion: Intrusion,
) -> Result<Option<SocketAddr>, CaseError> {
    let find = |peers: &LivePeers<'_>| {
        peers.answering_peers.difference(&peers.uncertain_peers).next().copied()
    };

    if find(peers).is_none()
        && intrusion == Intrusion::Join
        && let Some(observer) = peers.setup.observer
    {
        let greeting = peers.probe(observer, "PING");
        peers.wait_for_replies(&[greeting])?;
        peers.settle()?;
    }
    Ok(find(peers))
}

fn may_be_legacy(peers: &LivePeers<'_>, address: SocketAddr) -> bool {
    peers.setup.has_legacy_members && !peers.answers.contains_key(&address)
}

/// Returns whether a question in the name of this member would leave the timeline undisturbed.
fn can_ask_as(
    peers: &LivePeers<'_>,
    address: SocketAddr,
    wanted: &Value,
    intrusion: Intrusion,
) -> bool {
    if address == peers.setup.node
        || peers.uncertain_peers.contains(&address)
        || may_be_legacy(peers, address)
    {
        return false;
    }
    if peers.scripted.get(address).is_some_and(|peer| peer.answers) {
        // The hidden probe would take the place of one that makes this peer a member.
        return peers.answering_peers.contains(&address);
    }
    is_live(wanted) || intrusion >= Intrusion::Probe
}

/// Returns the prefixes of the SYNC requests that show a subject.
fn prefixes(subject: &Subject) -> Vec<String> {
    match subject {
        Subject::Member(_) | Subject::MemberCount => Vec::new(),
        // A request for the empty prefix could start an exchange (MGP1-REC-001).
        Subject::EntryCount => (0..16).map(|digit| format!("{digit:x}")).collect(),
        Subject::StoredEntry(key) | Subject::VisibleEntry(key) => {
            vec![path(key)[..KEY_PREFIX_LENGTH].to_owned()]
        }
    }
}

/// Sends a GOSSIP and a SYNC request from each source, and the requests of the witness.
fn ask(
    peers: &mut LivePeers<'_>,
    sources: &[SocketAddr],
    requests: Option<(SocketAddr, Vec<String>)>,
) -> Result<Reading, CaseError> {
    let mut probes = Vec::new();
    let mut membership_tests = Vec::new();
    for source in sources {
        // Only a verified member gets a response (MGP1-SYN-002).
        let prefix = peers.new_id();
        membership_tests.push(peers.request(*source, prefix));
        probes.push(peers.probe(*source, "GOSSIP"));
    }

    let mut asked: BTreeMap<String, SentQuestion> = BTreeMap::new();
    if let Some((witness, prefixes)) = requests {
        for prefix in prefixes {
            asked.entry(prefix.clone()).or_insert_with(|| peers.request(witness, prefix));
        }
    }

    peers.wait_for_replies(&probes)?;
    wait_for_membership_tests(peers, &probes, &membership_tests)?;
    // The witness is the first source.
    if membership_tests.first().is_some_and(|witness| peers.reply(witness).is_some()) {
        peers.wait_for_replies(&Vec::from_iter(asked.values().cloned()))?;
    }

    let mut reading = Reading {
        sources: BTreeMap::new(),
        responses: BTreeMap::new(),
        is_complete: peers.setup.addresses < MAX_COMPLETE,
    };
    for ((source, probe), test) in sources.iter().zip(&probes).zip(&membership_tests) {
        if let Some(answer) = peers.reply(probe) {
            let is_verified = peers.reply(test).is_some();
            reading.sources.insert(*source, SourceReply { answer: answer.clone(), is_verified });
        }
    }
    for (prefix, request) in asked {
        if let Some(response) = peers.reply(&request) {
            reading.responses.insert(prefix, response.clone());
        }
    }

    peers.close_questions();
    Ok(reading)
}

/// Waits for the response to each source whose answer had heartbeats. The other sources probably
/// get none, so the node only has the usual handling time for them.
fn wait_for_membership_tests(
    peers: &mut LivePeers<'_>,
    probes: &[SentQuestion],
    tests: &[SentQuestion],
) -> Result<(), CaseError> {
    let mut due = Vec::new();
    for (probe, test) in probes.iter().zip(tests) {
        let answer = peers.reply(probe);
        if answer.is_some_and(|answer| answer.message["data"]["heartbeats"].is_object()) {
            due.push(test.clone());
        }
    }

    peers.wait_for_replies(&due)?;
    if due.len() < tests.len() {
        peers.wait_for_handling();
    }
    Ok(())
}

impl Reading {
    /// Compares the values that a subject can have with the wanted pattern.
    fn observe(&self, peers: &LivePeers<'_>, subject: &Subject, wanted: &Value) -> Observation {
        let Some(Possibilities { values: possible, evidence }) =
            self.possible_values(peers, subject)
        else {
            return Observation::Invisible;
        };
        // A node that leaves during a reading seems to ignore some of its members.
        if peers.is_gone() {
            return Observation::Invisible;
        }

        let is_match = |value: &Value| {
            let present = (!value.is_null()).then_some(value);
            pattern::matches(wanted, present, "").is_ok()
        };
        if !possible.iter().any(is_match) {
            let expected = match wanted["state"].as_str() {
                Some(state) => format!("{} to be {state}", subject.name()),
                None => format!("{} to be {}", subject.name(), pattern::describe(wanted)),
            };
            let actual = invalid_item(subject, &evidence)
                .or_else(|| hidden_registration(subject, &possible, &evidence))
                .unwrap_or_else(|| describe(subject, &possible));
            let found = (possible.len() == 1).then(|| json!(possible[0]));
            return Observation::Contradicts { expected, actual, evidence, found };
        }
        if possible.iter().all(is_match) {
            return Observation::Holds;
        }

        // Nothing shows whether a member that gets no GOSSIP is still listed.
        let is_member = matches!(subject, Subject::Member(_));
        let is_settled =
            is_member && possible.iter().all(|value| is_match(value) || !is_live(value));
        if is_settled { Observation::HoldsAsFarAsVisible } else { Observation::Open }
    }

    /// Returns the values that a subject can have, or `None` if the reading does not show it.
    fn possible_values(&self, peers: &LivePeers<'_>, subject: &Subject) -> Option<Possibilities> {
        match subject {
            Subject::Member(address) if may_be_legacy(peers, *address) => None,
            Subject::Member(address) => self.member_states(*address),
            Subject::MemberCount => self.member_counts(peers),
            Subject::EntryCount => {
                let responses = self.whole_responses(subject)?;
                let entries = responses
                    .iter()
                    .filter_map(|response| response.message["data"]["localData"].as_object());
                let count: usize = entries.map(|entries| entries.len()).sum();
                let has_invalid_entry =
                    |response: &&SentDatagram| has_invalid_part(&response.bytes);
                let evidence = responses.into_iter().find(has_invalid_entry).datagrams();
                Some(Possibilities { values: vec![json!(count)], evidence })
            }
            Subject::StoredEntry(key) | Subject::VisibleEntry(key) => {
                let response = self.whole_responses(subject)?.pop()?;
                let entry = &response.message["data"]["localData"][key];
                let values = match subject {
                    Subject::VisibleEntry(_) => views(peers, entry, response),
                    _ => vec![entry.clone()],
                };
                Some(Possibilities { values, evidence: response.datagrams() })
            }
        }
    }

    /// Returns the responses about a subject, unless one is missing or has left out entries.
    fn whole_responses(&self, subject: &Subject) -> Option<Vec<&SentDatagram>> {
        let is_whole = |response: &&SentDatagram| response.message["data"]["more"] == "";
        prefixes(subject).iter().map(|prefix| self.responses.get(prefix).filter(is_whole)).collect()
    }

    /// Returns the answers to verified members, because only those answers have heartbeats.
    fn full_answers(&self) -> impl Iterator<Item = &SentDatagram> {
        self.sources.values().filter(|reply| reply.is_verified).map(|reply| &reply.answer)
    }

    /// The heartbeats show only the ALIVE members, so any other address may be a member too.
    fn member_counts(&self, peers: &LivePeers<'_>) -> Option<Possibilities> {
        let answer = self.full_answers().next()?;
        let observer = peers.setup.observer.map(|address| address.to_string());
        let listed = answer.message["data"]["heartbeats"].as_object()?.keys();
        let alive = listed.filter(|address| Some(*address) != observer.as_ref()).count();

        let counts = alive..=alive.max(peers.setup.addresses);
        let values = counts.map(Value::from).collect();
        Some(Possibilities { values, evidence: answer.datagrams() })
    }

    /// Infers a member's state from the heartbeats, and from the replies to its own questions.
    fn member_states(&self, address: SocketAddr) -> Option<Possibilities> {
        const NO_MEMBER: &str = "";

        let has_heartbeat = |answer: &&SentDatagram| {
            answer.message["data"]["heartbeats"].get(address.to_string()).is_some()
        };
        let listing = self.full_answers().find(has_heartbeat);
        let own = self.sources.get(&address);
        let (states, answer): (&[&str], _) = match (listing, own) {
            (Some(answer), _) => (&["ALIVE"], answer),
            (None, Some(own)) if !own.is_verified => (&["DEAD", NO_MEMBER], &own.answer),
            (None, Some(own)) if self.is_complete => (&["SUSPECT"], &own.answer),
            (None, Some(own)) => (&["ALIVE", "SUSPECT"], &own.answer),
            (None, None) if self.is_complete => {
                (&["SUSPECT", "DEAD", NO_MEMBER], self.full_answers().next()?)
            }
            (None, None) => return None,
        };

        let to_member = |state: &&str| match *state {
            NO_MEMBER => Value::Null,
            state => json!({"state": state}),
        };
        let values = states.iter().map(to_member).collect();
        Some(Possibilities { values, evidence: answer.datagrams() })
    }
}

/// Returns what the node's readers can see of a stored entry.
fn views(peers: &LivePeers<'_>, entry: &Value, response: &SentDatagram) -> Vec<Value> {
    let writer = entry["sourceNode"].as_str().unwrap_or_default();
    if entry["deleted"] == true {
        return vec![Value::Null];
    }
    if entry["registered"] != true || response.message["senderId"] == writer {
        return vec![entry.clone()];
    }

    // `leases` says how the node shows the registrations of a writer with a lease (MGP1-LEA-004).
    let item = response.extensions.leases.get(writer);
    let is_shown =
        item.is_some_and(|item| item.time > 0 && entry["timestamp"].as_u64() >= Some(item.cutoff));
    let is_described = peers.setup.has_leases
        && !peers.without_lease.contains(writer)
        && item.is_none_or(|item| item.time > 0);

    if is_shown {
        vec![entry.clone()]
    } else if is_described {
        vec![Value::Null]
    } else {
        vec![entry.clone(), Value::Null]
    }
}

impl Subject {
    fn name(&self) -> String {
        match self {
            Self::Member(address) => format!("the member {address}"),
            Self::MemberCount => "the number of members".to_owned(),
            Self::EntryCount => "the number of entries and tombstones".to_owned(),
            Self::StoredEntry(key) => format!("the stored entry {key}", key = json!(key)),
            Self::VisibleEntry(key) => {
                format!("the entry {key} that readers see", key = json!(key))
            }
        }
    }
}

/// Describes the invalid heartbeat or entry that the node has sent about a subject, if it has. A
/// reading skips that item, so the subject only seems to be missing.
fn invalid_item(subject: &Subject, evidence: &[LoggedDatagram]) -> Option<String> {
    let (field, wanted_name) = match subject {
        Subject::Member(address) => ("heartbeats", Some(address.to_string())),
        Subject::MemberCount => ("heartbeats", None),
        Subject::StoredEntry(key) | Subject::VisibleEntry(key) => ("localData", Some(key.clone())),
        Subject::EntryCount => ("localData", None),
    };
    let datagram = sealed::readable(&evidence.first()?.bytes);
    let Decoded::Accepted { skipped, .. } = oracle::decode(&datagram) else { return None };
    let sent: Value = serde_json::from_slice(&frame::text_of(&datagram).ok()?.1).ok()?;

    skipped.iter().find_map(|item| {
        let name = item["name"].as_str()?;
        let value = short(sent["data"][field].get(name)?);
        let reason = item["reason"].as_str()?;
        let is_meant = wanted_name.as_ref().is_none_or(|wanted| wanted == name);
        is_meant.then(|| {
            format!(
                "the node sends {name:?}: {value} in `{field}`, which a peer skips with {reason}"
            )
        })
    })
}

/// Says why readers do not see a registration that the node's SYNC response has, if that is so.
fn hidden_registration(
    subject: &Subject,
    possible: &[Value],
    evidence: &[LoggedDatagram],
) -> Option<String> {
    let (Subject::VisibleEntry(key), [Value::Null]) = (subject, possible) else { return None };
    let datagram = sealed::readable(&evidence.first()?.bytes);
    let sent: Value = serde_json::from_slice(&frame::text_of(&datagram).ok()?.1).ok()?;
    let entry = &sent["data"]["localData"][key];
    if entry["registered"] != true || entry["deleted"] == true {
        return None;
    }

    let writer = entry["sourceNode"].as_str()?;
    let item = sent["leases"].get(writer).map_or("absent".to_owned(), short);
    Some(format!(
        "the node's SYNC response has that registration, but its `leases` item for {writer:?} is \
         {item}, which means that readers do not see the registration (MGP1-LEA-004)"
    ))
}

/// Says what the node did, which is all that a peer knows. For a member, the first possible state
/// and the number of states tell which arm of [`Reading::member_states`] has applied.
fn describe(subject: &Subject, possible: &[Value]) -> String {
    let first = possible.first().unwrap_or(&Value::Null);
    match (subject, first["state"].as_str(), possible.len()) {
        (Subject::Member(_), Some("ALIVE"), 1) => {
            "the node sends a heartbeat for that address, as for an ALIVE member".to_owned()
        }
        (Subject::Member(_), Some("ALIVE"), _) => {
            "the node responds to a SYNC request that the suite sends from that address, as for a live member".to_owned()
        }
        (Subject::Member(_), Some("SUSPECT"), 1) => {
            "the node responds to a SYNC request that the suite sends from that address, but sends no heartbeat for that address, as for a SUSPECT member".to_owned()
        }
        (Subject::Member(_), Some("SUSPECT"), _) => {
            "the node sends no heartbeat for that address, as for an address that is not ALIVE".to_owned()
        }
        (Subject::Member(_), ..) => {
            "the node ignores a SYNC request that the suite sends from that address, as for an address that is no verified member".to_owned()
        }
        (Subject::MemberCount, ..) => format!("the node sends heartbeats for {first} of the timeline's addresses"),
        (Subject::VisibleEntry(_), ..) if first.is_null() => {
            "the node's SYNC response has no entry that readers see".to_owned()
        }
        (Subject::VisibleEntry(_), ..) if first["registered"] == true => format!(
            "the node's SYNC response has {}, and the suite infers from that response, including its `leases`, that readers see the registration",
            short(first)
        ),
        (Subject::VisibleEntry(_), ..) => format!("the node's SYNC response has {}", short(first)),
        (Subject::EntryCount, ..) => format!("the node's SYNC responses have {first} in total"),
        _ if first.is_null() => "the node's SYNC response has no such entry".to_owned(),
        _ => short(first),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::message::envelope;
    use crate::verdict::Direction;

    #[test]
    fn an_invalid_heartbeat_is_shown_instead_of_being_called_missing() {
        let [member, other] = [9_001, 9_002].map(|port| SocketAddr::from(([127, 0, 0, 1], port)));
        let data = json!({"pingId": "q", "heartbeats": {member.to_string(): -5}});
        let bytes = envelope("PONG", "iut", other, 1, 1, data).to_string().into_bytes();
        let answer = [LoggedDatagram { at_ms: 0, direction: Direction::Sent, peer: None, bytes }];

        let shown = invalid_item(&Subject::Member(member), &answer).unwrap();
        assert!(shown.contains(r#""127.0.0.1:9001": -5 in `heartbeats`"#), "{shown}");
        assert_eq!(invalid_item(&Subject::Member(other), &answer), None);
    }
}
