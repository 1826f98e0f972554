//! The protocol without I/O, in virtual time: one case for each merge, digest and timeline vector.

use rand::seq::SliceRandom;
use serde_json::{Map, Value, json};

use crate::cases::seed::Seed;
use crate::cases::{Case, Level, Needs, declare};
use crate::checks::expect;
use crate::implementation::{Adapter, AdapterError};
use crate::oracle::varying_bits;
use crate::spec::fixtures::{
    Digest, Expect, Kind, Merge, Timeline, Vector, WaitingTimeline, load, numbered_peers, one_peer,
};
use crate::spec::message;
use crate::verdict::CaseError;
use crate::virtual_time::{SentDatagram, TimelineRunner, WALL, run_timeline};

/// Orders of a merge vector that are tried.
const ORDERS: usize = 24;

/// `repetitions` of each timeline, with different random seeds.
pub(super) fn cases(seed: Seed, repetitions: usize) -> Vec<Case> {
    let run = move |rule: &str, vector: &WaitingTimeline, adapter: &mut dyn Adapter| {
        timeline(rule, vector, seed, repetitions, adapter)
    };
    let timelines = load::<WaitingTimeline>().0.into_iter().map(|vector| {
        let to_check = checked_by_steps(&vector);
        let is_conditional = needs_optional_feature(&vector.data.timeline);
        Case { is_conditional, ..case_checking(to_check, Needs::Core, vector, run) }
    });
    let merge = move |rule: &str, vector: &Merge, adapter: &mut dyn Adapter| {
        merge(rule, vector, seed, adapter)
    };
    let merges = load::<Merge>().0.into_iter().map(|vector| case(Needs::Core, vector, merge));
    let digest_case = |vector| Case { is_conditional: true, ..case(Needs::Core, vector, digest) };
    let digests = load::<Digest>().0.into_iter().map(digest_case);
    let written = [order(), jitter(), restarted(), metadata(), syncs_soon()];
    [first_member()]
        .into_iter()
        .chain(merges)
        .chain(timelines)
        .chain(digests)
        .chain(written)
        .collect()
}

/// A node need not announce a lease, and an adapter need not have the operation `stop`.
fn needs_optional_feature(timeline: &Timeline) -> bool {
    timeline.config.contains_key("lease") || timeline.steps.iter().any(|step| step.stop)
}

/// Nearly every other case needs a member, so the runner skips them if this case fails.
fn first_member() -> Case {
    let case = declare("MGP1-LIV-003/first-member", "does not add a seed that answers its probe")
        .also(&["MGP1-LIV-014"])
        .at_level(Level::Basic);
    case.through_adapter(Needs::Core, |adapter| {
        let peers = one_peer();
        run_timeline(adapter, "MGP1-LIV-003", &Map::new(), WALL, &peers, |runner| {
            runner.advance(2_000)?;
            let probe = runner.sent.iter().find(|sent| sent.is_probe());
            expect("MGP1-LIV-014", "a probe to the seed").some(probe, "none")?;
            let members = runner.ask("state", json!({}))?["members"].take();
            let is_member = members.get(peers[0].address.to_string()).is_some();
            runner
                .expect("a seed that has answered a probe to be a member")
                .that(is_member, format!("the members {members}"))
        })
    })
}

/// The limit for metadata is 512 bytes, not 512 characters.
fn metadata() -> Case {
    let case = declare("MGP1-MSG-004/metadata", "a node whose every answer is rejected");
    case.through_adapter(Needs::Core, |adapter| {
        const RULE: &str = "MGP1-MSG-004";
        let start = |adapter: &mut dyn Adapter, text: String| {
            // `{"m":"…"}` has eight bytes beside the text.
            let config = json!({"metadata": {"m": text}});
            let config = config.as_object().cloned().unwrap_or_default();
            run_timeline(adapter, RULE, &config, WALL, &one_peer(), |_| Ok(()))
        };
        start(adapter, "x".repeat(504))?;
        for text in ["x".repeat(505), "é".repeat(253)] {
            let expected = format!("`create` refused with {} bytes of metadata", text.len() + 8);
            let has_started = match start(adapter, text) {
                Err(CaseError::Adapter(AdapterError::Refused { code, .. }))
                    if code == "bad-request" =>
                {
                    false
                }
                started => started.map(|()| true)?,
            };
            expect(RULE, expected).that(!has_started, "it started")?;
        }
        Ok(())
    })
}

/// The first exchange begins when there is a member, and the next one a round after one that
/// brought something.
fn syncs_soon() -> Case {
    let case = declare("MGP1-SYN-008/soon", "newcomers that wait for their entries");
    case.through_adapter(Needs::Core, exchanges_begin_soon)
}

