//! Chapter 7: the periodic GOSSIP, broadcasts, and the limits on probes.

use std::collections::{BTreeMap, BTreeSet};

use super::leases;
use crate::MessageKind;
use crate::broadcast_pacing::ECHOES;
use crate::model::duty::Duty;
use crate::model::few::Few;
use crate::model::finding::{Check, Checked, Name};
use crate::model::freedoms::{
    ANY_SELECTION, COLLECT_ENTRIES, EARLY_BROADCAST, LATE_STATE, OLD_VERSIONS, OMIT_EXPIRED,
    RANDOM_NEIGHBORS, RECENT_AGAIN, REPLY_FIRST, ROOM_FOR_ENTRIES, SPREAD_BROADCAST,
};
use crate::model::ledger::{Ledger, require};
use crate::model::observation::{Message, Status};
use crate::model::room::{entries_size, fits, heartbeats_size};
use crate::model::state::deadlines::Due;
use crate::model::state::gossip::Recent;
use crate::model::state::handled::Received;
use crate::model::state::members::List;
use crate::model::state::node::Node;
use crate::model::state::rates::{LatestProbes, host};
use crate::model::stored::{Stored, describe};
use crate::model::time::{NEVER, Span, TENTH, Time};

/// The check that a message from another source address does not make a heartbeat younger.
const RELOCATED_AGE: Name = "NET-004/age";
/// The check of the members to which a broadcast goes.
const TARGETS: Name = "DIS-003/targets";
/// An entry is recent for this many `gossipInterval`s.
const RECENT_INTERVALS: Time = 3;
/// A broadcast goes to this many members on each side of the node in the ring.
const NEIGHBORS_PER_SIDE: usize = 2;

// Periodic gossip

/// Checks the time of a GOSSIP that can only be the periodic one.
pub fn periodic(ledger: &Ledger, node: &Node) -> Checked {
    let pause = node.now() - node.rates.last_periodic();
    let interval = node.config().gossip_interval;
    require!(ledger, "DIS-001/early" => node.rates.may_be_periodic(&node.me, node.now()),
        expected "one periodic GOSSIP per gossipInterval, ± 10 %", got "two within {pause} ms",
        because "`gossipInterval` is {interval} ms, and that member was not due for another probe");
    Ok(())
}

/// Checks the heartbeats and recent entries in a probe, or in the answer to `probe`.
pub fn payload(
    ledger: &Ledger,
    node: &Node,
    message: &Message,
    probe: Option<&Received>,
) -> Checked {
    let addresses = node.members.list().keys().chain(message.heartbeats.keys());
    for address in BTreeSet::from_iter(addresses) {
        heartbeat(ledger, node, message, address, probe)?;
    }

    for entry in message.entries.values() {
        recent_entry(ledger, node, entry, probe.is_some())?;
    }
    all_recent_entries(ledger, node, message, probe.is_some())?;
    leases::items(ledger, node, message)
}

/// Whether a probe, or the answer to `probe`, needs a heartbeat of the address if there is room.
pub fn needs_heartbeat(node: &Node, address: &str, probe: Option<&Received>) -> bool {
    let theirs = probe.and_then(|probe| probe.message.heartbeats.get(address));
    REPLY_FIRST.allows(node.members.both()).iter().all(|list| {
        list.get(address).is_some_and(|member| {
            member.status == Status::Alive
                && !LATE_STATE.allows(member.may_be_suspect(&node.me))
                && theirs.is_none_or(|theirs| *theirs > member.greatest_age(&node.me))
        })
    })
}

