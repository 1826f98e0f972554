//! What a cluster guarantees, in virtual time.

mod archive;
mod diagnostics;
mod leases;
mod losses;
mod network;
mod readiness;
mod shutdown;
mod slow_link;

use std::net::SocketAddr;
use std::sync::Arc;

use mumbai_gossip::protocol::{Config, Event, Snapshot, State};
use mumbai_gossip::wire::{CanonicalJson, Data, Entry, Message, Reason, Type};
use rand::RngExt;
use serde_json::json;

use network::{Network, encoded, host};

const LIVE: [State; 2] = [State::Alive, State::Suspect];
const FAILURE_TIMEOUT: u64 = 6_000;
/// A `gossipInterval` with some slack.
const ROUND: u64 = 1_100;

fn plain(_: &mut Config) {}

fn discard_events(net: &mut Network) {
    for address in net.addresses() {
        net.events(address);
    }
}

/// A forged message and its source address.
type Forge = fn(&mut Network) -> (SocketAddr, Message);

/// A random member, and a message in its name.
fn victim(net: &mut Network) -> (SocketAddr, Message) {
    let all = net.addresses();
    let victim = all[net.random.random_range(0..all.len())];
    let own = net.machine(victim).status().own;
    let mut message = net.message(&own.id, victim, Type::Gossip, Data::default());
    message.updated = own.updated;
    (victim, message)
}

/// Each kind of forged message, by what it forges.
const ATTACKS: [(&str, Forge); 7] = [
    ("heartbeats", |net| {
        let (source, mut message) = victim(net);
        let all = net.addresses().into_iter();
        message.data.heartbeats = Some(all.map(|address| (address, 1 << 50)).collect());
        message.timestamp = 1 << 52;
        (source, message)
    }),
    ("leave messages", |net| {
        let (source, mut message) = victim(net);
        message.kind = Type::Membership;
        (source, message)
    }),
    ("restarts", |net| {
        let (source, mut message) = victim(net);
        message.updated = 1 << 52;
        (source, message)
    }),
    ("identities", |net| {
        let (_, mut message) = victim(net);
        message.address = SocketAddr::from(([10, 9, 9, 9], net.random.random_range(1..9999)));
        (message.address, message)
    }),
    ("addresses", |net| {
        let (source, mut message) = victim(net);
        message.address = SocketAddr::from(([10, 9, 9, 9], net.random.random_range(1..9999)));
        (source, message)
    }),
    ("answers without a probe", |net| {
        let (source, mut message) = victim(net);
        message.kind = Type::Pong;
        message.updated = 1 << 52;
        message.data.ping_id = Some(format!("{:x}", net.random.random::<u64>()));
        (source, message)
    }),
    ("invented members", |net| {
        let attacker = SocketAddr::from(([10, 8, 8, 8], net.random.random_range(1..9999)));
        let invented = (1..50).map(|n| (SocketAddr::from(([10, 7, 7, n], 1)), 1));
        let data = Data { heartbeats: Some(invented.collect()), ..Data::default() };
        (attacker, net.message("attacker", attacker, Type::Gossip, data))
    }),
];

#[test]
fn forged_datagrams_make_no_member_dead() {
    for (name, forge) in ATTACKS {
        for pause in [1_000, 1] {
            let mut net = Network::cluster(12, 1, plain);
            let end = net.now + 10_000;
            while net.now < end {
                let (source, message) = forge(&mut net);
                let datagram = encoded(&message);
                // Once a second to all nodes, or 1,000 times a second to one.
                let mut targets = net.addresses();
                if pause == 1 {
                    targets = vec![targets[net.random.random_range(0..targets.len())]];
                }
                for to in targets {
                    net.send(source, to, datagram.clone());
                }
                net.run(pause);
                assert_eq!(net.wrong(&LIVE), 0, "{name}");
            }

            net.until(FAILURE_TIMEOUT + 2 * ROUND, |net| net.all_alive());
            net.run(FAILURE_TIMEOUT);
            assert!(net.all_alive(), "{name}");
        }
    }
}

#[test]
fn with_loss_a_cluster_recovers_from_a_flood() {
    for (name, forge) in ATTACKS {
        let mut net = Network::cluster(12, 2, plain);
        net.loss = 0.1;

        for _ in 0..10_000 {
            let (source, message) = forge(&mut net);
            let to = host(net.random.random_range(0..12));
            net.send(source, to, encoded(&message));
            net.run(1);
        }

        let time = net.until(FAILURE_TIMEOUT + 2 * ROUND, |net| net.all_alive());
        println!("{name}: all ALIVE {time} ms after the flood");
    }
}

