//! Chapter 18 in virtual time: the `leases` field of every message, including full ones.

use serde_json::{Map, Value, json};

use crate::cases::adapter::shared::timelines::uncompressed_if_possible;
use crate::cases::seed::Seed;
use crate::cases::{Case, Needs, declare, noise};
use crate::implementation::Adapter;
use crate::oracle::store::path;
use crate::oracle::{LeaseItem, MAX_INTEGER, sealed};
use crate::spec::fixtures::numbered_peers;
use crate::spec::message::registration;
use crate::verdict::CaseError;
use crate::virtual_time::{TimelineRunner, WALL, config, run_timeline, sent_instead};

const RULE: &str = "MGP1-LEA-004";
const LEASE: u64 = 5_000;
const WRITTEN_AT: u64 = 1_000;
/// A broadcast needs no `leases`, so it must be over before the datagrams are checked.
const BROADCAST_OVER: u64 = 1_500;
/// A periodic GOSSIP comes within 1,100 ms (MGP1-DIS-001), while the entries are still recent.
const GOSSIP_SENT: u64 = BROADCAST_OVER + 1_200;

pub(crate) fn cases(seed: Seed) -> Vec<Case> {
    vec![named(), full_messages(), sealed(), single_entry(seed)]
}

fn named() -> Case {
    let case = declare(
        "MGP1-LEA-004/named",
        "does not tell a new node how long it shows the services of an agent",
    )
    .describe(describe_leases("A node with default settings has one member"));
    case.through_adapter(Needs::Core, |adapter| check_leases(adapter, &Map::new(), 1))
}

fn full_messages() -> Case {
    let case = declare(
        "MGP1-LEA-004/full-messages",
        "leaves items out of a full message, or does not count them toward its size",
    )
    .also(&["MGP1-FRM-002"])
    .describe(describe_leases("A node with default settings has 24 members"));
    case.through_adapter(Needs::Core, |adapter| check_leases(adapter, &Map::new(), 24))
}

fn sealed() -> Case {
    let case = declare(
        "MGP1-LEA-004/sealed",
        "does not put `leases` into the GOSSIP that carries recent entries when it has keys",
    )
    .needs_profile("sealed")
    .describe(describe_leases("A node with one key has one member"));
    case.through_adapter(Needs::Core, |adapter| {
        check_leases(adapter, &config(json!({"keys": sealed::key_line(0)})), 1)
    })
}

fn describe_leases(setup: &str) -> String {
    format!(
        "{setup}. Each member has an id of 64 characters and a `lease` of {LEASE} ms, and at \
         {WRITTEN_AT} ms the node gets one registration of each. At {BROADCAST_OVER} ms a member \
         sends a GOSSIP with a `pingId` and a SYNC request with empty `digests`, and the node runs \
         until {GOSSIP_SENT} ms. The answer, the response and the node's next probe must each \
         bring registrations, in a separate GOSSIP where MGP1-SEA-002 requires that. Each message \
         with a registration must stay within `maxPacketSize`, and have an item in `leases` with \
         the writer's whole `lease` and its `updated`."
    )
}

fn check_leases(
    adapter: &mut dyn Adapter,
    settings: &Map<String, Value>,
    writer_count: u16,
) -> Result<(), CaseError> {
    let mut writers = numbered_peers(writer_count);
    for writer in &mut writers {
        // A path is a hash, so the ids are long and hardly compress.
        writer.id = path(&writer.id);
        writer.lease = json!(LEASE);
    }
    let member = writers[0].address;

    run_timeline(adapter, RULE, settings, WALL, &writers, |runner| {
        runner.play(json!({"at": WRITTEN_AT}))?;
        let mut entries = Map::new();
        for writer in &writers {
            entries.insert(writer.id.clone(), registration(json!(1), WALL, &writer.id));
        }
        runner.receive_now(member, "GOSSIP", json!({"localData": entries}))?;
        runner.play(json!({"at": BROADCAST_OVER, "expect": {}}))?;

        runner.receive_now(member, "GOSSIP", json!({"pingId": "q"}))?;
        check_items(runner, "an answer with recent entries")?;

        runner.receive_now(member, "SYNC", json!({"prefix": "", "digests": {}}))?;
        check_items(runner, "a SYNC response")?;

        runner.advance(GOSSIP_SENT)?;
        check_items(runner, "a probe with recent entries")
    })
}

