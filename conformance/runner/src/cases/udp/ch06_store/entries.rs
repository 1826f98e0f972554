//! Entries that a node writes, replaces or drops. `series/vectors` tests merging in detail.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use crate::cases::udp::shared::entries::send_until_stored;
use crate::cases::udp::shared::own_data::OwnDigits;
use crate::cases::udp::shared::sync::{PeerStore, starts_exchange};
use crate::cases::udp::shared::timing::HOUR;
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::oracle::store::Entry;
use crate::spec::message::{entry, registration, tombstone, wall_ms};
use crate::udp::{Node, ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::CaseError;
use crate::verdict::MessageKind;

/// The default of `tombstoneRetention`, which the shared node has.
const TOMBSTONE_RETENTION: u64 = 24 * HOUR;
/// The entries of [`expiry`] expire this many `gossipInterval`s after they are sent. That leaves a
/// busy machine eight intervals to read them, and half of the usual timeout to see them go.
const INTERVALS_TO_EXPIRY: u64 = 10;
/// A wait, in `gossipInterval`s, that has a whole round and several ticks. A node that wrongly
/// drops an entry from its store or from its queue of broadcasts has done so by then. A correct
/// node keeps the entry however long the wait is.
const INTERVALS_TO_LOSE_ENTRY: u64 = 2;
/// A wait, in `gossipInterval`s, after which a node has wrongly deleted or restored a registration
/// if it ever does. MGP1-STO-015 and MGP1-STO-016 allow one interval and a tick, and the rest is
/// for a busy machine. A correct node does neither, however long the wait is.
const INTERVALS_TO_REPAIR: u64 = 3;

pub(crate) fn cases() -> Vec<Case> {
    vec![newer_entry(), registrations(), expiry()]
}

fn newer_entry() -> Case {
    let case = declare(
        "MGP1-STO-006/newer-entry",
        "keeps the first entry that it receives for a key",
    )
    .describe(
        "A member sends two entries for one key, the second with a `timestamp` that is 1 ms \
         greater. The suite then requests the key by SYNC, and expects the second entry.",
    );
    case.over_udp(|harness| {
        let peer = harness.join_member("newer", &*harness.shared_node()?)?;
        let key = format!("newer-{}", peer.address().port());

        let now = wall_ms();
        peer.send_entries(json!({&key: entry(json!("older"), now - 1, "newer")}));
        peer.send_entries(json!({&key: entry(json!("newer"), now, "newer")}));

        let fetch = || Ok(peer.fetch_entry(&key)?.unwrap_or_default());
        let held = peer.poll_for_effect(fetch, |held| held["value"] == "newer")?;
        expect("MGP1-STO-006", format!("the newer of two entries for the key {key:?}"))
            .that(held["value"] == "newer", held.to_string())
    })
}

fn expiry() -> Case {
    let case = declare(
        "MGP1-STO-010/expiry",
        "keeps tombstones and registrations forever, or drops them too early",
    )
    .describe(
        "A member sends a tombstone and a registration that will be 24 hours old (the default \
         `tombstoneRetention`) in ten `gossipInterval`s. The suite requests both keys by SYNC. It \
         expects the node to hold both entries two `gossipInterval`s later, and to drop them once \
         they have expired.",
    );
    case.over_udp(|harness| {
        let node = harness.shared_node()?;
        let peer = harness.join_member("expiry", &node)?;
        let interval = node.timing.gossip_interval;

        // Both entries reach the age of a day while the case waits.
        let expires = wall_ms() + INTERVALS_TO_EXPIRY * interval;
        let written = expires - TOMBSTONE_RETENTION;
        peer.send_entries(json!({
            "old-tombstone": tombstone(written, "expiry"),
            "old-registration": registration(json!(1), written, "expiry"),
        }));
        // A node may drop entries only in its next tick.
        harness.sleep_ms(INTERVALS_TO_LOSE_ENTRY * interval);

        for key in ["old-tombstone", "old-registration"] {
            let is_held = peer.poll_until(|| peer.fetch_entry(key), Option::is_some)?.is_some();
            expect("MGP1-STO-010", format!("the entry {key:?} until it is 24 hours old"))
                .that(is_held, "no entry")?;
        }

        for key in ["old-tombstone", "old-registration"] {
            let is_dropped = harness.wait_until(|| Ok(peer.fetch_entry(key)?.is_none()))?;
            expect("MGP1-STO-010", format!("no entry {key:?} once it is more than 24 hours old"))
                .that(is_dropped, "the entry")?;
        }
        Ok(())
    })
}

fn registrations() -> Case {
    let case = declare(
        "MGP1-STO-015/registrations",
        "keeps registrations of an earlier start, or loses its own to one of them",
    )
    .also(&["MGP1-STO-008", "MGP1-STO-016", "MGP1-LIV-022", "MGP1-DIS-004", "MGP1-JSN-009"])
    .describe(
        "The node's command writes a plain value and a registration, and a member joins later. \
         The suite expects a broadcast of the plain value, and both entries with their values, \
         the node's id and the time of its start. The member then sends entries of the node's id \
         from an earlier start. The node must delete such a registration of another key, and keep \
         such a plain value. If such an entry replaces its own registration, the node must write \
         its registration again with a greater `timestamp`, even if that entry is dated an hour \
         ahead. With `anti-entropy`, the digests of its requests must cover these writes. Last, \
         the member overwrites the registration, and a second member joins that is the holder of \
         the node's id. The node must keep the member's entry, and delete another registration of \
         its id only once that holder is DEAD.",
    );
    case.over_udp(|harness| {
        let writer = Writer::start(harness)?;
        writer.check_entries_of_command()?;
        writer.check_previous_registration_is_deleted()?;
        writer.check_own_registration_is_restored()?;
        writer.check_digests_have_own_writes()?;
        writer.check_only_holder_deletes()
    })
}

/// A node whose command writes the entry `plain` and the registration `service`, and its member.
struct Writer<'a> {
    harness: &'a UdpHarness<'a>,
    node: Arc<Node>,
    peer: UdpPeer,
    /// The wall clock just before the node started.
    started: u64,
}