#[test]
fn a_newcomer_joins_during_a_flood() {
    let mut net = Network::cluster(12, 3, plain);
    let mut joined = None;

    for n in 0..5_000 {
        let attacker = SocketAddr::from(([10, 9, 9, net.random.random()], 1));
        let data = Data { ping_id: Some("x".into()), ..Data::default() };
        let ping = net.message("attacker", attacker, Type::Ping, data);
        let to = host(net.random.random_range(0..12));
        net.send(attacker, to, encoded(&ping));
        net.run(1);

        if n == 1_000 {
            net.join(50, "new");
        }
        if n > 1_000 && joined.is_none() && net.all_alive() {
            joined = Some(n - 1_000);
        }
    }

    assert!(joined.is_some_and(|time| time < 1_000), "{joined:?}");
}

#[test]
fn two_processes_with_one_id_report_each_other() {
    let mut net = Network::cluster(5, 4, plain);
    net.join(9, "node-3");

    let reports = |net: &mut Network, at, other| {
        net.events(host(at)).contains(&Event::IdConflict { address: host(other) })
    };
    let mut original_has_reported = false;
    let mut clone_has_reported = false;
    net.until(5_000, |net| {
        original_has_reported |= reports(net, 3, 9);
        clone_has_reported |= reports(net, 9, 3);
        original_has_reported && clone_has_reported
    });
}

#[test]
fn a_killed_node_is_dead_everywhere_within_7_seconds() {
    for seed in 0..5 {
        let mut net = Network::cluster(30, seed, plain);
        net.kill(host(7));
        let dead = |net: &Network, at| net.state(at, host(7)) == Some(State::Dead);
        let time = net.until(7_000, |net| net.addresses().iter().all(|at| dead(net, *at)));
        println!("DEAD everywhere after {time} ms");
    }
}

#[test]
fn a_pause_of_4_seconds_makes_no_member_dead() {
    for loss in [0.0, 0.1] {
        let mut net = Network::cluster(30, 6, plain);
        net.loss = loss;
        for n in 0..20 {
            net.pause(host(n), 4_000);
            for _ in 0..24 {
                net.run(250);
                assert_eq!(net.wrong(&LIVE), 0, "pause of node {n} with loss {loss}");
            }
        }
    }
}

#[test]
fn an_idle_node_sends_less_than_1000_bytes_per_second() {
    let mut net = Network::cluster(30, 7, |config| {
        config.metadata = CanonicalJson::from_value(&json!({"zone": "bkc"})).unwrap();
    });
    net.run(5_000);

    net.bytes = 0;
    discard_events(&mut net);
    net.run(60_000);
    for at in net.addresses() {
        assert_eq!(net.events(at), [], "an idle cluster reports no events");
    }

    let rate = net.bytes / 30 / 60;
    println!("{rate} bytes per node and second");
    assert!(rate <= 1_000, "{rate}");
}

#[test]
fn a_write_reaches_200_nodes_within_100_ms() {
    let mut net = Network::cluster(200, 8, |config| {
        config.parameters.suspect_timeout = 6_000;
        config.parameters.failure_timeout = 12_000;
    });
    net.until(20_000, |net| net.all_alive());

    let mut total_time = 0;
    for n in 0..10 {
        let key = format!("key-{n}");
        net.set(host(n * 17), &key, n);
        let all = net.addresses();
        let is_everywhere =
            |net: &mut Network| all.iter().all(|at| net.machine(*at).get(&key).is_some());
        total_time += net.until(1_000, is_everywhere);
        net.run(300);
    }

    let mean = total_time / 10;
    println!("a write reaches 200 nodes after {mean} ms on average");
    assert!(mean <= 100);
}

#[test]
fn halves_of_a_cluster_find_each_other_after_a_partition() {
    let mut net = Network::cluster(10, 9, plain);
    net.cut = |from, to| (from < host(5)) != (to < host(5));

    net.run(100_000);
    assert_eq!(net.machine(host(0)).members().count(), 4, "the others are removed");

    net.set(host(0), "here", 1);
    net.set(host(9), "there", 1);

    net.cut = |_, _| false;
    let time = net.until(12_000, |net| net.all_alive());
    println!("all ALIVE {time} ms after the partition");
    net.until(15_000, |net| net.stores() == 1);
}

