//! Many senders, candidates, members or prefixes wait for the node at once.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::ops::Range;

use serde_json::{Value, json};

use super::{MANY, MAX_MEMBERS, expect_each, wait};
use crate::cases::adapter::shared::timelines::JOINED_AT;
use crate::cases::{Case, Needs, declare};
use crate::checks::expect;
use crate::spec::fixtures::{Arrival, one_peer};
use crate::spec::limits::{CANDIDATES, NEIGHBORS, PREFIX};
use crate::spec::message::registration;
use crate::spec::parameters;
use crate::verdict::{CaseError, MessageKind};
use crate::virtual_time::{
    SentDatagram, TimelineRunner, WALL, claims, config, run_timeline, sent_instead,
};

/// The time for all candidates to take their turns. With 32 probes per half `gossipInterval` and
/// late timers, that takes 27 seconds.
const JOIN_TIME: u64 = 60_000;

pub(super) fn cases() -> Vec<Case> {
    vec![senders(), cluster(), full_list(), remembered(), prefixes()]
}

fn senders() -> Case {
    const RULE: &str = "MGP1-DIS-005";
    /// To save time, only every seventh host sends again, including the first and the last.
    const STRIDE: usize = 7;

    let case = declare(
        "MGP1-DIS-005/at-scale",
        "remembers too few of the addresses that it probed",
    )
    .also(&["MGP1-LIV-005"])
    .describe(format!(
        "{MANY} unknown hosts each send a GOSSIP, and the node must probe each of them. In the \
             same millisecond, some send another GOSSIP, and the node must not probe them again."
    ));
    case.through_adapter(Needs::Core, |adapter| {
        // A node may forget any address to remember no more than `maxMembers` (MGP1-LIV-007).
        let settings = config(json!({"maxMembers": MAX_MEMBERS}));
        run_timeline(adapter, RULE, &settings, WALL, &one_peer(), |runner| {
            wait(runner, JOINED_AT)?;
            let hosts = addresses();
            let mut probed_after_gossips = |stride| {
                for number in (0..MANY).step_by(stride) {
                    runner.receive_now(address(number), "GOSSIP", json!({}))?;
                }
                wait(runner, 0)?;
                Ok::<_, CaseError>(take_recipients(runner, MessageKind::Ping))
            };

            let probed = probed_after_gossips(1)?;
            expect_each("MGP1-LIV-005", "a PING to each sender", &hosts, |to| probed.contains(to))?;
            let again = probed_after_gossips(STRIDE)?;
            expect_each(RULE, "no second PING to each sender", &hosts, |to| !again.contains(to))
        })
    })
}

fn cluster() -> Case {
    let case = declare(
        "MGP1-LIV-015/at-scale",
        "has room for too few candidates, members, heartbeats, neighbors or recipients",
    )
    .also(&["MGP1-LIV-003", "MGP1-LIV-008", "MGP1-DIS-003", "MGP1-STO-014"])
    .describe(format!(
        "A node has a `maxMembers` of {MAX_MEMBERS} and a `failureTimeout` of {JOIN_TIME} ms. Its \
         seed's answer names {MANY} other hosts, which the node must probe in turn. Each host \
         answers one PING, and must become a member. Then only the seed's heartbeats tell of these \
         members, and all of them must stay ALIVE. The last host sends a registration, which the \
         node must show, and broadcast to its neighbors. With the profile `membership`, the node \
         leaves, and must tell each member."
    ));
    case.through_adapter(Needs::Core, |adapter| {
        let has_membership = claims(adapter, "profiles", "membership")?;
        let settings = config(json!({"maxMembers": MAX_MEMBERS, "failureTimeout": JOIN_TIME}));
        run_timeline(adapter, "MGP1-LIV-015", &settings, WALL, &one_peer(), |runner| {
            runner.ignore_events();
            let hosts = addresses();
            name_candidates(runner, &hosts)?;
            answer_pings(runner, &hosts)?;
            expect_heartbeats_to_count(runner, &hosts)?;
            expect_relay(runner, &hosts)?;
            if !has_membership {
                return Ok(());
            }

            runner.command("leave", json!({}))?;
            let told = take_recipients(runner, MessageKind::Membership);
            let expected = "a MEMBERSHIP message to each member";
            expect_each("MGP1-LIV-019", expected, &hosts, |to| told.contains(to))
        })
    })
}

