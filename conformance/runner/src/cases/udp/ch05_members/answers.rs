//! What an answer to a probe contains.

use rand::RngExt;
use serde_json::{Value, json};

use crate::cases::seed::Seed;
use crate::cases::udp::shared::entries::send_until_stored;
use crate::cases::udp::shared::own_data::start_with_largest_metadata;
use crate::cases::{Case, declare};
use crate::checks::expect;
use crate::implementation::NodeSettings;
use crate::oracle::store::{Entry, MAX_ENTRY_SIZE};
use crate::spec::message::{entry, registration, tombstone, wall_ms};
use crate::udp::{Node, ReceivedDatagram, UdpHarness, UdpPeer};
use crate::verdict::CaseError;
use crate::verdict::MessageKind;

/// For how many `gossipInterval`s a new entry is recent (chapter 7).
const RECENT_INTERVALS: u64 = 3;

pub(crate) fn recent_entries(seed: Seed) -> Case {
    let case = declare(
        "MGP1-LIV-002/kinds-and-sizes",
        "does not repeat some kind of entry, or sends no entry because a large one does not fit",
    )
    .also(&["MGP1-DIS-002"])
    .describe(format!(
        "The node has the largest valid metadata, which hardly compresses, and a `suspectTimeout` \
         of 35 and a `failureTimeout` of 60 `gossipInterval`s if the command takes them. Its only \
         member sends a tombstone and a registration in GOSSIPs and, if the node claims \
         `anti-entropy`, an entry in a SYNC response, each when no earlier entry is still recent. \
         The node must put each of them into its next answer to the member's GOSSIP, and into its \
         next periodic GOSSIP. The member then sends the entries \"a\", \"b\" and \"c\", of which \
         \"a\" and \"c\" have {MAX_ENTRY_SIZE} bytes in canonical form and \"b\" has the value 1. \
         The next answer must have at least one recent entry, because \"b\" fits even if the large \
         entries do not."
    ));
    case.over_udp(move |harness| {
        let mut random = seed.rng("recent entries");
        // With the largest metadata, an answer of 1,232 bytes has no room for the largest entry.
        let text = |size| dense_noise(&mut random, size);
        let node = start_with_largest_metadata(harness, &NodeSettings::patient(), text)?;
        let member = harness.join_member("member", &node)?;
        let recent = RecentEntries { harness, node: &node, member };

        let now = wall_ms();
        recent.check_is_repeated("GOSSIP", "a tombstone", tombstone(now, "w"))?;
        recent.check_is_repeated("GOSSIP", "a registration", registration(json!(1), now, "w"))?;
        // A node that sends no requests gets no responses in practice.
        if harness.claims("anti-entropy") {
            recent.check_is_repeated("SYNC", "a synced entry", entry(json!(1), now, "w"))?;
        }

        let empty = Entry::read(&entry(json!(""), now, "w")).map(|entry| entry.canonical("a"));
        let room = MAX_ENTRY_SIZE - empty.unwrap_or_default().len();
        let mut largest_entry = || entry(json!(dense_noise(&mut random, room)), now, "w");
        recent.check_small_entry_is_sent(largest_entry(), largest_entry())
    })
}

/// A node whose only recent entries are those that a check has just sent.
struct RecentEntries<'a> {
    harness: &'a UdpHarness<'a>,
    node: &'a Node,
    member: UdpPeer,
}

impl RecentEntries<'_> {
    /// Sends an entry in a message of this type, and checks that an answer and a probe repeat it.
    fn check_is_repeated(&self, kind: &str, key: &str, entry: Value) -> Result<(), CaseError> {
        self.wait_until_nothing_is_recent()?;
        let member = &self.member;

        let mut data = json!({"localData": {key: entry}});
        if kind == "SYNC" {
            data["prefix"] = json!("");
        }
        let mut sent = 0;
        let datagram = send_until_stored(member, key, || {
            sent = wall_ms();
            member.send(kind, data.clone());
        })?;

        let answer = member.fetch_heartbeats()?;
        let probe = member.wait_for_next(|message| message.is_gossip_probe());
        let probe = expect("MGP1-DIS-001", "a GOSSIP every gossipInterval")
            .some_or(probe, member.lacks(MessageKind::GossipProbe))?;

        for (requirement, message) in [("MGP1-LIV-002", &answer), ("MGP1-DIS-002", &probe)] {
            let has_entry = self.wait_for_any_entry(message, sent, &[key])?;
            expect(requirement, format!("{key} that is recent in the next {}", message.kind()))
                .showing(&datagram)
                .showing(message)
                .that(has_entry, "a message without that entry")?;
        }
        Ok(())
    }

    /// Sends a small entry between two large ones, so that no order puts it first or last.
    fn check_small_entry_is_sent(&self, first: Value, last: Value) -> Result<(), CaseError> {
        self.wait_until_nothing_is_recent()?;
        let member = &self.member;

        let sent = wall_ms();
        let small = entry(json!(1), first["timestamp"].as_u64().unwrap_or(sent), "w");
        for (key, entry) in [("a", first), ("b", small), ("c", last)] {
            send_until_stored(member, key, || member.send_entries(json!({key: entry})))?;
        }

        let answer = member.fetch_heartbeats()?;
        // The node may choose any recent entry, including one that it has written itself.
        let has_own = member.own_activity().entries.keys().any(|key| answer.entry(key).is_some());
        let has_entry = has_own || self.wait_for_any_entry(&answer, sent, &["b", "a", "c"])?;

        expect("MGP1-LIV-002", "at least one recent entry in an answer that has room for \"b\"")
            .showing(&answer)
            .that(has_entry, format!("an answer of {} bytes without a, b or c", answer.bytes.len()))
    }

    /// Returns whether a message came with one of the entries that the suite sent at `sent`.
    fn wait_for_any_entry(
        &self,
        message: &ReceivedDatagram,
        sent: u64,
        keys: &[&str],
    ) -> Result<bool, CaseError> {
        let has_entry = keys.iter().any(|key| self.member.wait_for_entry_with(message, key));
        // This is half an interval less than an entry is recent. In a later message, a correct node
        // may already have left the entry out.
        let surely_recent_for = 5 * self.node.timing.gossip_interval / 2;
        if !has_entry && message.sent_at() > sent + surely_recent_for {
            return Err(CaseError::disturbed("a message while the entry is still recent"));
        }
        Ok(has_entry)
    }

    fn wait_until_nothing_is_recent(&self) -> Result<(), CaseError> {
        // This is half an interval more than an entry is recent, because that timer may be a tick
        // late.
        let recent_at_most_for = 7 * self.node.timing.gossip_interval / 2;
        self.harness.pacer(self.node)?.wait(recent_at_most_for)
    }
}

