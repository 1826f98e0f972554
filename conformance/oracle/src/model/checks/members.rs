//! Chapter 5: answers, who is a member, failure detection, joining, leaving, and reports.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{dissemination, leases, networks};
use crate::canonical;
use crate::model::config::Config;
use crate::model::duty::Duty;
use crate::model::few::Few;
use crate::model::finding::{Checked, Finding, Name};
use crate::model::freedoms::{
    ANY_DEAD_MEMBER, ANY_LOST_ADDRESS, LATE_STATE, MESSAGES_BEFORE_LEAVING, OMIT_HEARTBEATS,
};
use crate::model::ledger::{Ledger, require};
use crate::model::observation::{Listed, Message, Sent, State, Status};
use crate::model::state::contacts::PROBE_OF_DEAD;
use crate::model::state::deadlines::Due;
use crate::model::state::handled::Received;
use crate::model::state::members::Member;
use crate::model::state::node::Node;
use crate::model::state::reports::Report;
use crate::model::time::{NEVER, Span, Time};

/// The time within which a report is not repeated.
const REPORT_INTERVAL: Time = 60_000;

// Probes and answers

/// Checks that the node sent one right PONG if it received a probe, and otherwise none.
pub fn answers(ledger: &Ledger, node: &Node, sent: &[Sent]) -> Checked {
    let received = node.handled.received();
    let is_probed = received.is_some_and(|received| received.message.kind.is_probe());
    let wanted = usize::from(is_probed);
    let answers = Vec::from_iter(sent.iter().filter(|sent| sent.message.kind.is_pong()));
    let count = answers.len();
    if wanted > 0 || count > 0 {
        require!(ledger, "LIV-001/one-answer" => count == wanted,
            expected "{wanted} PONG", got "{count}");
    }

    let Some((probe, reply)) = received.zip(answers.first()) else { return Ok(()) };
    answer(ledger, node, probe, &reply.message)?;
    networks::reply_address(ledger, node, probe, reply)
}

/// Checks the contents of the PONG for a probe.
fn answer(ledger: &Ledger, node: &Node, probe: &Received, answer: &Message) -> Checked {
    let wanted = (&probe.message.ping_id, &node.config().metadata);
    let actual = (&answer.ping_id, &answer.metadata);
    require!(ledger, "LIV-001/contents" => actual == wanted,
        expected "the pingId and metadata {wanted:?}", got "{actual:?}");
    leases::announced(ledger, node, answer)?;

    if !probe.is_verified() || !probe.message.kind.is_gossip() {
        require!(ledger, "LIV-002/small" => !answer.has_heartbeats && answer.entries.is_empty(),
            expected "no heartbeats or entries for a PING or an unverified sender", got "some");
        return Ok(());
    }

    let name = if probe.is_relocated() { "NET-002/full-answer" } else { "LIV-002/full" };
    let mut addresses = node.members.list().keys();
    let needs_none =
        !addresses.any(|address| dissemination::needs_heartbeat(node, address, Some(probe)));
    require!(ledger, name => answer.has_heartbeats || OMIT_HEARTBEATS.allows(needs_none),
        expected "`heartbeats` in the answer to a verified sender's GOSSIP", got "none");
    dissemination::payload(ledger, node, answer, Some(probe))
}

/// Checks that the node has sent the probes that a message demanded at once.
pub fn immediate_probes(ledger: &Ledger, node: &Node) -> Checked {
    for (name, address) in node.contacts.demanded().filter(|(name, _)| *name != PROBE_OF_DEAD) {
        require!(ledger, name => false, expected "a probe of {address} at once", got "none",
            because "the message of this step calls for that probe, and no limit of chapter 7 \
                holds it back");
    }
    Ok(())
}

/// Whether a full member list has room for the sender of an answer.
pub enum Room {
    None,
    /// The node has removed the DEAD member at this address.
    Replaces(String),
    /// The node should have removed a member, but the check only warns.
    Exceeded,
}

