//! A node that stops with many entries that its members lack. Its handoff then takes paths that a few
//! writes never reach, and the node must still handle every datagram in full.

use serde_json::{Map, Value, json};

use crate::cases::{Case, Needs, declare};
use crate::oracle::store::path;
use crate::spec::fixtures::{PeerSpec, numbered_peers};
use crate::spec::limits::REPEATED_WRITES;
use crate::spec::message::entry;
use crate::verdict::CaseError;
use crate::virtual_time::{
    SentDatagram, TimelineRunner, WALL, config, crash_as_violation, run_timeline,
};

const RULE: &str = "MGP1-STO-006";
/// When the node gets its backlog. Its members fall silent at the same time.
const BACKLOG_AT: u64 = 1_000;
/// When the node is told to stop. The backlog is no longer recent by then.
const STOP_AT: u64 = 5_000;
/// The five seconds of MGP1-REC-002.
const MAX_WAIT: u64 = 5_000;
/// How often the members reply to what the node has sent them, in milliseconds.
const REPLY_PERIOD: u64 = 100;
/// More entries than a probe or a SYNC response has room for, many times over.
const BACKLOG: usize = 400;
/// This many of the small entries of a backlog fit into a GOSSIP without compression.
const ENTRIES_PER_GOSSIP: usize = 16;

/// How the node comes by its backlog.
#[derive(Clone, Copy)]
enum Backlog {
    Writes,
    /// More than a round repeats, with registrations and deletions among them.
    MixedWrites,
    /// The entries of the last member, which then leaves.
    Orphans,
}

/// One stop.
#[derive(Clone, Copy)]
struct Stop {
    backlog: Backlog,
    members: u16,
    /// How many of the members reply during the stop.
    replying: usize,
    /// Whether the application goes on writing.
    has_writer: bool,
}

pub(crate) fn cases() -> Vec<Case> {
    let plain = Stop { backlog: Backlog::Writes, members: 2, replying: 2, has_writer: false };
    let many = REPEATED_WRITES.size() + BACKLOG;
    vec![
        case("backlog", &format!("has two members, and writes {BACKLOG} keys"), plain),
        case(
            "backlog-and-writer",
            &format!("has one member, writes {BACKLOG} keys, and writes more while it stops"),
            Stop { members: 1, replying: 1, has_writer: true, ..plain },
        ),
        case(
            "mixed-backlog",
            &format!(
                "has four members, of which one never replies again, and writes {many} values, \
                 registrations and tombstones"
            ),
            Stop { backlog: Backlog::MixedWrites, members: 4, replying: 3, ..plain },
        ),
        case(
            "orphans",
            &format!("has three members, and gets {BACKLOG} entries from one that then leaves"),
            Stop { backlog: Backlog::Orphans, members: 3, ..plain },
        ),
    ]
}

#[track_caller]
fn case(name: &str, story: &str, stop: Stop) -> Case {
    let case = declare(
        &format!("{RULE}/stop-with-{name}"),
        "fails, or drops the rest of a datagram, while it hands off a backlog",
    )
    .describe(format!(
        "A node with a `suspectTimeout` of 20 s and a `failureTimeout` of 30 s {story}. The \
         members get none of these entries. At {STOP_AT} ms, the node is told to stop. Until it \
         is ready to leave, and for at most {MAX_WAIT} ms, its members reply to its probes and \
         SYNC requests every {REPLY_PERIOD} ms. Each PONG has a new entry, and so has a GOSSIP at \
         the end. A SYNC response has only the first of those entries, so the stores differ. The \
         node must handle every datagram, and store all of these entries."
    ));
    let case = case.through_adapter(Needs::Core, move |adapter| {
        let config = config(json!({"suspectTimeout": 20_000, "failureTimeout": 30_000}));
        let peers = numbered_peers(stop.members);
        run_timeline(adapter, RULE, &config, WALL, &peers, |runner| {
            build_backlog(runner, stop.backlog, &peers)?;
            check_stop(runner, stop, &peers[..stop.replying])
        })
        .map_err(crash_as_violation)
    });
    // An adapter need not have the operation `stop`.
    Case { is_conditional: true, ..case }
}

