//! Datagrams that are full to the last byte.
//!
//! A node that miscounts by one byte exceeds its limit only if what it has to send is exactly one
//! byte too large. That size depends on how the node writes its messages, so these cases search for
//! the largest entries that the node still sends together.

use std::collections::btree_map::{BTreeMap, Entry};

use serde_json::{Map, Value, json};

use crate::cases::adapter::shared::timelines::uncompressed_if_possible;
use crate::cases::seed::Seed;
use crate::cases::{Case, Declaration, Needs, declare, noise};
use crate::checks::expect;
use crate::implementation::Adapter;
use crate::oracle::sealed;
use crate::oracle::store::path;
use crate::spec::fixtures::{numbered_peers, one_peer};
use crate::spec::limits::{ENTRY, PACKET_SIZE, PING_ID, SAFE_PACKET, TEXT};
use crate::spec::message::{entry, registration};
use crate::verdict::{CaseError, MessageKind};
use crate::virtual_time::{SentDatagram, TimelineRunner, WALL, config, run_timeline};

/// The longest value that keeps an entry of these cases valid. The key and the other fields need
/// less than 100 bytes.
const LONGEST_VALUE: usize = ENTRY.size() - 100;
/// Two `broadcastInterval`s, after which the node has broadcast entries that fit into one datagram.
const BROADCAST_TIME: u64 = 20;
/// A heartbeat takes at least 19 bytes here, so this many do not fit beside an envelope.
const MEMBERS: u16 = 60;

/// The types of message, for each of which a node selects entries in another way.
const MESSAGE_TYPES: [MessageKind; 3] = [MessageKind::Gossip, MessageKind::Pong, MessageKind::Sync];

pub(crate) fn cases(seed: Seed) -> Vec<Case> {
    let fault = "sends a datagram that is a few bytes too large, because it miscounts";
    let smallest = PACKET_SIZE.least;
    let plain = json!({"maxPacketSize": smallest});
    let sealed = json!({"maxPacketSize": smallest, "keys": sealed::key_line(0)});
    let largest = json!({"maxPacketSize": PACKET_SIZE.most});
    let text_fault = "sends a text that is a few bytes too long";

    vec![
        case(declare("MGP1-FRM-002/last-byte", fault), seed, plain),
        case(declare("MGP1-FRM-002/last-byte-sealed", fault).needs_profile("sealed"), seed, sealed),
        case(declare("MGP1-FRM-002/last-byte-of-text", text_fault), seed, largest),
        case(declare("MGP1-NET-005/last-byte", fault), seed, json!({})),
    ]
}

fn case(declaration: Declaration, seed: Seed, settings: Value) -> Case {
    let (rule, limit) = match settings["maxPacketSize"].as_u64() {
        Some(size) => ("MGP1-FRM-002", size as usize),
        None => ("MGP1-NET-005", SAFE_PACKET.size()),
    };
    let declaration = declaration.describe(describe(&settings, limit));
    let settings = config(settings);
    let text = noise(&mut seed.rng("packing"), TEXT.size());

    declaration.through_adapter(Needs::Core, move |adapter| {
        uncompressed_if_possible(&settings, |settings| {
            let packing = Packing { rule, limit, settings: settings.clone(), text: text.clone() };
            packing.check_largest_entries(adapter)?;
            if limit < TEXT.size() {
                packing.check_heartbeats(adapter)?;
            }
            Ok(())
        })
    })
}

fn describe(settings: &Value, limit: usize) -> String {
    let packet_size = match settings["maxPacketSize"].as_u64() {
        Some(size) => format!("a `maxPacketSize` of {size}"),
        None => "the default `maxPacketSize`".to_owned(),
    };
    let keys = if settings["keys"].is_null() { "" } else { " and one key" };
    let threshold = TEXT.most;
    let count = entry_count(limit);
    let expected = if limit < TEXT.size() {
        format!(
            "Then a node with {MEMBERS} members gets probes with `pingId`s of 1 to 36 characters, \
             so that the heartbeats in its answers meet the limit too. No datagram may have more \
             than {limit} bytes."
        )
    } else {
        format!("No text may have more than {} bytes.", TEXT.size())
    };

    format!(
        "A node has {packet_size}{keys}, and a `compressionThreshold` of {threshold} unless it \
         refuses that setting. A member sends {count} entries, two of which are registrations of \
         members with leases, and then a GOSSIP with a `pingId` and a SYNC request with empty \
         `digests`. With a new node each time, the suite bisects the total length of the values, \
         to find the greatest that the node still sends in one GOSSIP, PONG or SYNC response. \
         {expected}"
    )
}