/// The seed answers its next probe with a heartbeat for each host.
fn name_candidates(runner: &mut TimelineRunner<'_>, hosts: &[String]) -> Result<(), CaseError> {
    runner.play(json!({"at": JOINED_AT, "silence": ["p1"], "expect": {}}))?;
    let ping_id = runner.wait_for(2 * parameters::default("gossipInterval"), |runner| {
        let probe = runner.sent.iter().find(|sent| sent.is_probe());
        let ping_id = probe.map(|probe| probe.message["data"]["pingId"].clone());
        expect("MGP1-DIS-001", "a probe to the seed").some_or(ping_id, sent_instead(&runner.sent))
    })?;

    let data = json!({"pingId": ping_id, "heartbeats": heartbeats(hosts)});
    runner.receive_now(one_peer()[0].address, "PONG", data)
}

/// Answers each PING until all hosts have had one. Heartbeats keep the new members ALIVE meanwhile,
/// because probes to so many silent members would take long to build.
fn answer_pings(runner: &mut TimelineRunner<'_>, hosts: &[String]) -> Result<(), CaseError> {
    let mut answered = BTreeSet::new();
    let mut last_heartbeats = runner.now().mono;
    runner.wait_for(JOIN_TIME, |runner| {
        while let Some(sent) = runner.sent.pop() {
            if sent.kind().is_ping() {
                answer(runner, &sent)?;
                answered.insert(sent.to.to_string());
            }
        }

        if runner.now().mono - last_heartbeats >= parameters::default("gossipInterval") {
            last_heartbeats = runner.now().mono;
            send_heartbeats(runner, &answered)?;
        }
        expect_each("MGP1-LIV-015", "a PING to each candidate", hosts, |to| answered.contains(to))
    })
}

/// Sends heartbeats for longer than `suspectTimeout`, and asserts that each host is an ALIVE member.
fn expect_heartbeats_to_count(
    runner: &mut TimelineRunner<'_>,
    hosts: &[String],
) -> Result<(), CaseError> {
    let end = runner.now().mono + parameters::default("suspectTimeout") + runner.tolerance();
    while runner.now().mono <= end {
        send_heartbeats(runner, hosts)?;
        wait(runner, parameters::default("gossipInterval"))?;
    }

    let members = runner.ask("state", json!({}))?["members"].take();
    let expected = "each host that has answered to be a member";
    expect_each("MGP1-LIV-003", expected, hosts, |host| members[host].is_object())?;
    let expected = "each member with a fresh heartbeat to be ALIVE";
    expect_each("MGP1-LIV-008", expected, hosts, |host| members[host]["state"] == "ALIVE")
}

/// The last host registers a key, which the node must show and broadcast to its neighbors.
fn expect_relay(runner: &mut TimelineRunner<'_>, hosts: &[String]) -> Result<(), CaseError> {
    let writer = address(MANY - 1);
    let entry = registration(json!(1), runner.now().wall, &id_of(writer));
    runner.sent.clear();
    send_as(runner, writer, "GOSSIP", json!({"localData": {"k": entry}}))?;

    let is_shown = runner.ask("get", json!({"key": "k"}))?["entry"].is_object();
    expect("MGP1-STO-014", format!("readers to see the registration of the member {writer}"))
        .that(is_shown, "no entry")?;

    // The ring is the hosts in the order of their addresses as strings, the node, and its seed. Its
    // first host has joined first, and its last two hosts are among the last to join.
    let mut ring = hosts.to_vec();
    ring.sort();
    let before = ring.split_off(MANY - NEIGHBORS.size() / 2);
    let neighbors = [before, vec![one_peer()[0].address.to_string(), ring.remove(0)]].concat();

    wait(runner, parameters::default("broadcastInterval") + runner.tolerance())?;
    let reached = take_recipients(runner, MessageKind::Broadcast);
    expect_each("MGP1-DIS-003", "a broadcast to each neighbor", &neighbors, |to| {
        reached.contains(to)
    })
}