/// Checks the heartbeat of one address in a probe, or in the answer to `probe`, or its absence.
fn heartbeat(
    ledger: &Ledger,
    node: &Node,
    message: &Message,
    address: &String,
    probe: Option<&Received>,
) -> Checked {
    let name = if probe.is_some() { "LIV-002/heartbeats" } else { "DIS-002/heartbeats" };
    // The node may have built the message from the list before or after this step's input.
    let versions = REPLY_FIRST.allows(node.members.both()).map(|list| list.get(address));
    let versions = || versions.into_iter().flatten();
    let Some(heard) = versions().map(|member| member.heard).reduce(Span::or) else {
        require!(ledger, name => false, expected "heartbeats of members only", got "one of {address}");
        return Ok(());
    };

    let Some(age) = message.heartbeats.get(address) else {
        let fits_alone = || {
            message.heartbeats.is_empty()
                && fits(node.config(), message, heartbeats_size([address]))
        };
        let has_room = || ROOM_FOR_ENTRIES.allows(has_room_for_all(node, message)) || fits_alone();
        require!(ledger, name => !needs_heartbeat(node, address, probe) || !has_room(),
            expected "a heartbeat of {address}, which is ALIVE", got "none",
            because "the message has room for that heartbeat, and does not answer a probe with an \
                equally fresh one");
        return Ok(());
    };

    require!(ledger, name => versions().any(|member| member.status == Status::Alive),
        expected "heartbeats of ALIVE members only", got "one of {address}");

    let least = ((node.now() - heard.max + TENTH - 1) / TENTH).max(1);
    let most = versions().map(|member| member.greatest_age(&node.me)).fold(1, Time::max);
    let is_relocated_within =
        |age: Time| versions().any(|member| member.is_relocated_within(&node.me, TENTH * age));

    // An age comes from the last sign of life, so blame the rule that set that time. If only the
    // member's answer set it, blame the heartbeat.
    let is_from_relocated = *age < least && is_relocated_within(*age);
    let rule = if is_from_relocated && ledger.applies(Check(RELOCATED_AGE)) {
        RELOCATED_AGE
    } else if versions().any(|member| member.was_mentioned) {
        "LIV-008/age"
    } else {
        name
    };
    if is_relocated_within(least - 1) {
        ledger.reach(RELOCATED_AGE);
    }
    let silence = versions().map(|member| member.longest_silence(&node.me)).fold(0, Time::max);
    require!(ledger, rule => (least..=most).contains(age),
        expected "a heartbeat of {address} from {least} to {most}, its age in tenths rounded up", got "{age}",
        because "the member's last sign of life, by its messages or a received heartbeat, was about \
            {silence} ms ago; the node may leave its own pauses out of that time");

    if let Some(theirs) = probe.and_then(|probe| probe.message.heartbeats.get(address)) {
        require!(ledger, "LIV-002/only-newer" => theirs > age,
            expected "no heartbeat of {address}, because the probe has {theirs}", got "{age}");
    }
    Ok(())
}

/// Whether the message has room for the heartbeats of all live members, and for all entries that
/// the node may regard as recent.
fn has_room_for_all(node: &Node, message: &Message) -> bool {
    let members = &node.members;
    let may_be_live = |address: &&String| members.is_live(address) || members.was_live(address);
    let live = members.list().keys().filter(may_be_live);
    let heartbeats = live.filter(|address| !message.heartbeats.contains_key(*address));
    let recent = node.gossip.recent().values().map(|recent| &recent.entry);
    let entries = recent.filter(|entry| !message.entries.contains_key(&*entry.key));
    fits(node.config(), message, heartbeats_size(heartbeats) + entries_size(entries))
}