impl<'a> Writer<'a> {
    fn plain_value() -> Value {
        json!({"a": [1, null, "a line\nand another"]})
    }

    fn start(harness: &'a UdpHarness<'a>) -> Result<Self, CaseError> {
        let listen = harness.free_address()?;
        let peer = harness.silent_peer("peer", listen)?;
        let started = wall_ms();
        let node = harness.start_node(NodeSettings {
            listen,
            seeds: vec![peer.address()],
            set: vec![("plain".to_owned(), Self::plain_value())],
            register: vec![("service".to_owned(), json!("new"))],
            ..NodeSettings::default()
        })?;

        // The node must keep its entries queued until it has a member.
        harness.sleep_ms(INTERVALS_TO_LOSE_ENTRY * node.timing.gossip_interval);
        peer.start_answering();
        harness.join(&peer)?;
        Ok(Self { harness, node, peer, started })
    }

    fn check_entries_of_command(&self) -> Result<(), CaseError> {
        let is_broadcast = |message: &ReceivedDatagram| message.is_broadcast_of("plain");
        let expected = "a broadcast of the entries of the command as soon as there is a member";
        expect("MGP1-DIS-004", expected)
            .some_or(self.peer.wait_for(is_broadcast), self.peer.lacks(MessageKind::Broadcast))?;

        for (key, value) in [("plain", Self::plain_value()), ("service", json!("new"))] {
            let registered = key == "service";
            let expected = format!(
                "an entry {key:?} with the value {value}, the sourceNode \"iut\", registered \
                 {registered} and the time of the start, as the command line says"
            );
            let why = "the node's command writes this entry at the start, and nobody has \
                replaced it";
            self.check_eventually("MGP1-STO-008", &expected, why, key, |held| {
                held["value"] == value
                    && held["registered"] == registered
                    && held["sourceNode"] == "iut"
                    && (self.started..=wall_ms()).contains(&timestamp(held))
            })?;
        }
        Ok(())
    }

    fn check_previous_registration_is_deleted(&self) -> Result<(), CaseError> {
        let before = self.started - HOUR;
        self.peer.send_entries(json!({
            "old": previous_registration(before),
            "value": entry(json!(1), before, "iut"),
        }));

        let expected = "a tombstone for a registration that the node wrote before it restarted";
        let why = "the registration has the node's id, but is dated an hour before its \
            start, and no other process has that id";
        self.check_eventually("MGP1-STO-015", expected, why, "old", is_deleted)?;

        let expected = "an entry of an earlier start that is not a registration to stay";
        let why = "a node deletes only the registrations of an earlier start, and this \
            entry is a plain value";
        self.check_now("MGP1-STO-015", expected, why, "value", |held| held["value"] == 1)
    }

    fn check_own_registration_is_restored(&self) -> Result<(), CaseError> {
        let own = timestamp(&self.peer.fetch_entry("service")?.unwrap_or_default());

        // To replace a future-dated entry, the node must also date its write after that entry.
        let rounds = [(own + 1, "MGP1-STO-016"), (self.started + HOUR, "MGP1-STO-008")];
        for (old, requirement) in rounds {
            let now = wall_ms();
            self.peer.send_entries(json!({"service": previous_registration(old)}));

            let expected = format!("its registration again, dated after the old one {old}");
            let is_restored = |held: &Value| held["value"] == "new" && timestamp(held) > old;
            let why = "an entry with the node's id that it has not written has replaced \
                its registration, and a write is dated after the entry that it \
                replaces";
            let restored =
                self.check_eventually(requirement, &expected, why, "service", is_restored)?;

            expect("MGP1-STO-016", "`registered` in the registration that it has written again")
                .that(restored["registered"] == true, restored.to_string())?;

            let written = timestamp(&restored);
            let expected = format!("the wall clock, at least {now}, as the timestamp of a write");
            expect("MGP1-STO-008", expected).that(written >= now, written.to_string())?;
        }
        Ok(())
    }

