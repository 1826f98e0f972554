//! Random faults around a stop. If node 0 leaves without a warning, a peer must have held each of
//! its entries. The check reads the peers' stores, not the node's bookkeeping.

use std::net::SocketAddr;

use super::*;

#[derive(Clone, Copy)]
enum Incident {
    /// Node 0 writes a batch. The prefix `old` rewrites keys.
    Batch {
        prefix: &'static str,
    },
    Restart,
    ClockJump,
}

struct Outcome {
    warns: bool,
    /// Whether node 0 has an entry that no trusted peer has held.
    loses_a_write: bool,
}

/// Whether node 0 sends entries outside its probes and answers.
fn is_transfer(message: &Message) -> bool {
    let has_entries = message.data.local_data.as_ref().is_some_and(|entries| !entries.is_empty());
    message.address == host(0) && has_entries && message.data.ping_id.is_none()
}

fn disturb_network(net: &mut Network, size: usize) {
    let stragglers: [fn(&Message) -> bool; 5] = [
        |_| false,
        |message| message.timestamp % 10 < 3,
        |message| message.kind == Type::Sync,
        |message| message.data.digests.is_some(),
        |message| message.data.digests.is_some(),
    ];
    net.straggles = Some(net.pick(&stragglers));
    net.omits = net.random.random_bool(0.8).then_some(is_transfer);
    net.loss = net.pick(&[0.0, 0.0, 0.2]);
    net.duplication = net.pick(&[0.0, 0.5]);

    for peer in 1..size {
        let cost = net.pick(&[0, 0, 200]);
        net.slow_down(peer, cost);
    }
}

/// Returns some incidents, each with how long before the stop it happens, the earliest first.
fn plan_incidents(net: &mut Network) -> Vec<(u64, Incident)> {
    let mut incidents = Vec::new();
    for (incident, probability) in [
        (Incident::Batch { prefix: net.pick(&["old", "new"]) }, 1.0),
        (Incident::Batch { prefix: net.pick(&["old", "newer"]) }, 0.5),
        (Incident::Restart, 0.3),
        (Incident::ClockJump, 0.15),
    ] {
        if net.random.random_bool(probability) {
            let longest = net.pick(&[1, 100, 1_500]);
            incidents.push((net.random.random_range(1..=longest), incident));
        }
    }
    incidents.sort_by_key(|(before_stop, _)| std::cmp::Reverse(*before_stop));
    incidents
}

/// Lets an incident happen, and returns the run that it has ended, if any.
fn suffer(net: &mut Network, size: usize, incident: Incident) -> Option<(SocketAddr, Node)> {
    let node = net.random.random_range(0..size);
    match incident {
        Incident::Batch { prefix } => {
            let count = net.pick(&[2, 10, 20, 60]);
            net.write(0, prefix, count, 500);
        }
        Incident::ClockJump => {
            let clock = net.pick(&[-3_000, 3_000]);
            net.set_clock(node, clock);
        }
        Incident::Restart => {
            let crashed = net.kill(node);
            let keeps_state = node == 0 || net.random.random();
            net.start(node, seeds(0..size).with("saved", keeps_state.then(|| crashed.save())));
            return Some((host(node), crashed));
        }
    }
    None
}

/// Returns `None` if node 0 leaves as the last node, which waits for nobody.
fn play(lineup: Lineup) -> Option<Outcome> {
    let size = if lineup.seed.is_multiple_of(4) { 3 } else { 2 };
    let keys = if lineup.seed.is_multiple_of(5) { encrypted() } else { defaults() };
    let sync_interval = if lineup.seed.is_multiple_of(3) { 2_000 } else { 1_000 };
    let mut net = lineup.cluster_with(size, keys.with("syncInterval", sync_interval));
    let writer = net.random.random_range(0..size);
    net.write(writer, "old", 60, 10);
    net.run(1_300);

    disturb_network(&mut net, size);
    let stop_at = net.now() + net.random.random_range(1_500..3_500);
    let mut crashed = Vec::new();
    for (before_stop, incident) in plan_incidents(&mut net) {
        let until_incident = stop_at - before_stop - net.now();
        net.run(until_incident);
        crashed.extend(suffer(&mut net, size, incident));
    }
    let until_stop = stop_at - net.now();
    net.run(until_stop);
    let warns = stop(&mut net, 0).warns;

    // A run that has crashed counts, unless node 0 has noticed the crash.
    let is_trusted = |(address, run): &(SocketAddr, &Node)| {
        let is_listed = net[0].contents().members.get(address) == Some(&run.contents().own);
        is_listed && net[0].state_of(*address) != Some(State::Dead)
    };
    let running = (1..size).map(|peer| (host(peer), &net[peer]));
    let runs = running.chain(crashed.iter().map(|(address, run)| (*address, run)));
    let trusted = Vec::from_iter(runs.filter(is_trusted).map(|(_, run)| &run.contents().entries));

    let is_held = |(key, entry): (&String, &Entry)| {
        let mut held = trusted.iter().filter_map(|entries| entries.get(key));
        held.any(|held| held == entry || held.timestamp > entry.timestamp)
    };
    let loses_a_write = !net[0].contents().entries.iter().all(is_held);
    (!trusted.is_empty()).then_some(Outcome { warns, loses_a_write })
}

#[scenario]
fn late_and_duplicated_messages_never_hide_a_lost_write(lineup: Lineup) {
    let mut quiet_stops = 0;
    let mut losses = 0;
    for lineup in lineup.runs(lineup.in_rust(80, 40)) {
        let Some(Outcome { warns, loses_a_write }) = play(lineup) else { continue };
        assert!(warns || !loses_a_write, "{lineup:?} loses a write silently");
        quiet_stops += usize::from(!warns);
        losses += usize::from(loses_a_write);
    }

    // The schedules must be neither harmless nor hopeless.
    assert!(quiet_stops > 4, "{quiet_stops} quiet stops");
    assert!(losses > 4, "{losses} stops with losses");
}