#[test]
fn a_full_member_list_is_a_warning() {
    let mut net = Network::cluster(5, 12, |config| config.parameters.max_members = 3);
    let warnings = |net: &mut Network| net.call(host(0), |machine, _| machine.take_warnings());
    net.run(500_000);

    let text = warnings(&mut net).join("\n");
    let expected = "the member list is full with 3 members, so node-";
    assert!(text.starts_with(expected), "{text}");
    assert!(text.contains("larger `Parameters::max_members`"), "{text}");
    assert_eq!(text.lines().count(), 1, "{text}");

    net.run(600_000);
    assert_eq!(warnings(&mut net).len(), 1, "it is still full");
}

#[test]
fn a_full_store_is_a_warning() {
    let mut net = Network::cluster(2, 12, |config| config.parameters.max_entries = 1);
    net.run(5_000);
    net.set(host(0), "k", 1);
    net.run(600_000);

    for number in 0..2 {
        let [text] = &net.call(host(number), |machine, _| machine.take_warnings())[..] else {
            panic!("one warning in ten minutes");
        };
        assert!(text.starts_with("the store is full with 1 entries"), "{text}");
    }
}

#[test]
fn wrong_clocks_are_reported_and_do_no_harm() {
    let mut net = Network::new(10);
    for (n, clock) in [0, 3_600_000, -172_800_000].into_iter().enumerate() {
        let mut config = Config::new(format!("node-{n}"), host(n));
        config.seeds = vec![host(0)];
        net.start(config, clock);
    }

    net.run(20_000);
    assert!(net.all_alive());

    let ahead = |event: &Event| {
        matches!(event,
        Event::ClockSkew { address, difference, .. }
            if *address == host(1) && (3_590_000..3_610_000).contains(difference))
    };
    assert_eq!(net.events(host(0)).iter().filter(|event| ahead(event)).count(), 1);

    net.kill(host(1));
    net.until(7_000, |net| net.state(host(2), host(1)) == Some(State::Dead));
}

#[test]
fn deletions_leave_room_and_deleted_keys_stay_away() {
    let mut net = Network::cluster(3, 11, |config| config.parameters.max_entries = 100);
    net.set(host(0), "old", 1);
    net.run(1_000);

    net.cut = |from, to| from == host(2) || to == host(2);
    for n in 0..1_000 {
        let key = format!("key-{n}");
        net.set(host(0), &key, n);
        net.call(host(0), |machine, now| machine.delete(now, &key)).unwrap();
        net.run(5);
    }
    net.call(host(0), |machine, now| machine.delete(now, "old")).unwrap();
    net.set(host(0), "next", 1);
    net.run(100_000);

    net.cut = |_, _| false;
    net.until(60_000, |net| net.stores() == 1);
    assert!(net.machine(host(0)).get("old").is_none());
    assert!(net.machine(host(2)).get("next").is_some());
}

#[test]
fn full_stores_become_equal_and_quiet() {
    let mut net = Network::cluster(4, 12, |config| config.parameters.max_entries = 300);

    net.cut = |_, _| true;
    for n in 0..4 {
        for k in 0..300 - net.machine(host(n)).status().entries.len() {
            net.set(host(n), &format!("key-{n}-{k}"), k);
        }
    }

    let full = net.call(host(0), |machine, now| machine.set(now, "more", &json!(1)));
    assert_eq!(full, Err(Reason::EntryCapacity));

    net.cut = |_, _| false;
    net.until(60_000, |net| net.stores() == 1);
    assert_eq!(net.machine(host(0)).status().entries.len(), 600);

    // A node that relayed the entries which it drops on arrival would send them forever.
    net.run(10_000);
    let before = net.bytes;
    net.run(10_000);
    let rate = (net.bytes - before) / 4 / 10;
    assert!(rate < 2_000, "{rate} bytes per node and second");
}