/// Checks that the node has sent registrations, each with an item for its writer.
fn check_items(runner: &mut TimelineRunner<'_>, what: &str) -> Result<(), CaseError> {
    let wanted = LeaseItem { time: LEASE, cutoff: WALL };
    let mut has_registrations = false;
    let datagrams = std::mem::take(&mut runner.sent);
    for sent in &datagrams {
        let entries = sent.message["data"]["localData"].as_object().into_iter().flatten();
        for writer in entries.filter_map(|(_, entry)| entry["sourceNode"].as_str()) {
            has_registrations = true;
            let item = sent.extensions.leases.get(writer);
            let expected = format!("the item {wanted} for {writer} in the `leases` of {what}");
            let actual = item.map_or("no valid item".to_owned(), LeaseItem::to_string);
            runner.expect(expected).showing(sent).that(item == Some(&wanted), actual)?;
        }
    }

    runner
        .expect(format!("{what} that has a registration and `leases`"))
        .that_or(has_registrations, sent_instead(&datagrams))
}

fn single_entry(seed: Seed) -> Case {
    let case = declare(
        "MGP1-LEA-004/single-entry",
        "never sends a large registration, because it does not fit beside `leases`",
    )
    .describe(
        "A node has a `maxPacketSize` of 1150, an id of 64 characters, a cluster name of 32, a \
         long IPv6 address, a wall clock of 16 digits, and a `compressionThreshold` of 16384 \
         unless it refuses that setting. A member with an equally long id and a `lease` of 2^53−1 \
         sends a registration of 640 bytes. It then requests the first 63 digits of that key's \
         path. Uncompressed, the response fits only without `leases`, and it must still contain \
         the registration.",
    );
    case.through_adapter(Needs::Core, move |adapter| check_single_entry(adapter, seed))
}

fn check_single_entry(adapter: &mut dyn Adapter, seed: Seed) -> Result<(), CaseError> {
    /// A wall clock with 16 digits.
    const LATE: u64 = 1 << 52;
    const NETWORK: &str = "2001:db8:1111:2222:3333:4444:5555";
    const MAX_ENTRY_SIZE: usize = 640;

    let id = path("writer");
    let cluster = &path("cluster")[..32];
    let address = format!("[{NETWORK}:7777]:9001");
    let settings = config(json!({
        "nodeId": path("node"), "cluster": cluster, "host": format!("{NETWORK}:6666"),
        "maxPacketSize": 1_150, "seeds": [address],
    }));

    let empty_entry =
        format!(r#""k":{{"registered":true,"sourceNode":"{id}","timestamp":{LATE},"value":""}}"#);
    let value = noise(&mut seed.rng("single entry"), MAX_ENTRY_SIZE - empty_entry.len());
    let gossip = json!({"localData": {"k": registration(json!(value), LATE, &id)}});
    let answer = json!({"pingId": {"$pingId": [address, 1]}, "heartbeats": {}});
    let request = json!({"prefix": path("k")[..63], "digests": {}});

    let check = |runner: &mut TimelineRunner<'_>| {
        for (kind, data) in [("PONG", &answer), ("GOSSIP", &gossip), ("SYNC", &request)] {
            let message = json!({
                "type": kind, "senderId": id, "cluster": cluster, "lease": MAX_INTEGER, "data": data,
            });
            runner.play(json!({"at": 100, "receive": {"from": address, "message": message}}))?;
        }

        let response = json!({"type": "SYNC", "data": {"localData": {"k": {"registered": true}}}});
        let expected = json!({"sent": [{"message": response}]});
        runner.play(json!({"at": 100, "requirement": RULE, "expect": expected}))
    };
    uncompressed_if_possible(&settings, |settings| {
        run_timeline(adapter, "MGP1-SYN-004", settings, LATE, &[], check)
    })
}