/// Checks that an entry in a probe or an answer is unaltered and recent.
fn recent_entry(ledger: &Ledger, node: &Node, entry: &Stored, is_answer: bool) -> Checked {
    let config = node.config();
    let store = &node.store;
    let key = &*entry.key;
    let held = store.get(key);
    let recent = node.gossip.recent().get(key);

    let is_old_version =
        |recent: &Recent| OLD_VERSIONS.allows(&recent.versions).contains(&entry.digest);
    let is_known = [held, store.before().get(key), store.merged(key)].contains(&Some(entry))
        || RECENT_AGAIN.allows(node.leaving.may_have_queued(entry))
        || recent.is_none_or(is_old_version);
    ledger.check("JSN-014/relayed", is_known, || {
        (format!("{key:?} as {}", describe(held)), entry.to_string())
    })?;

    let limit = RECENT_INTERVALS * config.gossip_interval + config.half_interval();
    let is_recent =
        recent.is_some_and(|recent| node.now() - node.me.resumed().max(recent.since) <= limit);
    let name = match recent {
        None if entry.deleted && config.implements.recovery => "REC-003/not-recent",
        _ if is_answer => "LIV-002/only-recent",
        _ => "DIS-002/only-recent",
    };
    let why = match recent {
        Some(_) => "an entry is recent for only three `gossipInterval`s after it was new",
        None => "no entry of that key has been new to the node recently",
    };
    require!(ledger, name => is_recent || RECENT_AGAIN.allows(node.leaving.is_stopping()),
        expected "only recent entries", got "{key:?}, which holds {entry}",
        because "{why}");
    Ok(())
}

/// Checks that a probe or an answer has the recent entries that fit.
fn all_recent_entries(ledger: &Ledger, node: &Node, message: &Message, is_answer: bool) -> Checked {
    let me = &node.me;
    let recent_for = RECENT_INTERVALS * node.config().gossip_interval;
    let must_repeat =
        |recent: &Recent| recent.repeat == Duty::Must && me.now() - recent.since < recent_for;
    let is_required = |entry: &&Stored| {
        node.gossip.recent().get(&*entry.key).is_some_and(must_repeat)
            && REPLY_FIRST.allows(node.store.before().get(&*entry.key) == Some(entry))
            && !OMIT_EXPIRED.allows(me.is_expired(entry))
    };
    let required = Vec::from_iter(node.store.entries().values().filter(is_required));
    if required.is_empty() {
        return Ok(());
    }

    let is_missing = |entry: &&Stored| {
        // A version that the node has dropped may take the place of the held one if it would win.
        let wins = |sent: &Stored| {
            !me.is_future(sent.time())
                && (sent.timestamp, sent.digest) >= (entry.timestamp, entry.digest)
        };
        let sent = message.entries.get(&*entry.key);
        !sent.is_some_and(|sent| sent == *entry || OLD_VERSIONS.allows(wins(sent)))
    };
    let missing = Vec::from_iter(required.into_iter().filter(is_missing));

    let all_fit =
        has_room_for_all(node, message) && !RECENT_AGAIN.allows(node.leaving.is_stopping());
    let one_fits = message.entries.is_empty()
        && missing.iter().any(|entry| fits(node.config(), message, entries_size([*entry])));
    // A lack of room does not explain a losing version of the key.
    let has_loser = missing.iter().any(|entry| message.entries.contains_key(&*entry.key));
    let may_lack_room = ANY_SELECTION.allows(!all_fit && !one_fits && !has_loser);

    let keys = Few::of(missing.iter().map(|entry| &*entry.key));
    let room = if has_loser { "an older version of one" } else { "room for more" };
    let name = if is_answer { "LIV-002/recent" } else { "DIS-002/recent" };
    require!(ledger, name => missing.is_empty() || may_lack_room,
        expected "the recent entries that fit", got "a message without {keys:?}",
        because "those entries were new less than three `gossipInterval`s ({recent_for} ms) ago, and \
            the message has {room}");
    Ok(())
}

// Broadcasts

/// The entries of a step's broadcasts by digest, each with its destinations.
pub type Broadcast<'a> = BTreeMap<u64, (&'a Stored, Vec<&'a String>)>;