fn exchanges_begin_soon(adapter: &mut dyn Adapter) -> Result<(), CaseError> {
    run_timeline(adapter, "MGP1-SYN-008", &Map::new(), WALL, &one_peer(), |runner| {
        let within = 1_000 + runner.tolerance();
        let begins = |runner: &mut TimelineRunner<'_>| {
            runner
                .expect(format!("a SYNC request for the empty prefix within {within} ms"))
                .that(runner.sent.iter().any(SentDatagram::starts_exchange), "none")
        };
        runner.wait_for(within, begins)?;
        runner.sent.clear();
        let data = json!({"prefix": "", "localData": {"k": message::entry(json!(1), WALL, "p1")}});
        runner.receive_now(one_peer()[0].address, "SYNC", data)?;
        runner.wait_for(within, begins)
    })
}

/// Time and `pingId` of each GOSSIP in half a minute, after the node has joined its only peer.
fn gossips(
    adapter: &mut dyn Adapter,
    rule: &str,
    seed: u64,
) -> Result<Vec<(u64, Value)>, CaseError> {
    let mut gossips = Vec::new();
    let config = Map::from_iter([("randomSeed".to_owned(), json!(seed))]);
    run_timeline(adapter, rule, &config, WALL, &one_peer(), |runner| {
        runner.advance(33_000)?;
        let sent =
            runner.sent.iter().filter(|sent| sent.at > 3_000 && sent.message["type"] == "GOSSIP");
        gossips.extend(sent.map(|sent| (sent.at, sent.message["data"]["pingId"].clone())));
        runner
            .expect("a probe in each round")
            .that(gossips.len() >= 20, format!("{} in 30 s", gossips.len()))
    })?;
    Ok(gossips)
}

fn jitter() -> Case {
    let case = declare("MGP1-DIS-001/jitter", "rounds at an exact interval, in step for ever");
    case.through_adapter(Needs::Core, |adapter| {
        const RULE: &str = "MGP1-DIS-001";
        let times: Vec<u64> = gossips(adapter, RULE, 1)?.iter().map(|(at, _)| *at).collect();
        let mut gaps: Vec<u64> = times.windows(2).map(|pair| pair[1] - pair[0]).collect();
        gaps.sort_unstable();
        gaps.dedup();
        let is_right = gaps.len() > 3 && gaps[0] >= 899 && gaps[gaps.len() - 1] <= 1_101;
        let expected = "rounds 900 to 1,100 ms apart, at random";
        expect(RULE, expected).that(is_right, format!("{gaps:?} ms"))
    })
}

/// With two members, a random choice sometimes picks the same member twice in a row.
fn order() -> Case {
    let case =
        declare("MGP1-DIS-001/order", "gossips with its members in the same order again and again");
    case.through_adapter(Needs::Core, |adapter| {
        const RULE: &str = "MGP1-DIS-001";
        let peers = numbered_peers(2);
        run_timeline(adapter, RULE, &Map::new(), WALL, &peers, |runner| {
            runner.advance(33_000)?;
            let rounds = runner.sent.iter().filter(|sent| {
                sent.at > 3_000
                    && sent.message["type"] == "GOSSIP"
                    && sent.message["data"]["pingId"] != Value::Null
            });
            let turns: Vec<_> = rounds.map(|sent| sent.to).collect();
            let is_random = turns.windows(2).any(|pair| pair[0] == pair[1]);
            runner
                .expect("a random member in each round")
                .that(is_random, "two members strictly in turn")
        })
    })
}

fn restarted() -> Case {
    let case = declare("MGP1-ENV-007/restarted", "a pingId that comes again after a restart");
    case.through_adapter(Needs::Core, |adapter| {
        const RULE: &str = "MGP1-ENV-007";
        let first = gossips(adapter, RULE, 1)?;
        let second = gossips(adapter, RULE, 2)?;
        let repeated = second.iter().find(|(_, id)| first.iter().any(|(_, known)| known == id));
        expect(RULE, "other pingIds in each run")
            .none(repeated, |(_, id)| format!("{id} in two"))?;
        let ids = first.iter().chain(&second).filter_map(|(_, id)| id.as_str());
        // A few dozen samples do not show every character in every place, so fewer bits vary.
        let bits = varying_bits(&ids.collect::<Vec<_>>());
        expect(RULE, "pingIds with 64 random bits")
            .that(bits >= 48.0, format!("only {bits:.0} bits vary in 30 s"))
    })
}

/// The case of a vector for an adapter.
pub(super) fn case<D: Kind + Send + Sync + 'static>(
    needs: Needs,
    vector: Vector<D>,
    run: impl Fn(&str, &D, &mut dyn Adapter) -> Result<(), CaseError> + Send + Sync + 'static,
) -> Case {
    case_checking(vector.requirements[..1].to_vec(), needs, vector, run)
}

