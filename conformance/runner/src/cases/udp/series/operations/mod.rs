//! Generated store operations. After each message, the suite reads the node's entries and digests
//! through SYNC and compares them with the oracle, so a failure shows the one message that caused
//! it.
//!
//! An *operation* is one message with entries, and its *carrier* is the kind of that message. The
//! `generator` draws operations, the `senders` deliver them, and `expected` predicts the store.

pub(crate) mod busy;
mod crowd;
mod expected;
mod generator;
mod invalid;
mod senders;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use self::expected::{Effect, ExpectedStore, Limits};
use self::generator::{AGENT, Carrier, Generator, Operation};
use self::senders::{LEASE, Senders};
use crate::cases::seed::Seed;
use crate::cases::udp::shared::options::PATIENT;
use crate::cases::udp::shared::own_data::OwnDigits;
use crate::cases::udp::shared::sync::hashed_text;
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::{NodeSettings, Timing};
use crate::oracle::store::{Entry, path};
use crate::oracle::{LeaseItem, json_equal};
use crate::udp::{ReceivedDatagram, UdpHarness};
use crate::verdict::MessageKind;
use crate::verdict::{CaseError, LoggedDatagram};

pub(crate) fn cases(seed: Seed) -> Vec<Case> {
    vec![any_messages(seed), full_store(seed)]
}

fn any_messages(seed: Seed) -> Case {
    const MESSAGES: usize = 120;
    let case = declare(
        "MGP1-STO-006/generated-messages",
        "merges, hashes or relays some kind of entry wrongly, or takes it from the wrong message",
    )
    .also(&["MGP1-SYN-003", "MGP1-DIS-003"])
    .describe(format!(
        "Peers send {MESSAGES} messages that the random seed determines, each with up to four \
         entries: values, tombstones and registrations, many of which compete for a key, and some \
         of which are invalid, expired or future-dated. The node must merge the valid entries of a \
         verified member's GOSSIP, answer or SYNC response. It must ignore entries in a PING or a \
         SYNC request, and those of an unverified sender. After each message, a member checks by \
         SYNC the entry of each key, its digest, the `leases` of a registration, and the digests \
         of one prefix. Each new entry must be broadcast to another member, unless it came in a \
         SYNC response. {PATIENT}"
    ));
    case.over_udp(move |harness| {
        let mut generator = Generator::new(seed, "generated messages");
        let mut run = Run::start(harness, NodeSettings::patient(), None)?;
        for _ in 0..MESSAGES {
            run.send_and_check(generator.any_message())?;
        }
        run.check_all_entries()
    })
}

fn full_store(seed: Seed) -> Case {
    const MESSAGES: usize = 100;
    const KEYS: usize = 14;
    const MAX_ENTRIES: usize = 2;
    const MAX_TOMBSTONES: usize = 3;

    let case = declare(
        "MGP1-STO-012/generated-messages",
        "drops the wrong entry from a full store, or miscounts entries that replace each other",
    )
    .also(&["MGP1-STO-013"])
    .describe(format!(
        "A node has a `maxEntries` of {MAX_ENTRIES} and a `maxTombstones` of {MAX_TOMBSTONES}. A \
         member sends {MESSAGES} messages that the random seed determines, each with one value, \
         registration or tombstone for one of {KEYS} keys, and reads the store by SYNC after each. \
         Beyond twice `maxEntries` entries, the node must drop the entry whose key has the \
         greatest path. Beyond `maxTombstones` tombstones, it must drop the oldest, and timestamps \
         are equal only for a node that claims `recovery`. It must keep every other entry, and \
         hash and broadcast new entries as usual. {PATIENT}"
    ));
    case.over_udp(move |harness| {
        let mut generator = Generator::new(seed, "generated messages for a full store");
        let limits = Limits { max_entries: MAX_ENTRIES, max_tombstones: MAX_TOMBSTONES };
        let mut run = Run::start(harness, NodeSettings::patient(), Some(limits))?;
        // Only this profile says which of two equally old tombstones is dropped (MGP1-REC-004).
        let has_ties = harness.claims("recovery");

        let mut check_messages = || {
            for _ in 0..MESSAGES {
                run.send_and_check(generator.single_entry(KEYS, has_ties))?;
                run.check_all_entries_fit()?;
            }
            run.check_all_entries()
        };
        check_messages().map_err(|error| run.allow_for_own_writes(error))
    })
}