/// Checks the time, the entries and the destinations of a broadcast.
pub fn broadcast(ledger: &Ledger, node: &Node, broadcast: &Broadcast<'_>) -> Checked {
    if let Some(last) = node.gossip.last_broadcast() {
        let pause = node.now() - last;
        let interval = node.config().broadcast_interval;
        let is_busy = EARLY_BROADCAST.allows(node.gossip.most_echoes() >= ECHOES);
        require!(ledger, "DIS-004/early" => pause >= interval || is_busy,
            expected "{interval} ms between two broadcasts", got "{pause} ms",
            because "`broadcastInterval` is {interval} ms, and no member has sent {ECHOES} broadcast \
                datagrams meanwhile");
    }

    for (entry, targets) in broadcast.values() {
        broadcast_entry(ledger, node, entry, targets)?;
    }
    Ok(())
}

/// Checks that an entry may be broadcast, and that it went to the right members.
fn broadcast_entry(ledger: &Ledger, node: &Node, entry: &Stored, targets: &[&String]) -> Checked {
    let key = &*entry.key;
    let is_evicted = entry.deleted && node.store.get(key).is_none();
    let name = if is_evicted && node.config().implements.recovery {
        "REC-003/not-new"
    } else {
        "DIS-003/once"
    };
    let may_repeat = node.leaving.may_broadcast_again(&node.me, &node.store, entry);
    require!(ledger, name => node.gossip.may_broadcast(entry) || may_repeat,
        expected "broadcasts of new entries only", got "{key:?} with {entry}");

    let Some(mistake) = wrong_targets(node, targets, node.members.list()) else {
        ledger.reach(TARGETS);
        return Ok(());
    };
    let is_right = |members: &&List| wrong_targets(node, targets, members).is_none();
    let fanout = node.config().fanout;
    require!(ledger, TARGETS => node.members.both().iter().any(is_right),
        expected "one broadcast to each neighbor and to `fanout` random members, for {key:?}",
        got "{mistake}",
        because "`fanout` is {fanout}, and the neighbors are the two live members on each side of \
            the node in the order of (id, address)");
    Ok(())
}

/// Says why a node with these members cannot choose these targets for a broadcast, if it cannot.
fn wrong_targets(node: &Node, targets: &[&String], members: &List) -> Option<String> {
    let config = node.config();
    let own = (&config.id, &config.address);
    let live = members.iter().filter(|(_, member)| member.is_live());
    let mut ring = Vec::from_iter(live.map(|(address, member)| (&member.id, address)));
    // The ring starts with the member after the node, so the neighbors are at its two ends.
    ring.sort_by_key(|place| (*place < own, *place));

    let count = ring.len();
    let least = RANDOM_NEIGHBORS.allows(config.fanout.min(count));
    let most = config.fanout + 2 * NEIGHBORS_PER_SIDE;
    let is_neighbor =
        |place: &usize| *place < NEIGHBORS_PER_SIDE || *place + NEIGHBORS_PER_SIDE >= count;
    let missed = Vec::from_iter((0..count).filter(|place| !targets.contains(&ring[*place].1)));
    let describe = |place: &usize| format!("{} (id {:?})", ring[*place].1, ring[*place].0);

    let neighbors = Few::of(missed.iter().copied().filter(is_neighbor).map(|it| describe(&it)));
    let is_repeated = |(index, target): &(usize, &&String)| targets[..*index].contains(target);
    let repeated = Few::of(targets.iter().enumerate().filter(is_repeated).map(|(_, to)| to));
    let sent = targets.len();

    if !neighbors.is_empty() {
        Some(format!("one to {sent} of {count} live members, but not to the neighbor {neighbors}"))
    } else if count < most && !missed.is_empty() {
        let missed = Few::of(missed.iter().map(describe));
        Some(format!("none to {missed}, although there are only {count} live members"))
    } else if !repeated.is_empty() {
        Some(format!("more than one to {repeated}"))
    } else if !(least..=most).contains(&sent) {
        Some(format!("one to {sent} members, instead of {least} to {most}"))
    } else {
        None
    }
}