fn full_list() -> Case {
    let limit = parameters::default("maxMembers") as usize;
    let case = declare("MGP1-LIV-007/at-scale", "has another limit than maxMembers in a long list")
        .also(&["MGP1-LIV-003"])
        .describe(format!(
            "{limit} hosts, the default `maxMembers`, each send a GOSSIP and answer the node's \
             PING. All of them must become members, and one more host must not."
        ));
    case.through_adapter(Needs::Core, move |adapter| {
        run_timeline(adapter, "MGP1-LIV-007", &config(json!({})), WALL, &[], |runner| {
            runner.ignore_events();
            for group in groups(limit + 1) {
                join(runner, group)?;
            }

            let members = runner.ask("state", json!({}))?["members"].take();
            let expected = "each host that has answered to be a member";
            let hosts = &addresses()[..limit];
            expect_each("MGP1-LIV-003", expected, hosts, |host| members[host].is_object())?;
            let surplus = address(limit).to_string();
            expect("MGP1-LIV-007", format!("at most {limit} members"))
                .that(members[&surplus].is_null(), format!("{surplus} as one more"))
        })
    })
}

fn remembered() -> Case {
    /// A node that lacks room forgets its oldest or its newest addresses, so the case watches this
    /// many at each end.
    const WATCHED: usize = 16;
    /// This many random probes miss one of the two ends with a probability of about 10^-10.
    const PROBES: u64 = 1_500;

    let limit = parameters::default("maxMembers") as usize;
    let interval = parameters::default("gossipInterval");
    let case = declare("MGP1-LIV-016/at-scale", "remembers too few addresses").describe(format!(
        "{limit} hosts, the default `maxMembers`, join in groups. Each group falls silent, and is \
         removed. Within {PROBES} `gossipInterval`s, the node must then probe one of the first \
         {WATCHED} hosts, and one of the last {WATCHED}."
    ));
    // The shortest timeouts save most of the probes to silent members.
    let settings = config(json!({
        "suspectTimeout": interval + 1, "failureTimeout": interval + 2, "deadRetention": 0,
    }));
    case.through_adapter(Needs::Core, move |adapter| {
        run_timeline(adapter, "MGP1-LIV-016", &settings, WALL, &[], |runner| {
            runner.ignore_events();
            for group in groups(limit) {
                join(runner, group)?;
                // One late tick can mark the members DEAD, and another can remove them.
                wait(runner, interval + 3 + 2 * runner.tolerance())?;
            }

            let hosts = addresses();
            let ends = [("first", &hosts[..WATCHED]), ("last", &hosts[limit - WATCHED..limit])];
            let expected = format!("probes of the first and the last of {limit} removed members");
            let mut probed = BTreeSet::new();
            runner.sent.clear();
            runner.wait_for(PROBES * (interval + runner.tolerance()), |runner| {
                probed.extend(take_recipients(runner, MessageKind::Ping));
                let count = probed.len();
                let is_forgotten = |end: &[String]| !end.iter().any(|host| probed.contains(host));
                let forgotten = ends.iter().find(|(_, end)| is_forgotten(end));
                runner.expect(&expected).none(forgotten, |(name, _)| {
                    format!("probes of {count} addresses, but of none of the {name} {WATCHED}")
                })
            })
        })
    })
}

/// Splits the numbers of `count` hosts into groups for which a node can keep its probes open.
fn groups(count: usize) -> impl Iterator<Item = Range<usize>> {
    let size = CANDIDATES.size();
    (0..count).step_by(size).map(move |first| first..count.min(first + size))
}

/// Each of these hosts sends a GOSSIP, and answers the node's PING.
fn join(runner: &mut TimelineRunner<'_>, numbers: Range<usize>) -> Result<(), CaseError> {
    let hosts = Vec::from_iter(numbers.map(address));
    runner.sent.clear();
    for host in &hosts {
        send_as(runner, *host, "GOSSIP", json!({}))?;
    }
    wait(runner, 0)?;

    for sent in std::mem::take(&mut runner.sent) {
        if sent.kind().is_ping() && hosts.contains(&sent.to) {
            answer(runner, &sent)?;
        }
    }
    Ok(())
}

fn answer(runner: &mut TimelineRunner<'_>, ping: &SentDatagram) -> Result<(), CaseError> {
    send_as(runner, ping.to, "PONG", json!({"pingId": ping.message["data"]["pingId"]}))
}

/// Delivers a message of a host that is not a scripted peer.
fn send_as(
    runner: &mut TimelineRunner<'_>,
    host: SocketAddr,
    kind: &str,
    data: Value,
) -> Result<(), CaseError> {
    let message = Some(json!({"type": kind, "senderId": id_of(host), "data": data}));
    runner.receive(&Arrival { from: host, message, datagram: None })
}