    /// By now, the node has written a value, a registration and a tombstone.
    fn check_digests_have_own_writes(&self) -> Result<(), CaseError> {
        if !self.harness.claims("anti-entropy") {
            return Ok(());
        }

        let mut store = PeerStore::default();
        for key in ["plain", "service", "old", "value"] {
            if let Some(entry) = self.peer.fetch_entry(key)?.as_ref().and_then(Entry::read) {
                store.insert(key, entry);
            }
        }
        let wanted = Value::Object(store.digests(""));

        // A repeated request may have the digests of its first copy, so the next exchange counts.
        let timing = self.node.timing;
        let delay = Duration::from_millis(timing.suspect_timeout + timing.sync_interval);
        let mut sent = Value::Null;
        let is_right = self.harness.wait_longer(delay, || {
            let request = self.peer.all_received().into_iter().rfind(starts_exchange);
            sent = json!(request.as_ref().map(|request| request.get("data/digests")));
            Ok(OwnDigits::of(&self.peer, "").agree_elsewhere(&sent, &wanted))
        })?;

        let expected = format!("a request with the digests {wanted}, including its own writes");
        expect("MGP1-SYN-001", expected).that(is_right, sent.to_string())
    }

    fn check_only_holder_deletes(&self) -> Result<(), CaseError> {
        let before = self.started - HOUR;
        // This entry must beat the restored registration, which is dated an hour ahead.
        let theirs = entry(json!("theirs"), self.started + 2 * HOUR, "peer");
        let overwrite = || self.peer.send_entries(json!({"service": theirs}));
        send_until_stored(&self.peer, "service", overwrite)?;

        // A member with the same id that started earlier is the holder of the id.
        let holder = self.harness.peer("iut", self.node.address)?;
        holder.configure(|behaviour| behaviour.updated = before);
        self.harness.join(&holder)?;

        self.peer.send_entries(json!({"of-holder": previous_registration(before)}));
        self.harness.sleep_ms(INTERVALS_TO_REPAIR * self.node.timing.gossip_interval);

        let expected = "a registration to stay while another member is the holder of its id";
        let why = "a live member has the node's id and an earlier `updated`, so that \
            member is the holder, and only the holder deletes the id's \
            registrations";
        self.check_now("MGP1-LIV-022", expected, why, "of-holder", |held| held["value"] == "old")?;
        let expected = "a registration to stay as another node overwrote it";
        let why = "the newer entry is from another id, and a node writes its registration \
            again only after an entry of its own id";
        self.check_now("MGP1-STO-016", expected, why, "service", |held| held["value"] == "theirs")?;

        holder.stop_answering();
        let expected = "a tombstone for an old registration once the holder of its id is DEAD";
        let why = "the other process with the node's id has stopped answering, and once \
            it is DEAD, the node holds the id";
        self.check_eventually("MGP1-LIV-022", expected, why, "of-holder", is_deleted)?;
        Ok(())
    }

    /// Waits until the node's entry for `key` satisfies `is_right`, and returns that entry.
    fn check_eventually(
        &self,
        requirement: &str,
        expected: &str,
        why: &str,
        key: &str,
        is_right: impl Fn(&Value) -> bool,
    ) -> Result<Value, CaseError> {
        let mut held = Value::Null;
        let holds = self.harness.wait_until(|| {
            held = self.peer.fetch_entry(key)?.unwrap_or_default();
            Ok(is_right(&held))
        })?;
        expect(requirement, expected).because(why).that(holds, describe(&held))?;
        Ok(held)
    }

    fn check_now(
        &self,
        requirement: &str,
        expected: &str,
        why: &str,
        key: &str,
        is_right: impl Fn(&Value) -> bool,
    ) -> Result<(), CaseError> {
        let held = self.peer.fetch_entry(key)?.unwrap_or_default();
        expect(requirement, expected).because(why).that(is_right(&held), describe(&held))
    }
}

/// A registration that a previous run of the node wrote at this time.
fn previous_registration(timestamp: u64) -> Value {
    registration(json!("old"), timestamp, "iut")
}

fn is_deleted(entry: &Value) -> bool {
    entry["deleted"] == true
}

pub(super) fn timestamp(entry: &Value) -> u64 {
    entry["timestamp"].as_u64().unwrap_or_default()
}

fn describe(entry: &Value) -> String {
    if entry.is_null() { "no entry".to_owned() } else { entry.to_string() }
}