/// Checks how the node made room for a new member in a full list.
pub fn room(ledger: &Ledger, node: &Node, state: &State) -> Checked<Room> {
    if node.members.dead().next().is_none() {
        ledger.reach("LIV-007/limit");
        return Ok(Room::None);
    }

    let mut dead = ANY_DEAD_MEMBER.allows(node.members.dead()).map(|(address, _)| address);
    let replaced = dead.find(|address| !state.members.contains_key(*address));
    let limit = node.config().max_members;
    require!(ledger, "LIV-007/replaces-dead" => replaced.is_some(),
        expected "a new member to replace a DEAD one in a full list", got "no replacement",
        because "the list has `maxMembers` ({limit}) members, at least one of which is DEAD");
    Ok(replaced.cloned().map_or(Room::Exceeded, Room::Replaces))
}

/// Checks that the node lists no address that has not answered.
pub fn no_strangers(node: &Node, state: &State) -> Checked {
    let limit = node.config().max_members;
    match state.members.keys().find(|address| node.members.get(address).is_none()) {
        None => Ok(()),
        Some(_) if state.members.len() > limit => {
            Err(Finding::new("LIV-007/limit", format!("at most {limit} members"), "more"))
        }
        Some(address) => Err(Finding::new("LIV-003/adds", "no member without an answer", address)),
    }
}

/// Checks that the node lists a member as its last answer described it.
pub fn identity(
    ledger: &Ledger,
    node: &Node,
    (address, member): (&str, &Member),
    listed: Option<&Listed>,
) -> Checked {
    let is_pong = node.handled.received().is_some_and(|received| received.message.kind.is_pong());
    if is_pong && member.answered == node.now() {
        let status = listed.map(|listed| listed.state);
        let shown = status.map_or("no such member", Status::name);
        require!(ledger, "LIV-003/adds" => status == Some(Status::Alive),
            expected "{address} to be ALIVE after its answer", got "{shown}",
            because "that address has just sent a valid PONG for a probe of the node, and the \
                member list has room for it");
    }

    let Some(listed) = listed else { return Ok(()) };
    let wanted = (&member.id, member.updated, &member.metadata);
    let actual = (&listed.id, listed.updated, &canonical(&listed.metadata));
    require!(ledger, "LIV-003/identity" => actual == wanted,
        expected "the id, `updated` and metadata of the last answer of {address}, {wanted:?}",
        got "{actual:?}");
    Ok(())
}

// Failure detection

/// Whether the node has had time to change the member's status since its last sign of life or
/// pause.
fn is_settled(node: &Node, member: &Member) -> bool {
    node.now() - member.learned.max(node.me.resumed()) > LATE_STATE.allows(node.config().tick())
}

/// Checks that the node has a reason to give the member this status.
pub fn status_is_due(
    ledger: &Ledger,
    node: &Node,
    (address, member): (&str, &Member),
    status: Status,
) -> Checked {
    let me = &node.me;
    let silence = node.now() - member.heard.min;
    let was_paused = me.now() - me.last_long_pause() <= me.config().failure_timeout;
    let Config { suspect_timeout, failure_timeout, verify_timeout, .. } = me.config();
    let early = if was_paused { "LIV-013/early" } else { "LIV-011/early" };

    let shown = status.name();
    match (member.status, status) {
        (Status::Dead, _) => require!(ledger, "LIV-003/stays-dead" => status == Status::Dead,
            expected "{address} to stay DEAD until it answers", got "{shown}"),
        (_, Status::Dead) => require!(ledger, early => member.may_die(me),
            expected "{address} to stay live", got "DEAD after at most {silence} ms of silence",
            because "a member dies only after `failureTimeout` ({failure_timeout} ms) of silence \
                or `verifyTimeout` ({verify_timeout} ms) unverified, not counting pauses of \
                the node"),
        (Status::Alive, Status::Suspect) => require!(ledger, early => member.may_be_suspect(me),
            expected "{address} to stay ALIVE", got "SUSPECT after at most {silence} ms of silence",
            because "a member is SUSPECT only after `suspectTimeout` ({suspect_timeout} ms) of \
                silence, not counting pauses of the node"),
        (Status::Suspect, Status::Suspect) if is_settled(node, member) => {
            require!(ledger, "LIV-008/alive-again" => member.may_be_suspect(me),
                expected "{address} to be ALIVE again",
                got "still SUSPECT, at most {silence} ms after its last sign of life",
                because "`suspectTimeout` is {suspect_timeout} ms, and a message or heartbeat has \
                    shown a sign of life within that time");
        }
        _ => {}
    }
    Ok(())
}