fn id_of(host: SocketAddr) -> String {
    format!("at-{host}")
}

fn prefixes() -> Case {
    const RULE: &str = "MGP1-SYN-005";
    const DIGITS: &str = "0123456789abcdef";
    /// Each of these responses closes one prefix and opens sixteen, whichever prefix the node has
    /// chosen. A fixed tree would be narrow for a node that goes depth first.
    const WIDE_RESPONSES: usize = MANY.div_ceil(DIGITS.len() - 1);
    /// Ten of these are enough for a node that sends one request per `gossipInterval`, which must
    /// otherwise give up the exchange (MGP1-SYN-006).
    const SYNC_INTERVAL: u64 = 120_000;

    let case = declare("MGP1-SYN-005/at-scale", "has room for too few prefixes to request")
        .describe(format!(
            "The node's only member names all sixteen digits in its first {WIDE_RESPONSES} \
             responses, which makes about {MANY} prefixes wait. Its other responses are empty. The \
             node must request each prefix, in any order and with any number of open requests."
        ));
    case.through_adapter(Needs::Core, |adapter| {
        let settings = config(json!({"syncInterval": SYNC_INTERVAL}));
        run_timeline(adapter, RULE, &settings, WALL, &one_peer(), |runner| {
            let mut open = BTreeSet::from([String::new()]);
            let mut wide_responses = 0;
            let mut patience = SYNC_INTERVAL + runner.tolerance();
            while !open.is_empty() {
                for prefix in runner.wait_for(patience, |runner| take_requests(runner, &open))? {
                    let is_open = open.remove(&prefix);
                    let can_grow = is_open && prefix.len() < PREFIX.size();
                    let mut data = json!({"prefix": prefix});
                    if can_grow && wide_responses < WIDE_RESPONSES {
                        wide_responses += 1;
                        open.extend(DIGITS.chars().map(|digit| format!("{prefix}{digit}")));
                        data["more"] = json!(DIGITS);
                    }
                    runner.receive_now(one_peer()[0].address, "SYNC", data)?;
                }
                patience = parameters::default("gossipInterval");
            }
            Ok(())
        })
    })
}

/// Takes the prefixes of the node's SYNC requests, and asserts that one of them is open. Each prefix
/// counts once, because a node that repeats its requests at every response would multiply them.
fn take_requests(
    runner: &mut TimelineRunner<'_>,
    open: &BTreeSet<String>,
) -> Result<BTreeSet<String>, CaseError> {
    let requests = runner.sent.iter().filter(|sent| sent.kind().is_sync_request());
    let prefixes = requests.filter_map(|request| request.message["data"]["prefix"].as_str());
    let prefixes = BTreeSet::from_iter(prefixes.map(str::to_owned));

    let first = open.first().map_or("", String::as_str);
    let actual = format!("none for the {} that remain, such as {first:?}", open.len());
    runner
        .expect("a request for each prefix of the exchange")
        .that(!prefixes.is_disjoint(open), actual)?;

    runner.sent.clear();
    Ok(prefixes)
}

/// Each number gives another host, so that MGP1-DIS-006 delays no probe.
fn address(number: usize) -> SocketAddr {
    let [.., high, low] = number.to_be_bytes();
    SocketAddr::from(([10, high, low, 1], 9000))
}

fn addresses() -> Vec<String> {
    Vec::from_fn(MANY, |number| address(number).to_string())
}

/// Says that each host was heard just now.
fn heartbeats<'a>(hosts: impl IntoIterator<Item = &'a String>) -> Value {
    hosts.into_iter().map(|host| (host.clone(), json!(1))).collect()
}

fn send_heartbeats<'a>(
    runner: &mut TimelineRunner<'_>,
    hosts: impl IntoIterator<Item = &'a String>,
) -> Result<(), CaseError> {
    runner.receive_now(one_peer()[0].address, "GOSSIP", json!({"heartbeats": heartbeats(hosts)}))
}

/// Forgets what the node has sent, and returns the addresses that got this kind of message.
fn take_recipients(runner: &mut TimelineRunner<'_>, kind: MessageKind) -> BTreeSet<String> {
    let sent = std::mem::take(&mut runner.sent);
    sent.iter().filter(|sent| sent.kind() == kind).map(|sent| sent.to.to_string()).collect()
}