/// Returns how many entries it takes to fill a message under this limit.
fn entry_count(limit: usize) -> usize {
    limit.min(TEXT.size()).div_ceil(LONGEST_VALUE)
}

/// The settings of one case, and the limit that the node's datagrams must keep.
struct Packing {
    rule: &'static str,
    /// The size of the largest permitted datagram. The traffic checker limits the text.
    limit: usize,
    settings: Map<String, Value>,
    /// The source of the values.
    text: String,
}

impl Packing {
    /// Bisects the total length of the values, and so tries the greatest one that the node sends in
    /// one message of each type.
    fn check_largest_entries(&self, adapter: &mut dyn Adapter) -> Result<(), CaseError> {
        let room = self.limit.min(TEXT.size());
        let count = entry_count(self.limit);
        let holds_all = |sent: &SentDatagram| {
            let entries = sent.message["data"]["localData"].as_object();
            entries.is_some_and(|entries| entries.len() == count)
        };

        // The searches begin with the same lengths, so they share their results.
        let mut sent_by_length = BTreeMap::new();
        for kind in MESSAGE_TYPES {
            let mut fits = 0;
            let mut too_long = room;
            while too_long - fits > 1 {
                let length = fits.midpoint(too_long);
                let sent = match sent_by_length.entry(length) {
                    Entry::Occupied(known) => known.into_mut(),
                    Entry::Vacant(new) => new.insert(self.offer_entries(adapter, count, length)?),
                };
                if sent.iter().any(|message| kind.covers(message.kind()) && holds_all(message)) {
                    fits = length;
                } else {
                    too_long = length;
                }
            }
        }
        Ok(())
    }

    /// Gives a new node entries whose values have this total length. Returns what the node sends:
    /// its broadcast, its answer to a probe, and its response to a SYNC request.
    fn offer_entries(
        &self,
        adapter: &mut dyn Adapter,
        count: usize,
        length: usize,
    ) -> Result<Vec<SentDatagram>, CaseError> {
        // The registrations of two writers with leases add `leases` to a message.
        let mut peers = numbered_peers(2);
        for peer in &mut peers {
            peer.lease = json!(60_000);
        }

        // A SYNC response has all entries below a digit or none, so two digits are enough.
        let keys = (0..).map(|number| format!("k{number}")).filter(|key| path(key).as_str() < "2");
        let entries = keys.take(count).enumerate().map(|(number, key)| {
            let start = number * length / count;
            let end = (number + 1) * length / count;
            let value = json!(self.text[start..end]);
            match peers.get(number) {
                Some(writer) => (key, registration(value, WALL, &writer.id)),
                None => (key, entry(value, WALL, "p1")),
            }
        });
        let entries = Value::from_iter(entries);
        let member = peers[0].address;

        let mut sent = Vec::new();
        run_timeline(adapter, self.rule, &self.settings, WALL, &peers, |runner| {
            runner.receive_now(member, "GOSSIP", json!({"localData": entries}))?;
            runner.advance(runner.now().mono + BROADCAST_TIME)?;
            runner.receive_now(member, "GOSSIP", json!({"pingId": "q"}))?;
            runner.receive_now(member, "SYNC", json!({"prefix": "", "digests": {}}))?;
            self.check_sizes(runner)?;
            sent = std::mem::take(&mut runner.sent);
            Ok(())
        })?;
        Ok(sent)
    }

    /// The node has more heartbeats than fit. An answer repeats the `pingId`, so each further
    /// character of it takes one byte from their room.
    fn check_heartbeats(&self, adapter: &mut dyn Adapter) -> Result<(), CaseError> {
        let peers = numbered_peers(MEMBERS);
        run_timeline(adapter, self.rule, &self.settings, WALL, &peers, |runner| {
            for length in 1..=PING_ID.size() {
                let probe = json!({"pingId": "q".repeat(length)});
                runner.receive_now(one_peer()[0].address, "GOSSIP", probe)?;
            }
            self.check_sizes(runner)
        })
    }

    fn check_sizes(&self, runner: &TimelineRunner<'_>) -> Result<(), CaseError> {
        let largest = runner.sent.iter().max_by_key(|sent| sent.bytes.len());
        let size = largest.map_or(0, |sent| sent.bytes.len());
        expect(self.rule, format!("datagrams of at most {} bytes", self.limit))
            .showing(&largest)
            .that(size <= self.limit, format!("one of {size} bytes"))
    }
}