/// Checks that no other status is overdue.
pub fn status_is_current(
    ledger: &Ledger,
    node: &Node,
    (address, member): (&str, &Member),
    status: Status,
) -> Checked {
    if !member.is_live() || node.me.is_paused() {
        return Ok(());
    }

    let config = node.config();
    let Config { suspect_timeout, failure_timeout, verify_timeout, .. } = config;
    let tick = config.tick();
    let silence = node.now() - member.heard.max;
    let is_on_time =
        |waited: Time, timeout: Time| waited <= timeout + LATE_STATE.allows(config.tick());

    let shown = status.name();
    if silence > config.failure_timeout {
        require!(ledger, "LIV-009/late" =>
            status == Status::Dead || is_on_time(silence, config.failure_timeout),
            expected "{address} to be DEAD", got "{shown} after {silence} ms of silence",
            because "`failureTimeout` is {failure_timeout} ms, and a state may change {tick} ms \
                late");
    }

    if silence > config.suspect_timeout && is_settled(node, member) {
        require!(ledger, "LIV-008/late" =>
            status != Status::Alive || is_on_time(silence, config.suspect_timeout),
            expected "{address} to be SUSPECT", got "ALIVE after {silence} ms of silence",
            because "`suspectTimeout` is {suspect_timeout} ms, and a state may change {tick} ms \
                late");
    }

    let waited = member.unverified.map_or(0, |since| node.now() - since.max);
    if waited >= config.verify_timeout {
        require!(ledger, "LIV-010/late" =>
            status == Status::Dead || is_on_time(waited, config.verify_timeout),
            expected "{address} to be DEAD", got "{shown} after being unverified for {waited} ms",
            because "it has not answered since then; `verifyTimeout` is {verify_timeout} ms, and \
                a state may change {tick} ms late");
    }
    Ok(())
}

/// Reports a PING to a live member.
pub fn ping_to_live_member(ledger: &Ledger, to: &str) -> Checked {
    require!(ledger, "LIV-012/gossip" => false,
        expected "a GOSSIP with a pingId as the probe of the live member {to}", got "a PING");
    Ok(())
}

// Joining and rejoining

/// Checks a member that the node no longer lists.
pub fn removal(ledger: &Ledger, node: &Node, (address, member): (&str, &Member)) -> Checked {
    let dead_for = if member.is_live() { 0 } else { node.now() - member.since };
    let retention = node.config().dead_retention;
    let status = member.status.name();
    let listed_for = node.now() - member.since;
    require!(ledger, "LIV-016/early" => dead_for >= retention,
        expected "{address} to stay listed for {retention} ms after it became DEAD",
        got "its removal after the node had listed it as {status} for {listed_for} ms",
        because "`deadRetention` is {retention} ms, and a live member is never removed");
    Ok(())
}