/// A node that only one case uses, its peers, and the entries that the node must hold.
struct Run<'a> {
    harness: &'a UdpHarness<'a>,
    senders: Senders,
    timing: Timing,
    limits: Option<Limits>,
    store: ExpectedStore,
    /// The entries that the node had written of its own accord before the first message.
    own_entries: BTreeMap<String, Entry>,
    /// For each key, the datagram with the entry that the node holds.
    origins: BTreeMap<String, Option<LoggedDatagram>>,
    /// The canonical form of each entry that was new.
    new_entries: BTreeSet<String>,
    /// Whether the node has left an entry out of a response because the digests were equal. A peer
    /// cannot see the digests of a node that never does so, and other cases report that bug.
    compares_digests: bool,
}

impl<'a> Run<'a> {
    fn start(
        harness: &'a UdpHarness<'a>,
        mut settings: NodeSettings,
        limits: Option<Limits>,
    ) -> Result<Self, CaseError> {
        if let Some(limits) = limits {
            settings.limits.push(("max_entries", limits.max_entries as u64));
            settings.limits.push(("max_tombstones", limits.max_tombstones as u64));
        }

        let node = harness.start_node(settings)?;
        let senders = Senders::join(harness, &node)?;
        let own_entries = senders.member.own_activity().entries;

        let mut store = ExpectedStore::default();
        // In a small store, the node's own entries compete with the generated ones for room.
        if limits.is_some() {
            for (key, entry) in &own_entries {
                store.merge(key, &entry.to_value());
            }
        }
        Ok(Self {
            harness,
            senders,
            timing: node.timing,
            limits,
            store,
            own_entries,
            origins: BTreeMap::new(),
            new_entries: BTreeSet::new(),
            compares_digests: false,
        })
    }

    /// Turns a violation into a skip if the node has written to its small store during the case.
    /// What a full store keeps depends on the order of all writes, which no peer can see.
    fn allow_for_own_writes(&self, error: CaseError) -> CaseError {
        let CaseError::Violated(violation) = &error else { return error };
        if self.limits.is_none() || violation.is_certain() {
            return error;
        }

        let own = self.senders.member.own_activity().entries;
        let written = own.iter().find(|(key, entry)| self.own_entries.get(*key) != Some(entry));
        let Some((key, _)) = written else { return error };

        let reason = format!(
            "the case failed, possibly only because the node writes keys of its own; for a \
             real result, turn off its writes of {key}",
            key = json!(key)
        );
        CaseError::skipped_despite(violation, &reason)
    }

    /// Sends one message, and checks all that the node must do with its entries.
    fn send_and_check(&mut self, mut operation: Operation) -> Result<(), CaseError> {
        operation.carrier = self.supported_carrier(operation.carrier);
        let carrier = operation.carrier;
        let seen = self.senders.agent.received_count();
        let datagram = self.senders.deliver(self.harness, &operation)?;

        for (key, sent) in &operation.entries {
            let effect = match carrier.ignored_under() {
                Some(requirement) => Effect::Skipped(requirement),
                None => self.store.merge(key, sent),
            };

            let evicted = self.limits.and_then(|limits| self.store.evict(limits));
            if let Some((evicted, requirement)) = &evicted {
                self.check_dropped(evicted, requirement, &datagram)?;
            }

            self.check_entry(key, sent, effect, carrier, &datagram)?;
            if effect != Effect::New {
                continue;
            }

            let Some(entry) = self.store.get(key).cloned() else { continue };
            self.origins.insert(key.clone(), datagram.clone());
            self.new_entries.insert(entry.canonical(key));
            self.check_digest(key, &entry)?;
            if carrier != Carrier::SyncResponse {
                self.check_broadcast(key, &entry, seen)?;
            }
        }

        let last_key = operation.entries.keys().next_back().map_or("", String::as_str);
        self.check_digests(&path(last_key)[..operation.prefix_length], &datagram)
    }

    /// A node that sends no requests gets no responses in practice, so it gets a broadcast instead.
    fn supported_carrier(&self, carrier: Carrier) -> Carrier {
        let is_ignored = carrier == Carrier::SyncResponse && !self.harness.claims("anti-entropy");
        if is_ignored { Carrier::Broadcast } else { carrier }
    }

