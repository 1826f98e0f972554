//! `protocol::Machine`: a node without a socket, clocks and threads.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use mumbai_gossip::protocol::{
    Config, Counters, Effects, Machine, MemberStatus, Now, ParameterError, Parameters, Snapshot,
    State, Status, Transmit,
};
use mumbai_gossip::sealed::{KeyId, Keyring, new_key};
use mumbai_gossip::wire::{Entry, Reason, Skipped};
use serde_json::json;

const START: Now = Now { wall: 1_800_000_000_000, mono: 0 };

fn config(id: &str, port: u16) -> Config {
    Config::new(id, SocketAddr::from(([127, 0, 0, 1], port)))
}

/// Two machines that have exchanged all datagrams of their first seconds.
fn pair() -> (Machine, Machine, Now) {
    let mut b = config("b", 2);
    b.seeds = vec![SocketAddr::from(([127, 0, 0, 1], 1))];
    let mut machines =
        [Machine::new(config("a", 1), START, 1).unwrap(), Machine::new(b, START, 2).unwrap()];
    let mut now = START;
    while now.mono < 5_000 {
        now = Now { wall: now.wall + 50, mono: now.mono + 50 };
        for index in 0..2 {
            machines[index].tick(now);
            let effects: Effects = machines[index].take_effects();
            for Transmit { to, datagram } in effects.sent {
                let from = SocketAddr::from(([127, 0, 0, 1], index as u16 + 1));
                let to = &mut machines[usize::from(to.port()) - 1];
                let result: Result<Vec<Skipped>, Reason> = to.receive(now, from, &datagram);
                assert_eq!(result, Ok(Vec::new()));
            }
            drop(effects.events);
        }
    }
    let [a, b] = machines;
    (a, b, now)
}

#[test]
fn machines_find_each_other() {
    let (mut a, b, now) = pair();
    let address = SocketAddr::from(([127, 0, 0, 1], 2));
    let members: Vec<(SocketAddr, MemberStatus)> = a.members().collect();
    assert_eq!((members[0].0, members[0].1.id.as_str()), (address, "b"));
    assert_eq!((a.member_count(State::Alive), a.member_state(address)), (1, Some(State::Alive)));
    assert!(a.is_synchronized() && b.is_synchronized() && a.expects(address));
    a.dropped();
    let wake: u64 = a.wake();
    assert!(wake > now.mono);
    a.leave(now);
    assert!(!a.has_unsent_entries());
    let _: bool = a.has_left();
}

#[test]
fn machine_admits_writes_in_the_first_second_of_a_handoff() {
    let (mut a, _, now) = pair();
    assert_eq!(a.broadcast_backlog(), Duration::ZERO);
    for number in 0..100 {
        a.set(now, &format!("k{number}"), &json!(1)).unwrap();
    }
    assert!(a.broadcast_backlog() > Duration::ZERO);
    a.confirm_entries(now);
    assert!(a.admit_write(now));
    assert!(!a.admit_write(Now { wall: now.wall + 1_000, mono: now.mono + 1_000 }));
}

#[test]
fn machine_holds_entries() {
    let mut machine = Machine::new(config("a", 1), START, 1).unwrap();
    let revision: u64 = machine.revision();
    machine.set(START, "k", &json!(1)).unwrap();
    machine.register(START, "r", &json!(2)).unwrap();
    assert!(machine.revision() >= revision);
    let entry: Option<&Arc<Entry>> = machine.get("k");
    assert_eq!(entry.unwrap().value.to_value(), json!(1));
    assert_eq!((machine.entries("").count(), machine.entry_count()), (2, 2));
    assert_eq!(machine.free_entries(), 65_534);
    let digest: Option<u64> = machine.digest("");
    assert!(digest.is_some());
    assert_eq!(machine.delete(START, "k"), Ok(()));
    assert_eq!(machine.delete(START, "k"), Err(Reason::EntryUnknown));
}

