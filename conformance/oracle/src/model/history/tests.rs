//! Short conversations, each with the check that its outputs fail.

use serde_json::json;

use super::*;
use crate::spec::message::{entry, envelope, tombstone};
use crate::store::{Entry, path};
use crate::verdict::Basis::{self, Observation, Proof};

const START: u64 = 1_800_000_000_000;
const MEMBER: u16 = 1;
const OTHER: u16 = 2;

/// The check that an output fails, and what that violation rests on.
type Found = Option<(&'static str, Basis)>;

/// A conversation between a node and its peers, which are named by their ports.
struct Talk {
    history: History,
    now: u64,
}

impl Talk {
    /// Starts a node with this `config`, which has `MEMBER` as its only member.
    fn new(config: Value) -> Self {
        let history =
            History::new(Process { config, has_known_timing: true, ..Process::default() });
        let mut talk = Self { history, now: START };
        talk.join(MEMBER);
        talk
    }

    fn datagram(&self, port: u16, kind: &str, data: Value) -> (SocketAddr, Vec<u8>) {
        let peer = ([127, 0, 0, 1], port).into();
        (peer, envelope(kind, "n", peer, 1, self.now, data).to_string().into_bytes())
    }

    fn receives(&mut self, port: u16, kind: &str, data: Value) {
        let (peer, bytes) = self.datagram(port, kind, data);
        self.history.received(peer, &bytes, &bytes, self.now);
    }

    fn sends(&mut self, port: u16, kind: &str, data: Value) -> Found {
        let (peer, bytes) = self.datagram(port, kind, data);
        let violation = self.history.sent(peer, &bytes, &bytes, self.now).err()?;
        Some((CHECKS[usize::from(violation.history_check.unwrap())], violation.basis))
    }

    fn join(&mut self, port: u16) {
        let data = json!({"pingId": format!("{port}-{}", self.now)});
        self.sends(port, "PING", data.clone());
        self.receives(port, "PONG", data);
    }

    /// The member gossips an entry for the key `k`.
    fn write(&mut self, entry: &Value) {
        self.receives(MEMBER, "GOSSIP", json!({"localData": {"k": entry}}));
    }

    /// The member requests all entries.
    fn ask(&mut self) {
        self.receives(MEMBER, "SYNC", json!({"prefix": "", "digests": {}}));
    }

    fn responds(&mut self, entries: Value) -> Found {
        self.sends(MEMBER, "SYNC", json!({"prefix": "", "localData": entries}))
    }

    /// The member requests all entries, and the node responds with these.
    fn read(&mut self, entries: Value) -> Found {
        self.ask();
        self.responds(entries)
    }

    fn broadcasts(&mut self, entry: &Value) -> Found {
        self.sends(MEMBER, "GOSSIP", json!({"localData": {"k": entry}}))
    }

    /// Lets the node probe the silent member once per second, until a check fails.
    fn gossips(&mut self, seconds: u64) -> Found {
        (0..seconds).find_map(|_| {
            self.now += 1_000;
            self.sends(MEMBER, "GOSSIP", json!({"pingId": self.now.to_string()}))
        })
    }
}

/// A node that has received two versions of the key `k`.
fn rivals(config: Value) -> (Talk, Value, Value) {
    let [old, new] = [0, 1].map(|number| entry(json!(number), START + number, "w"));
    let mut talk = Talk::new(config);
    talk.write(&old);
    talk.write(&new);
    (talk, old, new)
}

#[test]
fn a_key_that_goes_back_or_vanishes_after_a_response_is_a_proof() {
    let (mut talk, old, new) = rivals(json!({}));

    assert_eq!(talk.read(json!({"k": new})), None);
    assert_eq!(talk.read(json!({"k": old})), Some(("STO-006/winner", Proof)));
    assert_eq!(talk.read(json!({})), Some(("SYN-003/complete", Proof)));
}

#[test]
fn an_entry_that_wins_after_the_broadcast_of_a_greater_one_is_suspect_but_no_proof() {
    let (mut talk, old, new) = rivals(json!({}));
    let late = entry(json!(2), START - 1, "w");

    talk.broadcasts(&new);
    talk.now += 100;
    talk.write(&late);

    assert_eq!(talk.read(json!({"k": late})), Some(("STO-006/winner", Observation)));
    assert_eq!(talk.read(json!({"k": old})), None);
}

#[test]
fn an_input_may_be_lost_and_an_old_response_or_broadcast_may_follow_a_newer_response() {
    let (mut talk, old, new) = rivals(json!({}));
    assert_eq!(talk.read(json!({})), None, "both inputs may have been lost");

    // Two requests are open, so the older response may arrive second.
    talk.ask();
    assert_eq!(talk.read(json!({"k": new})), None);
    assert_eq!(talk.responds(json!({"k": old})), None);

    assert_eq!(talk.broadcasts(&old), None);
    assert_eq!(talk.broadcasts(&old), Some(("DIS-003/once", Observation)));

    // Each request has had its response.
    assert_eq!(talk.responds(json!({"k": new})), Some(("SYN-002/one-response", Proof)));
}

#[test]
fn an_old_version_may_return_once_a_tombstone_can_have_expired_or_been_evicted() {
    for (config, is_allowed) in [
        (json!({}), false),
        (json!({"tombstoneRetention": 5}), true),
        (json!({"maxTombstones": 1}), true),
    ] {
        let (mut talk, old, new) = rivals(config);
        talk.read(json!({"k": new}));
        let tombstone = tombstone(START + 2, "w");
        talk.receives(MEMBER, "GOSSIP", json!({"localData": {"k": tombstone, "l": tombstone}}));

        assert_eq!(talk.read(json!({"k": old})).is_none(), is_allowed);
    }
}

#[test]
fn a_key_that_vanishes_from_a_small_store_is_no_proof_because_own_writes_can_evict_it() {
    let (mut talk, _, new) = rivals(json!({"maxEntries": 2}));
    assert_eq!(talk.read(json!({"k": new})), None);
    assert_eq!(talk.read(json!({})), Some(("SYN-003/complete", Observation)));
}

#[test]
fn a_stopping_node_may_repeat_a_broadcast() {
    let (mut talk, old, _) = rivals(json!({}));
    talk.history.process.is_stopping.store(true, Ordering::SeqCst);

    assert_eq!(talk.broadcasts(&old), None);
    assert_eq!(talk.broadcasts(&old), None);
}

#[test]
fn an_answer_may_overtake_the_entries_of_a_stranger() {
    let mut talk = Talk::new(json!({}));
    let sent = entry(json!(1), START, "w");
    talk.receives(OTHER, "GOSSIP", json!({"localData": {"k": sent}}));

    assert_eq!(talk.read(json!({"k": sent})), Some(("LIV-006/ignores", Proof)));

    talk.join(OTHER);
    assert_eq!(talk.read(json!({"k": sent})), None);
}

#[test]
fn a_digest_must_belong_to_a_possible_store_unless_the_node_writes_keys_of_its_own() {
    let (mut talk, old, new) = rivals(json!({"nodeId": "own"}));
    let request = |talk: &mut Talk, held: &Value| {
        let digest = Entry::read(held).unwrap().digest("k");
        talk.sends(MEMBER, "SYNC", json!({"prefix": "", "digests": {&path("k")[..1]: digest}}))
    };

    talk.read(json!({"k": new}));
    assert_eq!(request(&mut talk, &old), None);

    talk.now += 3_000;
    assert_eq!(request(&mut talk, &old), None, "a request may be repeated");
    assert_eq!(request(&mut talk, &new), None, "a request may be repeated");
    assert_eq!(request(&mut talk, &old), None, "exchanges may overlap");

    talk.now += 120_000;
    assert_eq!(request(&mut talk, &old), Some(("SYN-001/digests", Observation)));

    let own = entry(json!(1), START, "own");
    assert_eq!(talk.read(json!({"k": new, "load": own})), None);
    assert_eq!(request(&mut talk, &own), None);
}

#[test]
fn a_silent_member_must_become_dead_but_a_pause_does_not_count() {
    let mut talk = Talk::new(json!({}));
    assert_eq!(talk.gossips(3), None);

    talk.now += 60_000;
    assert_eq!(talk.gossips(3), None);
    assert_eq!(talk.gossips(9), Some(("LIV-009/late", Observation)));
}

#[test]
fn a_member_with_a_fresh_heartbeat_gets_a_ping_only_if_it_may_have_left() {
    for (kind, wanted) in [("GOSSIP", Some(("LIV-012/gossip", Observation))), ("MEMBERSHIP", None)]
    {
        let mut talk = Talk::new(json!({}));
        talk.sends(MEMBER, "GOSSIP", json!({"heartbeats": {"127.0.0.1:1": 1}}));
        talk.receives(MEMBER, kind, json!({}));
        talk.now += 2_000;
        assert_eq!(talk.sends(MEMBER, "PING", json!({"pingId": "q"})), wanted);
    }
}

/// A value for the key `k`, and a tombstone that beats it and has expired.
fn deleted_long_ago() -> (Value, Value) {
    const WEEK: u64 = 7 * 86_400_000;
    (entry(json!(1), START - WEEK - 1, "w"), tombstone(START - WEEK, "w"))
}

#[test]
fn an_expired_tombstone_may_delete_a_value_and_be_the_reply_to_each_further_copy() {
    let (value, tombstone) = deleted_long_ago();
    let mut talk = Talk::new(json!({}));
    talk.write(&value);
    assert_eq!(talk.read(json!({"k": value})), None);

    talk.write(&tombstone);
    assert_eq!(talk.read(json!({})), None);

    talk.write(&value);
    assert_eq!(talk.broadcasts(&tombstone), None);
    assert_eq!(talk.broadcasts(&tombstone), Some(("STO-010/skips", Proof)));
}

#[test]
fn an_expired_tombstone_may_not_be_relayed() {
    let (value, tombstone) = deleted_long_ago();
    for (recipient, copies_of_value) in [(MEMBER, 0), (MEMBER, 1), (OTHER, 2)] {
        let mut talk = Talk::new(json!({}));
        talk.join(OTHER);
        for _ in 0..copies_of_value {
            talk.write(&value);
        }
        talk.write(&tombstone);

        let found = talk.sends(recipient, "GOSSIP", json!({"localData": {"k": tombstone}}));
        assert_eq!(found, Some(("STO-010/skips", Proof)), "{recipient} {copies_of_value}");
    }
}
