//! An attacker that can forge any datagram and source address, but receives no answers.

use std::net::SocketAddr;

use crate::support::*;

const FAILURE_TIMEOUT: u64 = 6_000;
/// The failure timeout and two gossip intervals.
const RECOVERY: u64 = 8_000;

/// What an attacker knows or makes up for one message.
struct Material {
    /// A random member, and a start time and an id that are its own.
    victim: SocketAddr,
    updated: u64,
    id: String,
    /// Any member's id, and a start time that is probably wrong.
    other_id: String,
    other_updated: u64,
    attacker: SocketAddr,
    invented: SocketAddr,
    /// Very small and very large ages for all members.
    heartbeats: Value,
}

/// Returns the source address of a forged message, and its fields.
type Forgery = fn(Material) -> (SocketAddr, Value);

/// What is forged, and how.
type Kind = (&'static str, Forgery);

static FORGERIES: [Kind; 10] = [
    ("a member's heartbeats", |it| {
        let data = json!({"heartbeats": it.heartbeats});
        let fields = json!({"type": "GOSSIP", "timestamp": 1_u64 << 52, "data": data});
        (it.victim, sender(fields, &it.id, it.updated))
    }),
    ("a stranger's heartbeats", |it| {
        let fields = json!({"type": "GOSSIP", "data": {"heartbeats": it.heartbeats}});
        (it.attacker, sender(fields, &it.id, it.other_updated))
    }),
    ("leave messages", |it| (it.victim, sender(json!({"type": "MEMBERSHIP"}), &it.id, it.updated))),
    ("restarts with any id", |it| {
        (it.victim, sender(json!({"type": "GOSSIP"}), &it.other_id, it.other_updated))
    }),
    ("probes with any id", |it| {
        (it.victim, sender(ping(it.victim), &it.other_id, it.other_updated))
    }),
    ("moves", |it| (it.attacker, sender(ping(it.invented), &it.id, it.other_updated))),
    ("a member's address", |it| (it.attacker, json!({"type": "GOSSIP", "address": it.victim}))),
    ("a member's source", |it| {
        (it.victim, sender(json!({"type": "GOSSIP", "address": it.invented}), &it.id, it.updated))
    }),
    ("answers without a probe", |it| {
        let data = json!({"pingId": "guess", "heartbeats": it.heartbeats});
        (it.victim, sender(json!({"type": "PONG", "data": data}), &it.other_id, it.other_updated))
    }),
    ("invented members", |it| {
        let invented = Value::from_iter((1..50).map(|n| (format!("10.7.7.{n}:1"), 1)));
        (it.attacker, json!({"type": "GOSSIP", "data": {"heartbeats": invented}}))
    }),
];

fn sender(mut fields: Value, id: &str, updated: u64) -> Value {
    fields["senderId"] = id.into();
    fields["updated"] = updated.into();
    fields
}

fn ping(address: SocketAddr) -> Value {
    json!({"type": "PING", "address": address, "data": {"pingId": "x"}})
}

/// Each kind of forgery, and then all kinds mixed, with the milliseconds between two messages.
fn floods(lineup: Lineup) -> impl Iterator<Item = (&'static [Kind], u64)> {
    let pause = lineup.in_rust(5, lineup.affordable(10, 50));
    let floods = FORGERIES.chunks(1).map(move |kind| (kind, pause)).chain([(&FORGERIES[..], 2)]);
    floods.inspect(|(kinds, _)| println!("{:?}", Vec::from_iter(kinds.iter().map(|kind| kind.0))))
}

/// Forges a message of one of these kinds for each target in a cluster of this size.
fn forge(net: &mut Network, size: usize, kinds: &[Kind], targets: impl Iterator<Item = usize>) {
    let (_, forgery) = net.pick(kinds);
    let victim = net.random.random_range(0..size);
    let mut age = |node| (host(node).to_string(), net.pick(&[1_u64, 1 << 50]));
    let material = Material {
        heartbeats: (0..size).map(&mut age).collect(),
        victim: host(victim),
        // `Lineup::cluster` starts the nodes at even intervals.
        updated: EPOCH + (1_000 / size * victim) as u64,
        id: format!("node-{victim}"),
        other_id: format!("node-{}", net.random.random_range(0..size)),
        other_updated: net.pick(&[0, EPOCH, EPOCH + 1, 1 << 52]),
        attacker: SocketAddr::from(([10, 8, 8, 8], net.random.random_range(1..9_999))),
        invented: SocketAddr::from(([10, 9, 9, net.random.random_range(1..250)], 1)),
    };

    let (source, fields) = forgery(material);
    for target in targets {
        net.forge(source, target, fields.clone());
    }
}

#[scenario]
fn forged_datagrams_make_no_member_dead_and_change_no_identity(lineup: Lineup) {
    let size = lineup.affordable(12, 4);
    for (kinds, pause) in floods(lineup) {
        let mut net = lineup.cluster(size);
        let members = net[0].contents().members.clone();

        // A flood goes to node 0 and to random nodes, and then a trickle goes to all nodes.
        for second in 0..20 {
            let (steps, pause) = if second < 10 { (1_000 / pause, pause) } else { (1, 1_000) };
            for _ in 0..steps {
                let other = net.random.random_range(1..size);
                let is_target = |node: &usize| second >= 10 || [0, other].contains(node);
                forge(&mut net, size, kinds, (0..size).filter(is_target));
                net.run(pause);
            }
            assert_eq!(net[0].contents().members, members, "second {second}");
        }
        let is_death = |event: &Event| matches!(event, Event::Member { to: Some(State::Dead), .. });
        assert!(!net.all_events().iter().any(is_death));

        net.until(RECOVERY, |net| net.all_alive());
        net.run(FAILURE_TIMEOUT);
        assert!(net.all_alive());
    }
}

#[scenario]
fn with_loss_a_cluster_recovers_from_a_flood(lineup: Lineup) {
    let size = lineup.affordable(12, 4);
    for (kinds, pause) in floods(lineup) {
        let mut net = lineup.cluster(size);
        net.loss = 0.1;

        for _ in 0..10_000 / pause {
            let target = net.random.random_range(0..size);
            forge(&mut net, size, kinds, [target].into_iter());
            net.run(pause);
        }
        net.until(RECOVERY, |net| net.all_alive());
    }
}

#[scenario]
fn a_newcomer_joins_during_a_flood(lineup: Lineup) {
    let mut net = lineup.cluster(12);
    let flood = |net: &mut Network| {
        for _ in 0..10 {
            let attacker = SocketAddr::from(([10, 9, 9, net.random.random()], 1));
            let target: usize = net.random.random_range(0..12);
            net.forge(attacker, target, ping(attacker));
        }
    };
    for _ in 0..100 {
        flood(&mut net);
        net.run(10);
    }

    net.join(50);
    net.until(1_000, |net| {
        flood(net);
        net.all_alive()
    });
}

#[scenario]
fn entries_of_an_unverified_sender_are_ignored(lineup: Lineup) {
    // A member's address with a wrong start time, and a stranger's address.
    for source in [1, 99] {
        let mut net = lineup.cluster(3);
        let entry = json!({"value": 1, "timestamp": EPOCH, "sourceNode": "node-1"});
        let gossip = json!({"type": "GOSSIP", "data": {"localData": {"k": entry}}});
        net.forge(source, 0, sender(gossip, "node-1", 5));
        net.run(10);

        assert!(net[0].contents().entries.is_empty());
        assert_eq!(net[0].count("sender.unknown"), 1);
    }
}

#[scenario(rust, java, python)]
fn probes_to_one_host_stay_few_for_any_number_of_claimed_ports(lineup: Lineup) {
    let claimed = |port| SocketAddr::from(([198, 51, 100, 7], port));
    for (ports, most_probes) in [(1, 3), (1_000, 12)] {
        let mut net = lineup.cluster(1);
        let mut sent = Vec::new();
        for port in 1..=1_000 {
            if port <= ports {
                net.forge(99, 0, ping(claimed(port)));
            }
            sent.extend(net.record(5));
        }

        let probes = sent.iter().filter(|datagram| datagram.to.ip() == claimed(1).ip()).count();
        assert!((1..=most_probes).contains(&probes), "{probes} probes for {ports} ports");
    }
}