fn build_backlog(
    runner: &mut TimelineRunner<'_>,
    backlog: Backlog,
    peers: &[PeerSpec],
) -> Result<(), CaseError> {
    let ids = Vec::from_iter(peers.iter().map(|peer| &peer.id));
    runner.play(json!({"at": BACKLOG_AT, "silence": ids}))?;

    match (backlog, peers) {
        (Backlog::Orphans, [.., writer]) => receive_orphans(runner, writer)?,
        (Backlog::MixedWrites, _) => write_mixed(runner)?,
        _ => (0..BACKLOG).try_for_each(|number| write(runner, &format!("key-{number}")))?,
    }
    runner.play(json!({"at": STOP_AT, "expect": {}}))
}

fn write(runner: &mut TimelineRunner<'_>, key: &str) -> Result<(), CaseError> {
    runner.command("set", json!({"key": key, "value": 1}))
}

/// Of every ten keys, one is a registration and one is deleted again.
fn write_mixed(runner: &mut TimelineRunner<'_>) -> Result<(), CaseError> {
    for number in 0..REPEATED_WRITES.size() + BACKLOG {
        let key = format!("key-{number}");
        runner.command("set", json!({"key": key, "value": 1, "registered": number % 10 == 0}))?;
        if number % 10 == 1 {
            runner.command("delete", json!({"key": key}))?;
        }
    }
    Ok(())
}

fn receive_orphans(runner: &mut TimelineRunner<'_>, writer: &PeerSpec) -> Result<(), CaseError> {
    let orphan = |number| (format!("key-{number}"), entry(json!(1), WALL, &writer.id));
    for first in (0..BACKLOG).step_by(ENTRIES_PER_GOSSIP) {
        let entries = Map::from_iter((first..first + ENTRIES_PER_GOSSIP).map(orphan));
        runner.receive_now(writer.address, "GOSSIP", json!({"localData": entries}))?;
    }
    runner.receive_now(writer.address, "MEMBERSHIP", json!({}))
}

fn check_stop(
    runner: &mut TimelineRunner<'_>,
    stop: Stop,
    replying: &[PeerSpec],
) -> Result<(), CaseError> {
    let mut delivered = DeliveredEntries::default();
    runner.stop()?;

    while runner.has_unsent_entries() && runner.now().mono < STOP_AT + MAX_WAIT - REPLY_PERIOD {
        let at = runner.now().mono + REPLY_PERIOD;
        runner.play(json!({"at": at}))?;
        if stop.has_writer {
            write(runner, &format!("late-{at}"))?;
        }

        for sent in std::mem::take(&mut runner.sent) {
            if let Some(peer) = replying.iter().find(|peer| peer.address == sent.to) {
                reply(runner, peer, &sent, &mut delivered)?;
            }
        }
    }

    let last = &replying[0];
    runner.receive_now(last.address, "GOSSIP", json!({"localData": delivered.add(last)}))?;
    runner.play(json!({"at": runner.now().mono, "expect": {"entries": delivered.0}}))
}

/// Replies to a probe with a new entry, and to a SYNC request with an entry that shows a difference.
fn reply(
    runner: &mut TimelineRunner<'_>,
    peer: &PeerSpec,
    sent: &SentDatagram,
    delivered: &mut DeliveredEntries,
) -> Result<(), CaseError> {
    let asked = &sent.message["data"];
    if sent.is_probe() {
        let entries = delivered.add(peer);
        let data = json!({"pingId": asked["pingId"], "heartbeats": {}, "localData": entries});
        runner.receive_now(peer.address, "PONG", data)
    } else if sent.kind().is_sync_request() {
        let prefix = asked["prefix"].as_str().unwrap_or_default();
        let data = json!({"prefix": prefix, "localData": delivered.first_below(prefix)});
        runner.receive_now(peer.address, "SYNC", data)
    } else {
        Ok(())
    }
}

/// The entries that the members have sent to the stopping node, by key.
#[derive(Default)]
struct DeliveredEntries(Map<String, Value>);

impl DeliveredEntries {
    /// Returns the `localData` with one more entry of this writer.
    fn add(&mut self, writer: &PeerSpec) -> Value {
        let key = format!("new-{}", self.0.len());
        let entry = entry(json!(1), WALL, &writer.id);
        self.0.insert(key.clone(), entry.clone());
        json!({key: entry})
    }

    /// Returns the `localData` with the first entry, if it lies below the prefix. The node has that
    /// entry already, so it has no reason to ask again.
    fn first_below(&self, prefix: &str) -> Value {
        let first = self.0.iter().take(1).filter(|(key, _)| path(key).starts_with(prefix));
        first.map(|(key, entry)| (key.clone(), entry.clone())).collect()
    }
}