#[test]
fn a_slow_initial_sync_that_makes_progress_does_not_blame_the_network() {
    let mut net = Network::cluster(1, 1, plain);
    for k in 0..3_000 {
        let value: String = (0..30).map(|_| format!("{:x}", net.random.random::<u64>())).collect();
        net.set(host(0), &format!("key-{k}"), value);
    }
    net.run(10_000);

    let mut config = Config::new("new", host(1));
    config.seeds = vec![host(0)];
    config.parameters.gossip_interval = 20;
    net.start(config, 0);

    let took = net.until(60_000, |net| net.machine(host(1)).is_loaded());
    assert!(took > 40 * 20, "the sync must outlast the patience of 30 intervals");
    assert_eq!(net.call(host(1), |machine, _| machine.take_warnings()), [""; 0]);
}

#[test]
fn a_registration_goes_and_comes_with_its_writer() {
    let mut net = Network::cluster(4, 13, plain);
    net.join(9, "writer");
    for key in ["kept", "dropped"] {
        net.call(host(9), |machine, now| machine.register(now, key, &json!(1))).unwrap();
    }
    net.until(2_000, |net| net.machine(host(1)).get("kept").is_some());

    net.kill(host(9));
    net.until(7_000, |net| net.machine(host(1)).get("kept").is_none());

    // It comes back with its clock an hour behind, and registers only one of them again.
    let mut config = Config::new("writer", host(9));
    config.seeds = vec![host(0)];
    net.start(config, -3_600_000);
    net.call(host(9), |machine, now| machine.register(now, "kept", &json!(2))).unwrap();
    let value =
        |net: &Network, key| net.machine(host(1)).get(key).map(|entry| entry.value.to_value());
    net.until(15_000, |net| {
        value(net, "kept") == Some(json!(2)) && value(net, "dropped").is_none()
    });
}

#[test]
fn each_change_that_readers_see_is_reported() {
    let mut net = Network::cluster(3, 14, plain);
    discard_events(&mut net);

    net.set(host(1), "k", 1);
    net.call(host(1), |machine, now| machine.register(now, "r", &json!("x"))).unwrap();
    net.run(100);
    net.set(host(0), "k", 2);
    net.run(100);
    net.call(host(0), |machine, now| machine.delete(now, "k")).unwrap();
    net.run(100);
    net.call(host(1), |machine, now| machine.leave(now));
    net.run(3_000);

    for n in [0, 2] {
        let value = |entry: Option<Arc<Entry>>| entry.map(|entry| entry.value.to_value());
        let changes = net.events(host(n)).into_iter().filter_map(|event| match event {
            Event::Entry { key, before, after } => Some((key, value(before), value(after))),
            _ => None,
        });
        let changes: Vec<_> = changes.collect();

        let change = |key: &str, before, after| (key.to_owned(), before, after);
        assert_eq!(
            changes,
            [
                change("k", None, Some(json!(1))),
                change("r", None, Some(json!("x"))),
                change("k", Some(json!(1)), Some(json!(2))),
                change("k", Some(json!(2)), None),
                change("r", Some(json!("x")), None),
            ]
        );
    }
}

#[test]
fn a_node_is_the_first_of_its_cluster_if_all_seeds_are_itself() {
    let mut net = Network::new(15);
    for n in 0..2 {
        let mut config = Config::new(format!("node-{n}"), host(n));
        config.awaits_seeds = true;
        net.start(config, 0);
        net.run(1_000);
        assert!(!net.machine(host(n)).is_synchronized());

        net.call(host(n), |machine, now| machine.set_seeds(now, vec![host(n)], true));
        assert!(!net.machine(host(n)).is_synchronized());

        net.call(host(n), |machine, now| machine.set_seeds(now, vec![host(n)], false));
        assert!(net.machine(host(n)).is_synchronized());
    }

    // Both were the first, until their name has both addresses.
    net.call(host(0), |machine, now| machine.set_seeds(now, vec![host(0), host(1)], false));
    net.until(1_000, |net| net.all_alive());
}

#[test]
fn nodes_that_start_together_load_the_store_of_an_older_one() {
    for seed in 0..10 {
        let mut net = Network::cluster(1, seed, plain);
        net.set(host(0), "k", json!(1));

        for n in 1..30 {
            let mut config = Config::new(format!("node-{n}"), host(n));
            config.seeds = (0..30).map(host).collect();
            net.start(config, 0);
        }

        for n in 1..30 {
            net.until(3_000, |net| net.machine(host(n)).is_synchronized());
            assert!(net.machine(host(n)).get("k").is_some(), "seed {seed}, node {n}");
        }
    }
}

