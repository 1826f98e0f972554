//! MGP1-REC-013 in virtual time: the order of the partners of many exchanges.

use serde_json::{Map, Value, json};

use crate::cases::{Case, Needs, declare};
use crate::checks::expect;
use crate::implementation::Adapter;
use crate::spec::fixtures::numbered_peers;
use crate::spec::message::entry;
use crate::verdict::CaseError;
use crate::virtual_time::{WALL, config, run_timeline};

const TWO_DAYS: u64 = 2 * 86_400_000;
/// The virtual times at which the members' clocks can go wrong, in milliseconds.
const FROM_THE_START: u64 = 0;
const AFTER_INITIAL_SYNC: u64 = 5_000;
/// How long after the change both members have answered a probe, so that the node knows their
/// clocks.
const SETTLING_TIME: u64 = 8_000;
/// For how long the suite then records the partners.
const WATCH_TIME: u64 = 32_000;
const SYNC_INTERVAL: u64 = 2_000;
/// How many of the 16 exchanges that are due the node must start. A node that is a tick late each
/// time starts 14. A node that chooses at random alternates this often in one of 2,048 runs.
const MIN_EXCHANGES: usize = 12;

pub(crate) fn cases() -> Vec<Case> {
    let fast_clock = json!({"clock": TWO_DAYS, "sync": {}});
    let skipped = json!({"k": entry(json!(1), WALL + TWO_DAYS, "w")});

    vec![
        case(
            "MGP1-REC-013/future-dated-responses",
            "asks the same member again after its response was future-dated",
            "From the start, their clocks are two days ahead, and they send empty SYNC responses.",
            FROM_THE_START,
            fast_clock.clone(),
        ),
        case(
            "MGP1-REC-013/skipped-entries",
            "changes its partner after MGP1-REC-006 but not after MGP1-REC-011",
            "From the start, their `updated` is two days ahead although their clocks are right, \
             and their SYNC responses have an entry that is dated two days ahead, so the node \
             should stay unsynchronized.",
            FROM_THE_START,
            json!({"updated": WALL + TWO_DAYS, "sync": {"": {"localData": skipped}}}),
        ),
        case(
            "MGP1-REC-013/already-synchronized",
            "changes its partner only until it is synchronized",
            "They send empty SYNC responses, so the node becomes synchronized, and at 5 s their \
             clocks jump two days ahead.",
            AFTER_INITIAL_SYNC,
            fast_clock,
        ),
    ]
}

#[track_caller]
fn case(id: &str, fault: &str, situation: &str, from: u64, skew: Value) -> Case {
    let start = from + SETTLING_TIME;
    let case = declare(id, fault).describe(format!(
        "A node with a `syncInterval` of {SYNC_INTERVAL} ms has two members. {situation} No \
         exchange with them is then complete. In the {WATCH_TIME} ms after {start} ms, the node \
         must send at least {MIN_EXCHANGES} SYNC requests for the empty prefix, and should never \
         send two in a row to the same member."
    ));
    case.through_adapter(Needs::Core, move |adapter| check_alternates(adapter, from, &skew))
}

/// At the time `from`, both members get the settings `skew`.
fn check_alternates(adapter: &mut dyn Adapter, from: u64, skew: &Value) -> Result<(), CaseError> {
    let mut peers = numbered_peers(2);
    // A node can complete an exchange before the first step, so the members may not respond yet.
    for peer in &mut peers {
        peer.sync = if from == FROM_THE_START { None } else { Some(Map::new()) };
    }
    let change: Value = peers.iter().map(|peer| (peer.address.to_string(), skew.clone())).collect();
    let settings = config(json!({"syncInterval": SYNC_INTERVAL}));

    run_timeline(adapter, "MGP1-REC-013", &settings, WALL, &peers, |runner| {
        runner.play(json!({"at": from, "change": change}))?;
        runner.play(json!({"at": from + SETTLING_TIME, "expect": {}}))?;
        let has_only_skewed_entries = from == FROM_THE_START && skew["clock"].is_null();
        if has_only_skewed_entries {
            // Otherwise the exchanges are complete for this node, and MGP1-REC-013 does not apply.
            let step = json!({
                "at": SETTLING_TIME, "requirement": "MGP1-REC-011",
                "expect": {"synchronized": false},
            });
            runner.play(step)?;
        }
        runner.advance(from + SETTLING_TIME + WATCH_TIME)?;

        let requests: Vec<_> = runner.sent.iter().filter(|sent| sent.starts_exchange()).collect();
        expect("MGP1-SYN-001", "an exchange every 2 s")
            .that(requests.len() >= MIN_EXCHANGES, format!("{} in 32 s", requests.len()))?;

        let repeated =
            requests.array_windows().find(|[one, next]| one.to == next.to).map(Vec::from);
        runner
            .expect("the other member as the partner after an exchange that was not complete")
            .showing(&repeated)
            .none(repeated.as_ref(), |pair| {
                format!("requests to {} at {} and {} ms", pair[0].to, pair[0].at, pair[1].at)
            })
    })
}