    /// Returns the SYNC response to a request for one key.
    fn fetch_key(&self, key: &str) -> Result<ReceivedDatagram, CaseError> {
        let member = &self.senders.member;
        member.fetch_sync_response(|| member.send_entry_request(key))
    }

    /// Checks that the node holds the expected entry for a key after it has received `sent`.
    fn check_entry(
        &self,
        key: &str,
        sent: &Value,
        effect: Effect,
        carrier: Carrier,
        datagram: &Option<LoggedDatagram>,
    ) -> Result<(), CaseError> {
        let wanted = self.store.get(key);
        let is_right = |response: &ReceivedDatagram| {
            json_equal(&json!(response.entry(key)), &json!(wanted.map(Entry::to_value)))
        };
        let response = self.senders.member.poll_until(|| self.fetch_key(key), is_right)?;
        let held = response.entry(key);

        let is_altered = self.has_altered_value(key, sent, held);
        let requirement = match effect {
            Effect::Skipped(requirement) => requirement,
            _ if is_altered => "MGP1-JSN-014",
            _ if held.is_none() && self.limits.is_some() => limit_requirement(wanted),
            _ => "MGP1-STO-006",
        };

        let wanted = wanted.map(Entry::to_value);
        let expected = format!(
            "{} for the key {key} after {sent} arrived in {}",
            describe(wanted.as_ref()),
            carrier.description(),
            key = json!(key)
        );
        expect(requirement, expected)
            .showing(&self.origins.get(key))
            .showing(datagram)
            .showing(&response)
            .that(is_right(&response), describe(held))?;
        self.check_lease(key, &response)
    }

    /// Returns whether the node holds the right write, but with a value that is neither that of
    /// `sent` nor that of an earlier entry. Such a node has merged correctly.
    fn has_altered_value(&self, key: &str, sent: &Value, held: Option<&Value>) -> bool {
        let Some(held) = held.and_then(Entry::read) else { return false };
        let Some(wanted) = self.store.get(key) else { return false };

        let is_rival = Entry::read(sent).is_some_and(|sent| json_equal(&sent.value, &held.value));
        let is_earlier = self.new_entries.contains(&held.canonical(key));
        let is_right_write = Entry { value: wanted.value.clone(), ..held } == *wanted;
        is_right_write && !is_rival && !is_earlier
    }

    /// Checks that `leases` names the writer of a registration if and only if it has a lease.
    fn check_lease(&self, key: &str, response: &ReceivedDatagram) -> Result<(), CaseError> {
        let Some(entry) = self.store.get(key) else { return Ok(()) };
        if !entry.registered || !self.harness.claims("leases") {
            return Ok(());
        }

        let writer = &entry.source_node;
        let cutoff = self.senders.agent.behaviour().updated;
        let wanted = if writer == AGENT { Some(LeaseItem { time: LEASE, cutoff }) } else { None };
        let item = response.extensions.leases.get(writer).copied().filter(|item| item.time > 0);

        let shown = |item: Option<LeaseItem>| {
            item.map_or("no item".to_owned(), |item| format!("the item {item}"))
        };
        expect("MGP1-LEA-004", format!("{} for the writer {writer:?} in `leases`", shown(wanted)))
            .showing(response)
            .that(item == wanted, shown(item))
    }

    /// Waits until the node has evicted a key from its full store.
    fn check_dropped(
        &self,
        key: &str,
        requirement: &str,
        datagram: &Option<LoggedDatagram>,
    ) -> Result<(), CaseError> {
        let mut response = None;
        // A node may apply its limits in its next tick.
        let is_dropped = self.harness.wait_until(|| {
            let response = response.insert(self.fetch_key(key)?);
            Ok(response.entry(key).is_none())
        })?;

        let held = response.as_ref().and_then(|response| response.entry(key));
        // A tombstone replaces the value of its key even if the tombstone is dropped at once.
        let has_ignored_tombstone =
            requirement != "MGP1-STO-012" && held.is_some_and(|entry| entry["deleted"] == false);
        let tombstone_rule =
            if self.harness.claims("recovery") { "MGP1-REC-003" } else { "MGP1-STO-006" };
        let requirement = if has_ignored_tombstone { tombstone_rule } else { requirement };

        let kept = Vec::from_iter(self.store.entries().keys());
        expect(
            requirement,
            format!("a full store to drop {key} and keep {kept:?}", key = json!(key)),
        )
        .showing(datagram)
        .showing(&response)
        .that(is_dropped, describe(held))
    }