#[test]
fn a_newcomer_is_loaded_once_readers_see_all_registrations() {
    for seed in 0..10 {
        let mut net = Network::cluster(6, seed, plain);
        for n in 0..6 {
            let key = format!("service/{n}");
            net.call(host(n), |machine, now| machine.register(now, &key, &json!(1))).unwrap();
        }
        net.run(2_000);

        net.join(9, "newcomer");
        net.until(2_000, |net| net.machine(host(9)).is_loaded());

        let newcomer = net.machine(host(9));
        let hidden = (0..6).filter(|n| newcomer.get(&format!("service/{n}")).is_none());
        assert_eq!(hidden.count(), 0, "seed {seed}");
    }
}

#[test]
fn a_restarted_node_is_not_ready_while_it_lacks_members() {
    // Random IPv6 addresses compress badly, so an answer names only a part of even this cluster.
    let mut net = Network::new(1);
    let random_host = |_| SocketAddr::from((net.random.random::<[u8; 16]>(), 9100));
    let hosts: Vec<_> = (0..90).map(random_host).collect();
    let config = |n: usize| {
        let mut config = Config::new(format!("node-{n}"), hosts[n]);
        config.seeds = vec![hosts[0]];
        config
    };
    for n in 0..hosts.len() {
        net.start(config(n), 0);
    }

    net.run(5_000);
    net.until(10_000, |net| net.all_alive());

    net.kill(hosts[7]);
    net.start(config(7), 0);
    net.until(10_000, |net| net.machine(hosts[7]).is_loaded());
    assert_eq!(net.machine(hosts[7]).members().count(), hosts.len() - 1);
}

#[test]
fn a_founder_that_returns_has_its_cluster_s_entries_when_it_is_synchronized() {
    let mut net = Network::cluster(2, 17, plain);
    net.run(3_000);
    let earlier = net.machine(host(0)).snapshot();

    net.kill(host(0));
    net.set(host(1), "k", json!(1));

    let founder = || Config::new("node-0", host(0));
    net.restart(founder(), 0, Some(earlier.clone()));
    assert!(!net.machine(host(0)).is_synchronized());
    net.until(3_000, |net| net.machine(host(0)).is_synchronized());
    assert!(net.machine(host(0)).get("k").is_some());

    net.kill(host(0));
    net.kill(host(1));
    net.restart(founder(), 0, Some(earlier));
    net.run(5_000);
    assert!(!net.machine(host(0)).is_synchronized(), "the other could return");
    net.until(2_000, |net| net.machine(host(0)).is_synchronized());
}

#[test]
fn seeds_that_never_answer_are_reported() {
    let mut net = Network::cluster(2, 16, plain);
    for (n, seeds) in [(2, vec![host(0), host(9)]), (3, vec![host(9)])] {
        let mut config = Config::new(format!("node-{n}"), host(n));
        config.seeds = seeds;
        net.start(config, 0);
    }

    net.run(80_000);
    let silent = Event::SeedsSilent { addresses: vec![host(9)] };
    let reports = [0, 1, 2, 3].map(|n| {
        let events = net.events(host(n));
        events.iter().filter(|event| **event == silent).count()
    });
    assert_eq!(reports, [0, 0, 1, 2], "after 10 s; then every minute, or every hour in a cluster");
}

#[test]
fn others_notice_a_restart_with_an_earlier_clock() {
    let mut net = Network::cluster(3, 17, plain);
    net.set(host(1), "k", 1);
    net.run(1_000);

    let earlier = net.machine(host(1)).snapshot();
    net.kill(host(1));
    net.events(host(0));

    // It finds the others without seeds.
    net.restart(Config::new("node-1", host(1)), -3_600_000, Some(earlier.clone()));
    assert_eq!(net.machine(host(1)).status().own.updated, earlier.updated + 1);
    assert!(net.machine(host(1)).get("k").is_some());
    let restarted = Event::Restarted { id: "node-1".to_owned(), address: host(1) };
    net.until(2_000, |net| net.all_alive() && net.events(host(0)).contains(&restarted));
}

#[test]
fn a_restarted_node_finds_one_of_many_earlier_members_in_seconds() {
    let mut net = Network::cluster(1, 18, plain);
    let members = (0..60).rev().map(host).collect();
    let earlier = Snapshot { updated: 1, members, entries: Vec::new() };
    net.restart(Config::new("again", host(100)), 0, Some(earlier));
    net.until(5_000, |net| net.all_alive());
}