#[test]
fn machine_restarts_from_a_snapshot() {
    let mut machine = Machine::new(config("a", 1), START, 1).unwrap();
    machine.set(START, "k", &json!(1)).unwrap();
    let snapshot: Snapshot = machine.snapshot();
    let Snapshot { updated, members, entries } = snapshot.clone();
    assert_eq!((updated, members.len(), entries.len()), (START.wall, 0, 1));
    let later = Now { wall: START.wall + 1, mono: 0 };
    let machine = Machine::restart(config("a", 1), later, 1, Some(snapshot)).unwrap();
    assert_eq!(machine.get("k").unwrap().value.to_value(), json!(1));
}

#[test]
fn machine_takes_seeds_later() {
    let mut config = config("a", 1);
    config.awaits_seeds = true;
    let mut machine = Machine::new(config, START, 1).unwrap();
    assert!(!machine.is_synchronized());
    machine.set_seeds(START, vec![SocketAddr::from(([127, 0, 0, 1], 2))], false);
}

#[test]
fn machine_replaces_keys() {
    let mut config = config("a", 1);
    config.keyring = Some(new_key().parse().unwrap());
    let mut machine = Machine::new(config, START, 1).unwrap();
    let new: Keyring = new_key().parse().unwrap();
    machine.replace_keys(new.clone()).unwrap();
    assert_eq!(machine.keyring().unwrap().first(), new.first());
}

#[test]
fn machine_counts_refused_datagrams() {
    let mut machine = Machine::new(config("a", 1), START, 1).unwrap();
    let other = SocketAddr::from(([127, 0, 0, 1], 2));
    assert_eq!(machine.receive(START, other, b""), Err(Reason::SizeEmpty));
    let counters: &Counters = machine.counters();
    assert_eq!(counters.get(Reason::SizeEmpty), 1);
    let by_reason: Vec<(Reason, u64)> = counters.iter().collect();
    assert_eq!(by_reason, [(Reason::SizeEmpty, 1)]);
    let by_key: Vec<(Option<KeyId>, u64)> = counters.accepted_by_key().collect();
    assert!(by_key.is_empty());
    let status: Status = machine.status();
    assert_eq!(status.counters, *counters);
}

#[test]
fn parameters_are_set_by_the_names_of_the_specification() {
    let mut parameters = Parameters::default();
    for &(name, default, meaning) in Parameters::TABLE {
        parameters.set(name, default).unwrap();
        assert!(!meaning.is_empty());
    }
    assert_eq!(parameters, Parameters::default());
    assert_eq!(parameters.check(), Ok(()));
    assert_eq!(parameters.set("x", 1), Err(ParameterError::Unknown("x".into())));
    let invalid = Parameters { fanout: 33, ..Parameters::default() };
    let error = ParameterError::Range { name: "fanout", min: 1, max: 32, value: 33 };
    assert_eq!(invalid.check(), Err(error));
}

#[test]
fn parameters_keep_their_defaults() {
    let defaults: Vec<(&str, u64)> = Parameters::TABLE.iter().map(|row| (row.0, row.1)).collect();
    assert_eq!(
        defaults,
        [
            ("gossipInterval", 1_000),
            ("suspectTimeout", 3_500),
            ("failureTimeout", 6_000),
            ("verifyTimeout", 2_000),
            ("reconnectInterval", 10_000),
            ("deadRetention", 60_000),
            ("rememberedRetention", 86_400_000),
            ("syncInterval", 10_000),
            ("broadcastInterval", 10),
            ("fanout", 3),
            ("maxPacketSize", 1_400),
            ("compressionThreshold", 200),
            ("maxMembers", 1_024),
            ("maxEntries", 65_536),
            ("maxTombstones", 1_048_576),
            ("maxFutureSkew", 86_400_000),
            ("tombstoneRetention", 86_400_000),
            ("sealWindow", 300_000),
            ("clockWarning", 5_000),
        ]
    );
}