    /// Checks that the node has hashed the canonical form of an entry, if a peer can see that.
    fn check_digest(&mut self, key: &str, entry: &Entry) -> Result<(), CaseError> {
        let canonical = entry.canonical(key);
        let hashed = hashed_text(&self.senders.member, key, entry)?;
        self.compares_digests |= hashed.is_some();

        let is_right = match &hashed {
            Some(text) => *text == canonical,
            None => !self.compares_digests,
        };
        let expected =
            format!("the digest {} of the canonical form {canonical}", entry.digest(key));
        let actual =
            hashed.map_or("another digest".to_owned(), |text| format!("the digest of {text}"));
        expect("MGP1-SYN-003", expected).showing(&self.origins.get(key)).that(is_right, actual)
    }

    /// Requests a prefix with the right digests, so the response must be empty, except for the
    /// digits of the node's own keys.
    fn check_digests(
        &self,
        prefix: &str,
        datagram: &Option<LoggedDatagram>,
    ) -> Result<(), CaseError> {
        let member = &self.senders.member;
        let response = member.fetch_sync_response(|| {
            member.send_sync_request(prefix, &json!(self.store.digests(prefix)))
        })?;

        let own = OwnDigits::of(member, prefix);
        let more = response.get("data/more").as_str().unwrap_or_default();
        let mut entries = response.get("data/localData").as_object().into_iter().flatten();
        let is_empty = own.cover(more) && entries.all(|(key, _)| own.cover_key(key));

        let expected = "an empty response to a request with the digests of the node's own entries";
        expect("MGP1-SYN-003", expected)
            .showing(datagram)
            .showing(&member.last_sent())
            .showing(&response)
            .observed_if(is_empty)
            .that(is_empty || !self.compares_digests, response.get("data").to_string())
    }

    /// Waits for the entry's broadcast at the agent, ignoring the agent's first `seen` datagrams.
    fn check_broadcast(&self, key: &str, entry: &Entry, seen: usize) -> Result<(), CaseError> {
        let wanted = entry.to_value();
        let broadcast = self.senders.agent.wait_since(seen, |message| {
            message.is_broadcast()
                && message.entry(key).is_some_and(|held| json_equal(held, &wanted))
        });
        expect("MGP1-DIS-003", format!("a broadcast of the new entry {}", entry.canonical(key)))
            .showing(&self.origins.get(key))
            .that_or(broadcast.is_some(), self.senders.agent.lacks(MessageKind::Broadcast))
    }

    /// Checks that a full store has dropped no entry too many. Equal digests do not show that,
    /// because a response says nothing about digits below which the node has no entries.
    fn check_all_entries_fit(&self) -> Result<(), CaseError> {
        let member = &self.senders.member;
        let response = member.fetch_sync_response(|| member.send_sync_request("", &json!({})))?;
        let more = response.get("data/more").as_str().unwrap_or_default();

        for (key, held) in self.store.entries() {
            let is_held = response.entry(key).is_some() || more.contains(&held.path[..1]);
            expect(
                limit_requirement(Some(&held.entry)),
                format!("a full store to keep {key}", key = json!(key)),
            )
            .showing(&self.origins.get(key))
            .showing(&response)
            .that(is_held, "no entry")?;
        }
        Ok(())
    }

    /// Checks that no message has changed the entry of another key.
    fn check_all_entries(&self) -> Result<(), CaseError> {
        for (key, stored) in self.store.entries() {
            let wanted = stored.entry.to_value();
            let response = self.fetch_key(key)?;
            let held = response.entry(key);
            expect(
                "MGP1-STO-006",
                format!("the key {key} to keep the entry {wanted}", key = json!(key)),
            )
            .showing(&self.origins.get(key))
            .showing(&response)
            .that(held.is_some_and(|held| json_equal(held, &wanted)), describe(held))?;
        }
        Ok(())
    }
}

/// Returns the requirement that limits the number of such entries.
fn limit_requirement(entry: Option<&Entry>) -> &'static str {
    if entry.is_some_and(|entry| entry.deleted) { "MGP1-STO-013" } else { "MGP1-STO-012" }
}

fn describe(entry: Option<&Value>) -> String {
    entry.map_or("no entry".to_owned(), |entry| format!("the entry {entry}"))
}