/// Checks what is still queued after a broadcast whose first datagram has the message `first`.
pub fn queue_after(
    ledger: &Ledger,
    node: &Node,
    broadcast: &Broadcast<'_>,
    first: &Message,
) -> Checked {
    let left_out = node.gossip.due().filter(|(_, since)| *since < node.now());
    let left_out = Few::of(left_out.map(|(key, _)| key));

    // The writes that a leaving node broadcasts again take room too.
    let queued = node.store.entries().values().filter(|entry| {
        node.gossip.is_queued(&entry.key)
            || node.leaving.may_broadcast_again(&node.me, &node.store, entry)
    });
    let recent = node.gossip.recent().values().map(|recent| &recent.entry);
    let dropped =
        recent.filter(|entry| node.gossip.may_broadcast(entry) && !node.store.holds(entry));

    let size = entries_size(queued.chain(OLD_VERSIONS.allows(dropped)));
    let is_small = broadcast.len() == first.entries.len() && fits(node.config(), first, size);
    let is_complete = left_out.is_empty();
    require!(ledger, "DIS-004/complete" => is_complete || SPREAD_BROADCAST.allows(!is_small),
        expected "a broadcast of all new entries", got "one without {left_out:?}");
    Ok(())
}

// Limits on probes

/// Checks the rate of probes to an address, including the probe that was just noted.
pub fn address_rate(ledger: &Ledger, node: &Node, to: &str) -> Checked {
    let LatestProbes { count, has_periodic } = node.rates.latest_probes(&node.me, to);
    let half = node.config().half_interval();
    require!(ledger, "DIS-005/rate" => count <= 1 + usize::from(has_periodic),
        expected "one probe of {to} per {half} ms, apart from the periodic GOSSIP", got "{count}",
        because "{half} ms is half a `gossipInterval`, and each PING and each GOSSIP with a \
            pingId is a probe");
    Ok(())
}

/// Checks a probe against the last probe of its host.
pub fn host_rate(ledger: &Ledger, node: &Node, to: &str) -> Checked {
    if let Some(last) = node.rates.last_probe_of_stranger(&node.me, &node.members, to) {
        let host = host(to);
        let half = node.config().half_interval();
        let pause = node.now() - last;
        require!(ledger, "DIS-006/rate" => pause >= half,
            expected "one probe per {half} ms to the host {host}, which has no member",
            got "two within {pause} ms",
            because "{half} ms is half a `gossipInterval`, and neither of the two probes went to \
                a seed");
    }
    Ok(())
}

/// Checks that only PINGs and PONGs go to an address that is not a live member.
pub fn destination(ledger: &Ledger, node: &Node, to: &str, kind: MessageKind) -> Checked {
    if !matches!(kind, MessageKind::Ping | MessageKind::Pong) {
        let kind = kind.name();
        require!(ledger, "DIS-007/live" => node.members.is_live(to) || node.members.was_live(to),
            expected "only PING and PONG to {to}, which is not a live member", got "a {kind}");
    }
    Ok(())
}

// Deadlines

/// The next periodic GOSSIP and the queued broadcasts, if the node has a live member.
pub fn due(node: &Node) -> Vec<Due> {
    if node.members.live().next().is_none() {
        return Vec::new();
    }

    let config = node.config();
    // The period may be 10 % longer than `gossipInterval`.
    let limit = config.gossip_interval * 11 / 10 + 1;
    let gossip = Due::within("DIS-001/late", "a GOSSIP with a pingId", limit)
        .after(node.rates.last_gossip())
        .because(
            "the node has a live member, and its period may be 10 % longer than `gossipInterval`",
        );

    let last = node.gossip.last_broadcast().unwrap_or(NEVER);
    let broadcasts = node.gossip.due().map(|(key, since)| {
        Due::within("DIS-004/late", format!("a broadcast of {key:?}"), config.broadcast_interval)
            .after(COLLECT_ENTRIES.allows(since).max(last))
            .because("the entry is new, and may wait for at most `broadcastInterval`")
    });

    [gossip].into_iter().chain(broadcasts).collect()
}