/// Random text of exactly this many bytes in UTF-8. It uses most byte values, so it compresses even
/// less than random ASCII.
fn dense_noise(random: &mut impl rand::Rng, bytes: usize) -> String {
    let mut text = String::new();
    while text.len() < bytes {
        let letter = match random.random_range(0..10) {
            0..6 => random.random_range('#'..='~'),
            6..9 => random.random_range('\u{a1}'..='\u{7ff}'),
            _ => random.random_range('\u{3000}'..='\u{d7a3}'),
        };
        if letter != '\\' && text.len() + letter.len_utf8() <= bytes {
            text.push(letter);
        }
    }
    text
}

pub(crate) fn no_longer_recent() -> Case {
    let case = declare(
        "MGP1-LIV-002/no-longer-recent",
        "repeats an entry in its answers long after three gossipIntervals",
    )
    .describe(format!(
        "A member sends a new entry, and probes the node with a GOSSIP four and a half \
         `gossipInterval`s later. The answer must not have the entry, because an entry is recent \
         for only {RECENT_INTERVALS} `gossipInterval`s."
    ));
    case.over_udp(|harness| {
        let node = harness.shared_node()?;
        let member = harness.join_member("recent", &node)?;
        let key = format!("recent-{}", member.address().port());
        let entries = json!({&key: entry(json!(1), wall_ms(), "recent")});
        send_until_stored(&member, &key, || member.send_entries(entries.clone()))?;

        let limit = RECENT_INTERVALS * node.timing.gossip_interval;
        // A correct node stops repeating the entry at most a tick after the limit. A node that
        // never stops still repeats it at this age.
        let age = limit * 3 / 2;
        harness.pacer(&node)?.wait(age)?;

        harness.join(&member)?;
        let is_repeated = member.wait_for_entry_with(&member.fetch_heartbeats()?, &key);

        let expected = format!("only the entries of the last {limit} ms in an answer");
        expect("MGP1-LIV-002", expected)
            .that(!is_repeated, format!("an entry that is more than {age} ms old"))
    })
}

pub(crate) fn metadata() -> Case {
    let case = declare(
        "MGP1-MSG-004/own-metadata",
        "does not send its metadata, or starts with metadata that others reject",
    )
    .also(&["MGP1-LIV-001"])
    .describe(
        "The node starts with metadata of 512 bytes in canonical form: one field \"m\", whose \
         string repeats the two-byte character \"é\". The string is shorter if the program adds \
         metadata of its own. The node must put that metadata into its answers, both to a member \
         and to a peer that is not a member. The suite then starts the node with 513 bytes of \
         such metadata, and the node must refuse to start.",
    );
    case.over_udp(|harness| {
        let text = |size: usize| "é".repeat(size / 2) + &"x".repeat(size % 2);
        let node = start_with_largest_metadata(harness, &NodeSettings::default(), text)?;

        // The traffic checker compares the metadata in each answer.
        harness.silent_peer("stranger", node.address)?.ping_and_wait()?;
        harness.join_member("member", &node)?.fetch_heartbeats()?;

        // `{"m":"…"}` has eight bytes beside the text.
        let metadata = vec![("m".to_owned(), json!(text(513 - 8)))];
        let is_started = harness.is_started(NodeSettings { metadata, ..Default::default() })?;
        let expected = "a program that exits at once with 513 bytes of metadata";
        expect("MGP1-MSG-004", expected).that(!is_started, "it started")
    })
}