/// Returns the requirement of each step of a timeline that expects something.
fn checked_by_steps(vector: &Vector<WaitingTimeline>) -> Vec<String> {
    let steps = vector.data.timeline.steps.iter();
    steps
        .filter(|step| step.expect.as_ref().is_some_and(|expect| *expect != Expect::default()))
        .map(|step| step.requirement.as_ref().unwrap_or(&vector.requirements[0]).clone())
        .collect()
}

fn case_checking<D: Kind + Send + Sync + 'static>(
    to_check: Vec<String>,
    needs: Needs,
    vector: Vector<D>,
    run: impl Fn(&str, &D, &mut dyn Adapter) -> Result<(), CaseError> + Send + Sync + 'static,
) -> Case {
    let Vector { id, requirements, fault, data } = vector;
    let rule = requirements[0].clone();

    declare(&id, &fault)
        .of_vector(requirements, to_check)
        .through_adapter(needs, move |adapter| run(&rule, &data, adapter))
}

/// Runs a timeline with several random seeds, the last of which is the largest valid seed.
fn timeline(
    rule: &str,
    vector: &WaitingTimeline,
    seed: Seed,
    repetitions: usize,
    adapter: &mut dyn Adapter,
) -> Result<(), CaseError> {
    let seeds = [seed.number("timeline"), seed.number("timeline again"), (1 << 53) - 1];
    let Timeline { config, wall, peers, .. } = &vector.timeline;
    for seed in seeds.into_iter().take(repetitions) {
        let mut config = config.clone();
        config.insert("randomSeed".to_owned(), json!(seed));
        run_timeline(adapter, rule, &config, *wall, peers, |runner| runner.run(vector))?;
    }
    Ok(())
}

fn merge(
    rule: &str,
    vector: &Merge,
    seed: Seed,
    adapter: &mut dyn Adapter,
) -> Result<(), CaseError> {
    for order in orders(vector.local_data.len(), seed) {
        run_timeline(adapter, rule, &vector.config, vector.wall, &one_peer(), |runner| {
            for _ in 0..2 {
                order.iter().try_for_each(|index| tell(runner, &vector.local_data[*index]))?;
                // A node may apply the limits of its store in its next tick.
                runner.check_within(runner.tolerance(), &vector.expect)?;
            }
            Ok(())
        })
        .map_err(|error| {
            error.map_actual(|actual| format!("{actual} (messages in the order {order:?})"))
        })?;
    }
    Ok(())
}

/// The first peer sends these entries in a GOSSIP.
pub(super) fn tell(runner: &mut TimelineRunner<'_>, entries: &Value) -> Result<(), CaseError> {
    let peer = &one_peer()[0];
    let data = json!({"localData": entries});
    let (updated, wall) = (runner.created(), runner.now().wall);
    let gossip = message::envelope("GOSSIP", &peer.id, peer.address, updated, wall, data);
    runner.deliver(peer.address, gossip.to_string().as_bytes())
}

/// The given order, its reverse, and others by chance.
fn orders(count: usize, seed: Seed) -> Vec<Vec<usize>> {
    let mut rng = seed.rng("merge: orders");
    let given: Vec<usize> = (0..count).collect();
    let mut orders = vec![given.clone(), given.iter().rev().copied().collect()];
    for _ in orders.len()..ORDERS {
        let mut order = given.clone();
        order.shuffle(&mut rng);
        orders.push(order);
    }
    orders.sort();
    orders.dedup();
    orders
}

fn digest(rule: &str, vector: &Digest, adapter: &mut dyn Adapter) -> Result<(), CaseError> {
    let mut is_offered = true;
    let result = run_timeline(adapter, rule, &vector.config, vector.wall, &one_peer(), |runner| {
        // One entry at a time always fits into a datagram.
        for (key, entry) in &vector.local_data {
            tell(runner, &Value::Object(Map::from_iter([(key.clone(), entry.clone())])))?;
        }
        for (prefix, wanted) in &vector.digests {
            let answer = match runner.ask("digest", json!({"prefix": prefix})) {
                Err(error) if error.is_unknown_op() => {
                    is_offered = false;
                    return Ok(());
                }
                answer => answer?,
            };
            runner
                .expect(format!("{wanted} for the prefix {prefix:?}"))
                .that(answer["digest"] == *wanted, answer["digest"].to_string())?;
        }
        Ok(())
    });
    if is_offered {
        result
    } else {
        Err(CaseError::Skipped("its adapter does not offer digest".to_owned()))
    }
}