/// Checks a PING that can only be one of MGP1-LIV-017.
pub fn reconnection(ledger: &Ledger, node: &Node, to: &str) -> Checked {
    let config = node.config();
    let is_listed = node.members.both().iter().any(|list| list.contains_key(to));
    if !config.is_seed(to) && !is_listed {
        let since = node.contacts.remembered_since(to).map(|since| since.max(node.me.resumed()));
        let limit = config.remembered_retention + config.tick();
        let name = if since.is_some() { "LIV-016/forgets" } else { "LIV-015/needless" };
        require!(ledger, name => since.is_some_and(|since| node.now() - since <= limit),
            expected "no probe of {to}, which is not a candidate or remembered now", got "a PING");
    }

    if let Some(earlier) = node.contacts.second_last_reconnection(&node.me, to) {
        let span = node.now() - earlier.at;
        let period = earlier.period;
        require!(ledger, "LIV-017/too-often" => span >= period,
            expected "one probe of a lost member or seed every {period} ms",
            got "three within {span} ms, the last to {to}",
            because "the node probes each lost seed and one other lost address in each period, which \
                is {period} ms here (MGP1-LIV-017, MGP1-LIV-018, MGP1-REC-008)");
    }
    Ok(())
}

// Leaving

/// Reports a MEMBERSHIP message of a node that has not been told to leave.
pub fn early_leave_message(ledger: &Ledger, to: &str) -> Checked {
    require!(ledger, "LIV-019/early" => false,
        expected "no MEMBERSHIP message before the node leaves", got "one to {to}");
    Ok(())
}

/// Checks what the node sent when it was told to leave.
pub fn leaving(ledger: &Ledger, node: &Node, sent: &[Sent]) -> Checked {
    let is_other = |sent: &&Sent| !sent.message.kind.is_leave();
    let last = Vec::from_iter(sent.iter().skip_while(MESSAGES_BEFORE_LEAVING.allows(is_other)));
    silence_after_leaving(ledger, last.iter().copied().filter(is_other).count())?;

    let actual: BTreeSet<&String> = last.iter().map(|sent| &sent.to).collect();
    let wanted: BTreeSet<&String> = node.members.live().map(|(address, _)| address).collect();
    let is_missed =
        |(address, member): &(_, &Member)| !actual.contains(address) && !member.may_die(&node.me);
    let missed = Few::of(node.members.live().filter(is_missed).map(|(address, _)| address));
    let surplus = Few::of(actual.difference(&wanted));

    let live = wanted.len();
    require!(ledger, "LIV-019/members" => missed.is_empty(),
        expected "a MEMBERSHIP message to each of the {live} live members", got "none to {missed}");
    require!(ledger, "LIV-019/members" => surplus.is_empty(),
        expected "MEMBERSHIP messages only to live members", got "one to {surplus}");
    Ok(())
}

/// Checks the number of datagrams that the node sent after it left.
pub fn silence_after_leaving(ledger: &Ledger, count: usize) -> Checked {
    require!(ledger, "LIV-019/silent" => count == 0,
        expected "nothing after the MEMBERSHIP messages", got "{count} further datagrams");
    Ok(())
}

// Ids and clocks

/// Checks the event with which the node reported an id conflict or clock skew.
pub fn report(
    ledger: &Ledger,
    node: &Node,
    report: Report,
    address: &str,
    event: &Value,
) -> Checked {
    let differences = node.reports.differences(report, address);
    require!(ledger, report.reports => !differences.is_empty(),
        expected "no such report", got "{event}");

    let kind = report.event;
    let pause = node.now() - node.reports.last(report, address);
    require!(ledger, report.repeats => pause >= REPORT_INTERVAL,
        expected "one {kind} report per minute and address", got "two within {pause} ms");

    // If the difference is unknown for any answer, the report may have any difference.
    let known: Option<Vec<Span>> = differences.into_iter().collect();
    let difference = known.into_iter().flatten().reduce(Span::or);
    if let Some((Span { min, max }, actual)) = difference.zip(event["difference"].as_f64()) {
        require!(ledger, "LIV-023/difference" => (min as f64..=max as f64).contains(&actual),
            expected "a clock difference from {min} to {max} ms", got "{actual}");
    }
    Ok(())
}

// Deadlines

