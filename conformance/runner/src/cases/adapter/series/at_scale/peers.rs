//! Many senders, candidates, members or prefixes wait for the node at once.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use serde_json::{Value, json};

use super::{MANY, MAX_MEMBERS, expect_each, wait};
use crate::cases::adapter::shared::timelines::JOINED_AT;
use crate::cases::{Case, Needs, declare};
use crate::checks::expect;
use crate::spec::fixtures::{Arrival, one_peer};
use crate::spec::limits::PREFIX;
use crate::spec::parameters;
use crate::verdict::{CaseError, MessageKind};
use crate::virtual_time::{TimelineRunner, WALL, claims, config, run_timeline, sent_instead};

/// The time for all candidates to take their turns. With 32 probes per half `gossipInterval` and
/// late timers, that takes 27 seconds.
const JOIN_TIME: u64 = 60_000;

pub(super) fn cases() -> Vec<Case> {
    vec![senders(), cluster(), prefixes()]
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
        "has room for too few candidates, members, heartbeats or recipients",
    )
    .also(&["MGP1-LIV-003", "MGP1-LIV-008"])
    .describe(format!(
        "A node has a `maxMembers` of {MAX_MEMBERS} and a `failureTimeout` of {JOIN_TIME} ms. Its \
         seed's answer names {MANY} other hosts, which the node must probe in turn. Each host \
         answers one PING, and must become a member. Then only the seed's heartbeats tell of these \
         members, and all of them must stay ALIVE. With the profile `membership`, the node leaves, \
         and must tell each member."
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
                let data = json!({"pingId": sent.message["data"]["pingId"]});
                let id = format!("at-{}", sent.to);
                let message = Some(json!({"type": "PONG", "senderId": id, "data": data}));
                runner.receive(&Arrival { from: sent.to, message, datagram: None })?;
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
