//! Clusters with keys, in virtual time.

#[path = "cluster/network.rs"]
#[allow(dead_code, reason = "other tests use more of it")]
mod network;

use mumbai_gossip::protocol::{Config, ConfigError, Event, Parameters};
use mumbai_gossip::sealed::{self, Keyring, Plain};
use mumbai_gossip::wire::{Data, Message, Reason, SizeLimits, Type};

use network::{Network, host};

const OLD: &str = "0000000000000000000000000000000000000000000000000000000000000000";
const NEW: &str = "1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f1f";
const NODES: usize = 6;

fn keyring(text: &str) -> Option<Keyring> {
    Some(text.parse().unwrap())
}

/// Starts another node, which finds the cluster only if it has a right key.
fn newcomer(net: &mut Network, keyring: Option<Keyring>) -> usize {
    let mut config = Config::new("newcomer", host(99));
    config.seeds = vec![host(0)];
    config.keyring = keyring;
    net.start(config, 0);
    net.run(5_000);
    let members = net.machine(host(99)).members().count();
    net.kill(host(99));
    members
}

#[test]
fn a_key_is_replaced_without_an_event() {
    let mut net = Network::cluster(NODES, 1, |config| config.keyring = keyring(OLD));
    assert!(net.all_alive());
    for n in 0..NODES {
        net.events(host(n));
    }

    for keys in [format!("{OLD}\n{NEW}"), format!("{NEW}\n{OLD}"), NEW.to_owned()] {
        for n in 0..NODES {
            net.call(host(n), |machine, _| machine.replace_keys(keys.parse().unwrap())).unwrap();
            net.run(1_000);
        }
    }
    net.run(10_000);

    let events: Vec<Event> = (0..NODES).flat_map(|n| net.events(host(n))).collect();
    assert_eq!(events, []);
    assert!(net.machine(host(0)).counters().get(Reason::SealOtherKey) > 0);
    assert_eq!(newcomer(&mut net, keyring(OLD)), 0, "the old key is worth nothing");
    assert_eq!(newcomer(&mut net, keyring(NEW)), NODES);
}

#[test]
fn a_plain_cluster_becomes_sealed_by_restarts() {
    let mut net = Network::cluster(NODES, 1, |_| ());
    net.set(host(0), "k", "v");
    net.run(1_000);

    for plain in [Plain::Send, Plain::Accept, Plain::Refuse] {
        for n in 0..NODES {
            net.kill(host(n));
            let mut config = Config::new(format!("node-{n}"), host(n));
            config.seeds = vec![host((n + 1) % NODES)];
            config.keyring = keyring(NEW);
            config.plain = plain;
            net.start(config, 0);
            net.until(10_000, |net| net.all_alive());
            net.until(10_000, |net| net.machine(host(n)).get("k").is_some());
        }
    }

    assert_eq!(newcomer(&mut net, None), 0, "a node without keys finds no member");
    assert!(net.machine(host(0)).counters().get(Reason::SealMissing) > 0);
}

#[test]
fn entries_that_do_not_fit_into_one_message_arrive() {
    let mut net = Network::cluster(NODES, 1, |config| config.keyring = keyring(NEW));
    net.loss = 0.2;
    for n in 0..200 {
        net.set(host(n % NODES), &format!("key-{n}"), "x".repeat(2 * n));
    }
    net.until(60_000, |net| net.stores() == 1);
    assert_eq!(net.machine(host(0)).status().entries.len(), 200);
}

#[test]
fn repeated_probes_cause_recent_entries_only_once_per_half_interval() {
    let mut net = Network::cluster(2, 1, |config| config.keyring = keyring(NEW));
    let node = host(0);
    let member = host(1);
    let updated = net.machine(member).status().own.updated;

    // From now on, only the repeated datagram probes the node.
    net.kill(member);
    net.set(node, "k", "v");
    net.run(50);

    let data = Data { ping_id: Some("p".into()), ..Data::default() };
    let probe = Message { updated, ..net.message("node-1", member, Type::Gossip, data) };
    let frame = sealed::encode(&probe, SizeLimits::default()).unwrap();
    let datagram = keyring(NEW).unwrap().seal(&frame, probe.timestamp);

    let mut answers = |pause| {
        net.run(pause);
        net.call(node, |machine, now| {
            machine.receive(now, member, &datagram).unwrap();
            let sent = machine.take_effects().sent;
            sent.iter().filter(|transmit| transmit.to == member).count()
        })
    };

    assert_eq!(answers(0), 2, "a PONG and a GOSSIP");
    assert_eq!(answers(0), 1);
    let half = Parameters::default().gossip_interval / 2;
    assert_eq!(answers(half - 1), 1, "just before half an interval has passed");
    assert_eq!(answers(1), 2, "after half an interval");
    assert_eq!(answers(0), 1);
}

#[test]
fn keys_cannot_be_replaced_on_a_node_that_started_without_keys() {
    let mut net = Network::cluster(1, 1, |_| ());
    let replaced = net.call(host(0), |machine, _| machine.replace_keys(NEW.parse().unwrap()));
    assert_eq!(replaced, Err(ConfigError::NoKeys));
}

#[test]
fn accepted_datagrams_are_counted_by_key() {
    let mut net = Network::new(1);
    for (n, keys) in [OLD.to_owned(), format!("{NEW}\n{OLD}")].iter().enumerate() {
        let mut config = Config::new(format!("node-{n}"), host(n));
        config.seeds = vec![host(1 - n)];
        config.keyring = keyring(keys);
        net.start(config, 0);
    }
    net.run(5_000);

    let counters = net.machine(host(1)).counters();
    let old = keyring(OLD).unwrap().first();
    let accepted: Vec<_> = counters.accepted_by_key().collect();
    assert_eq!(accepted, [(Some(old), counters.get(Reason::SealOtherKey))]);
    assert!(net.machine(host(0)).counters().get(Reason::SealKey) > 0);
}

#[test]
fn a_configuration_that_the_seal_forbids_is_an_error() {
    let mut config = Config::new("a", host(1));
    config.keyring = keyring(NEW);
    config.legacy = true;
    assert_eq!(config.check(), Err(ConfigError::LegacyRefused));

    config.plain = Plain::Accept;
    assert_eq!(config.check(), Ok(()));

    config.parameters.tombstone_retention = 3 * config.parameters.seal_window - 1;
    let error = config.check().unwrap_err().to_string();
    assert_eq!(error, "`sealWindow` must be at most 299999, not 300000");
}

#[test]
fn debug_texts_and_errors_show_no_key() {
    let mut shown = format!("{:?}", keyring(&format!("{OLD}\n{NEW}")));
    assert_eq!(shown, "Some([6620b31f, d93409d9])");

    for text in [format!("{NEW}0"), NEW.replace('f', "x"), format!("{NEW}\n{NEW}")] {
        let error = text.parse::<Keyring>().unwrap_err();
        shown += &format!("{error} {error:?}");
    }
    assert!(!shown.contains("1f1f"), "{shown}");
    assert!(!shown.contains("1x1x"), "{shown}");
}