/// The removals, reports and probes that the node has yet to make.
pub fn due(node: &Node) -> Vec<Due> {
    let config = node.config();
    let tick = config.tick();
    let removals = node.members.dead().map(|(address, member)| {
        Due::within("LIV-016/late", format!("the removal of {address}"), tick)
            .after(member.since + config.dead_retention)
            .because("it has been DEAD for `deadRetention`, and the removal may be a tick late")
    });
    let reports = node.reports.owed().map(|(report, address)| {
        Due::within(report.reports, format!("the report {} about {address}", report.event), tick)
    });

    let mut due = Vec::from_iter(removals.chain(reports));
    due.extend(due_probes(node));
    for (name, period) in node.members.reconnect_periods(&node.me) {
        due.extend(due_reconnections(node, name, period));
    }
    due
}

/// The probes that are due every half `gossipInterval`, or at once.
fn due_probes(node: &Node) -> impl Iterator<Item = Due> {
    let me = &node.me;
    let config = node.config();
    let silence = config.suspect_timeout - config.half_interval();
    let of_members = node.members.live().filter_map(move |(to, member)| {
        let reason = match member.unverified {
            Some(_) => "that member is unverified",
            None if me.now() - member.heard.max > silence => {
                "that member has been silent for `suspectTimeout` minus half a `gossipInterval`"
            }
            None => return None,
        };
        Some(("LIV-012/period", to, reason))
    });
    let is_joining = node.contacts.has_joined(me, &node.members) == Duty::MustNot;
    let seeds = config.other_seeds().filter(move |_| is_joining);

    let of_candidates = node.contacts.candidates(me).map(|to| {
        ("LIV-015/period", to, "an answer has named that address, which has not answered yet")
    });
    let of_seeds = seeds.map(|to| ("LIV-014/period", to, "that address is a seed"));
    let demanded = node.contacts.demanded();
    let demanded = demanded.map(|(name, to)| (name, to, "a message has called for that probe"));

    of_members.chain(of_candidates).chain(of_seeds).chain(demanded).map(|(name, to, reason)| {
        Due::within(name, format!("a probe of {to}"), config.tick())
            .after(node.last_limiting_probe(to) + config.half_interval())
            .because(format!(
                "{reason}, and MGP1-DIS-005 allows a probe half a `gossipInterval` after the last \
                 one; a timer may be a tick late"
            ))
    })
}

/// The probes of seeds and lost members that are due every `period`.
fn due_reconnections(node: &Node, name: Name, period: Time) -> Vec<Due> {
    let config = node.config();
    // MGP1-DIS-005 can forbid a due probe because of another probe up to half a `gossipInterval`
    // earlier. The node then skips a period, and the deadline counts from that earlier probe.
    let limit = period + config.half_interval() + config.tick();

    let why = "the limit is the period that this rule sets, plus half a `gossipInterval` by which \
        MGP1-DIS-005 can delay a probe, plus a tick by which a timer may be late";
    let seeds = config.other_seeds().filter(|seed| !node.members.is_live(seed));
    let mut due = Vec::from_iter(seeds.map(|seed| {
        Due::within(name, format!("a probe of the seed {seed}"), limit)
            .after(node.last_limiting_probe(seed))
            .because(why)
    }));

    if node.contacts.remembers_any(&node.me) || node.members.dead().next().is_some() {
        // The member that the node chose last may have returned since.
        let may_be_lost = |member: &Member| !member.is_live() || node.now() - member.since <= limit;
        let listed = node.members.list().iter().filter(|(_, member)| may_be_lost(member));
        let lost = listed.map(|(address, _)| address).chain(node.contacts.remembered());
        let last =
            ANY_LOST_ADDRESS.allows(lost).map(|address| node.last_limiting_probe(address)).max();
        let what = "a probe of a DEAD or remembered address";
        due.push(Due::within(name, what, limit).after(last.unwrap_or(NEVER)).because(why));
    }
    due
}
