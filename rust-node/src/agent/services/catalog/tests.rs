//! Tests of the catalog. Peers are written as in `partition::tests::peers`: in `a7 b0`, the host
//! `a` has been silent for seven seconds, and `b` was just heard from.

use std::assert_matches;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::*;
use crate::agent::services::Failure;
use crate::agent::services::partition::tests::peers;
use crate::agent::services::partition::{Connectivity, Timeouts};
use crate::agent::services::remains::Remains;
use mumbai_gossip::wire::CanonicalJson;

fn registration(key: &str, host: &str, value: &Value) -> Arc<Entry> {
    Arc::new(Entry {
        key: key.to_owned(),
        value: CanonicalJson::from_value(value).unwrap(),
        timestamp: 1_000,
        source_node: host.to_owned(),
        deleted: false,
        registered: true,
    })
}

/// An instance on the host that the last letter of its key names. The agent's own id is `z`.
fn service(key: &str) -> Arc<Entry> {
    registration(key, &key[key.len() - 1..], &json!("10.0.0.1:80"))
}

/// The tombstone that replaces an entry after this many milliseconds.
fn tombstone(entry: &Entry, after: u64) -> Arc<Entry> {
    let timestamp = entry.timestamp + after;
    Arc::new(Entry { timestamp, deleted: true, registered: false, ..entry.clone() })
}

/// The agent `z`, which drives its catalog as the tracker does. Its wall clock starts at 1,000 s.
struct Agent {
    catalog: Catalog,
    connectivity: Connectivity,
    start: Instant,
    /// The hidden registrations and the tombstones.
    store: BTreeMap<String, Arc<Entry>>,
}

impl Agent {
    /// An agent that sees these instances, and has the live peers `a` to `d`.
    fn with(keys: &str) -> Self {
        let mut agent = Self {
            catalog: Catalog::new("z"),
            connectivity: Connectivity::Connected,
            start: Instant::now(),
            store: BTreeMap::new(),
        };
        for key in keys.split_whitespace() {
            agent.catalog.show(&service(key));
        }
        agent.sees(0, "a0 b0 c0 d0", "");
        agent
    }

    /// Applies the peers and the hidden keys at a second, and returns the served keys.
    fn sees(&mut self, second: u64, members: &str, hidden: &str) -> String {
        let hidden: Vec<_> = hidden.split_whitespace().map(service).collect();
        for entry in &hidden {
            self.catalog.remove(&entry.key);
        }

        let timeouts = Timeouts::new(Duration::from_secs(100), &Default::default());
        let peers = peers(members);
        let now = self.start + Duration::from_secs(second);
        self.connectivity = mem::take(&mut self.connectivity).next(&peers, now, timeouts);
        self.catalog.set_peers(&peers, self.connectivity.outage(), 1_000 + second);
        self.finds(&hidden);
        let is_loaded = true;
        self.catalog.evaluate(1_000 + second, is_loaded);

        let served = self.catalog.served("");
        served.iter().map(|entry| entry.key.as_str()).collect::<Vec<_>>().join(" ")
    }

    /// Applies the hidden registrations and tombstones in the store.
    fn finds(&mut self, entries: &[Arc<Entry>]) {
        let entries: BTreeMap<_, _> =
            entries.iter().map(|entry| (entry.key.clone(), Arc::clone(entry))).collect();
        let before = mem::replace(&mut self.store, entries.clone());
        for entry in before.values().chain(entries.values()) {
            self.catalog.notice(entry);
        }

        let keys = self.catalog.take_questions();
        self.catalog.explain_absences(&Remains { keys, entries, ..Remains::default() });
    }

    /// The summary of an instance, 100 seconds after the start.
    fn explains(&mut self, key: &str) -> String {
        let is_loaded = true;
        self.catalog.evaluate(1_100, is_loaded);
        self.catalog.instance(key, 1_100).unwrap().summary()
    }
}

#[test]
fn a_crashed_host_is_served_for_its_lease_and_explained_after_it_leaves_the_member_list() {
    let mut agent = Agent::with("api/a");
    assert_eq!(agent.sees(7, "a7 b0 c0", ""), "api/a");
    assert!(agent.explains("api/a").ends_with("served until its lease expires"));

    assert_eq!(agent.sees(22, "a22 b0 c0", "api/a"), "");

    agent.sees(70, "b0 c0", "api/a");
    agent.catalog.forget(1_100);
    let explanation = "api/a on a is unreachable: its agent is DEAD, last heard from 100 s ago";
    assert_eq!(agent.explains("api/a"), explanation);
}

#[test]
fn a_partition_keeps_the_instances_of_services_that_no_reachable_peer_has() {
    let mut agent = Agent::with("api/a api/b db/c db/d web/a web/z");
    let members = "a7 b7 c7 d0";
    let hidden = "api/a api/b db/c web/a";
    assert_eq!(agent.sees(7, members, hidden), "api/a api/b db/d web/a web/z");

    agent.catalog.remove("db/d");
    assert_eq!(agent.sees(8, members, hidden), "api/a api/b db/c web/a web/z");
    assert_eq!(agent.sees(9, members, "api/a db/c"), "api/a db/c web/z", "deletions still count");
    assert_eq!(agent.sees(107, members, "api/a db/c"), "web/z");
}

#[test]
fn a_partition_does_not_revive_instances_that_were_already_gone() {
    let mut agent = Agent::with("api/a api/b api/c api/d");
    assert_eq!(agent.sees(30, "a30 b0 c0 d0", "api/a api/b"), "api/c api/d");
    assert!(agent.explains("api/b").contains("failing: its agent restarted"));
    assert_eq!(
        agent.sees(37, "a37 b7 c7 d7", "api/a api/b api/c api/d api/never-c"),
        "api/c api/d"
    );
}

#[test]
fn the_first_host_that_returns_does_not_get_all_the_traffic() {
    let mut agent = Agent::with("api/a api/b");
    agent.sees(7, "a7 b7", "api/a api/b");
    agent.catalog.show(&service("api/a"));
    assert_eq!(agent.sees(20, "a0 b20", "api/b"), "api/a api/b");
    assert_eq!(agent.sees(30, "a0 b30", "api/b"), "api/a");
}

#[test]
fn a_host_that_receives_nothing_is_not_served() {
    let mut agent = Agent::with("api/a");
    let mut peers = peers("a0 b0");
    peers[0].is_one_way = true;
    agent.catalog.set_peers(&peers, None, 1_000);
    assert!(agent.explains("api/a").contains("receives none"));
    assert_eq!(agent.catalog.overrides(""), [("api/a".to_owned(), None)].into());
}

#[test]
fn an_instance_is_explained_through_failure_maintenance_and_deletion() {
    let mut agent = Agent::with("api/a");
    let status = json!({"instance": "10.0.0.1:80", "failure": "GET /: status 503"});
    agent.catalog.show(&registration(".status/api/a", "a", &status));
    assert_eq!(agent.explains("api/a"), "api/a on a is passing");

    agent.catalog.remove("api/a");
    assert_eq!(agent.sees(1, "a0", ""), "");
    assert_eq!(agent.explains("api/a"), "api/a on a is failing: GET /: status 503");

    agent.catalog.show(&registration("api/a", "b", &json!("off")));
    assert_eq!(agent.explains("api/a"), r#"api/a on a is in maintenance: b set the key to "off""#);

    agent.catalog.reload(&[]);
    agent.finds(&[tombstone(&service("api/a"), 50)]);
    assert_eq!(agent.explains("api/a"), "api/a on a is deregistered: the key was deleted");

    agent.catalog.forget(1_100 + REMEMBER);
    assert!(agent.catalog.instances("", 0).is_empty());
}

#[test]
fn an_explained_instance_causes_no_work_while_other_instances_and_hosts_change() {
    let mut agent = Agent::with("api/a api/b");
    agent.sees(30, "a30 b0 c0 d0", "api/a");
    agent.catalog.remove("api/b");
    agent.catalog.set_peers(&peers("a31 b0 c0 e0"), None, 1_031);

    assert_eq!(agent.catalog.take_questions(), ["api/b".to_owned()].into());
    assert_matches!(&agent.catalog.outdated, Outdated::Keys(keys) if keys.is_empty());
}

#[test]
fn an_agent_that_finds_a_host_already_lost_does_not_count_from_the_registration() {
    let mut agent = Agent::with("api/a");
    agent.sees(30, "a0 b0", "api/e");

    let ages = agent.catalog.instances("", 1_040).into_iter().map(|instance| instance.age);
    // `api/a` was registered at 1 s, and `api/e` was found to be unreachable at 1,030 s.
    assert_eq!(ages.collect::<Vec<_>>(), [1_039, 10]);
}

#[test]
fn a_retired_host_loses_its_instances_and_its_lease_while_it_is_not_live() {
    let mut agent = Agent::with("api/a api/b");
    agent.catalog.set_retired(["a".to_owned()].into());
    assert_eq!(agent.sees(1, "a0 b0 c0", ""), "api/a api/b");
    assert_eq!(agent.sees(7, "a7 b0 c0", ""), "api/b");
    assert_eq!(agent.explains("api/a"), "api/a on a is deregistered: its host was retired");
    assert_eq!(agent.sees(9, "a0 b0 c0", ""), "api/a api/b");
}

#[test]
fn the_instances_of_a_retired_host_do_not_come_back_when_the_note_expires() {
    let mut agent = Agent::with("api/a");
    let next_day = 24 * 3_600;
    agent.sees(30, "a30 b0 c0", "api/a");

    agent.catalog.set_retired(["a".to_owned()].into());
    agent.sees(100, "b0 c0", "api/a");

    agent.catalog.set_retired([].into());
    agent.sees(next_day, "b0 c0", "api/a");
    assert!(agent.catalog.instances("", next_day).is_empty());

    agent.sees(next_day, "b0 c0", "");
    agent.catalog.forget(next_day);
    assert!(agent.catalog.records.is_empty());
}

#[test]
fn a_retired_instance_stays_deregistered_when_a_new_machine_takes_the_name() {
    let mut agent = Agent::with("api/a");
    agent.catalog.set_retired(["a".to_owned()].into());
    agent.sees(30, "a30 b0 c0", "api/a");

    agent.catalog.set_replaced(&[("a".to_owned(), 2_000)].into());
    agent.catalog.set_retired([].into());

    let retired = "api/a on a is deregistered: its host was retired";
    for (second, members) in [(40, "a0 b0 c0"), (50, "a7 b0 c0"), (60, "a0 b0 c0")] {
        agent.sees(second, members, "api/a");
        assert_eq!(agent.explains("api/a"), retired);
    }

    agent.finds(&[tombstone(&service("api/a"), 1)]);
    assert_eq!(agent.explains("api/a"), retired);

    agent.finds(&[Arc::new(Entry { timestamp: 3_000, ..Entry::clone(&service("api/a")) })]);
    assert!(agent.explains("api/a").contains("failing"), "the new machine's outages count");
}

#[test]
fn deleting_instances_empties_their_hosts_only_once_the_outage_has_no_other_instance() {
    let mut agent = Agent::with("api/a api/b");
    agent.sees(7, "a7 b7 c7", "api/a api/b");
    assert!(agent.catalog.is_in_outage("api/a"));
    assert!(!agent.catalog.is_in_outage("api/local"));

    let [a, b] = ["api/a", "api/b"].map(|key| tombstone(&service(key), 50));
    let mut emptied_with = |store: &[Arc<Entry>]| {
        agent.finds(store);
        let is_loaded = true;
        agent.catalog.evaluate(1_010, is_loaded);
        agent.catalog.emptied_hosts().into_iter().collect::<String>()
    };
    assert_eq!(emptied_with(&[Arc::clone(&a), service("api/b")]), "");
    assert_eq!(emptied_with(&[a, b]), "ab");
}

#[test]
fn a_path_has_the_addresses_of_the_served_instances_at_it_and_below_it() {
    let mut agent = Agent::with("");
    for (port, key) in (1..).zip(["api", "api/a", "api/v2/a", "api-2/a", "apis/a", "api/gone"]) {
        agent.catalog.show(&registration(key, "a", &json!(format!("10.0.0.1:{port}"))));
    }
    agent.catalog.show(&registration("api/setting", "a", &json!(true)));
    agent.catalog.remove("api/gone");
    agent.sees(1, "a0 b0 c0 d0", "");

    let ports = |path| Vec::from_iter(agent.catalog.addresses(path).iter().map(Address::port));
    assert_eq!(ports("api"), [1, 2, 3]);
    assert_eq!(ports("api/a"), [2]);
    assert_eq!(ports("ap"), [0; 0]);
}

#[test]
fn a_setting_is_not_an_instance() {
    let mut agent = Agent::with("api/a");
    let setting =
        Entry { registered: false, ..(*registration("api/size", "a", &json!(5))).clone() };
    agent.catalog.show(&Arc::new(setting));

    assert_eq!(agent.sees(1, "a0", ""), "api/a");
    assert_eq!(agent.catalog.instances("", 0).len(), 1);
}

#[test]
fn a_host_that_restarted_during_a_partition_is_served_until_its_entries_arrive() {
    let mut agent = Agent::with("api/a api/b");
    agent.sees(7, "a7 b7", "api/a api/b");
    assert_eq!(agent.sees(20, "a0 b0", "api/a api/b"), "api/a api/b");
    assert_eq!(agent.sees(30, "a0 b0", "api/a api/b"), "");
}

#[test]
fn an_agent_that_starts_during_a_partition_serves_only_the_hosts_that_peers_lost_in_it() {
    let mut agent = Agent::with("");
    assert_eq!(agent.sees(1, "p0", "api/e api/f api/g"), "");

    let noted = [("e", Duration::ZERO), ("f", Duration::ZERO)].into();
    let timeouts = Timeouts::new(Duration::from_secs(100), &Default::default());
    agent.connectivity.adopt(&noted, &peers("p0"), agent.start, timeouts);
    assert_eq!(agent.sees(2, "p0", "api/e api/f api/g"), "api/e api/f");
}

#[test]
fn a_hidden_status_keeps_an_instance_from_looking_stopped() {
    let mut agent = Agent::with("api/a");
    let status = json!({"instance": "10.0.0.1:80", "failure": "GET /: status 503"});
    agent.sees(7, "a7 b0 c0", "api/a");

    agent.finds(&[registration(".status/api/a", "a", &status), tombstone(&service("api/a"), 50)]);
    assert!(agent.explains("api/a").contains("unreachable: its agent is DEAD"));
}

#[test]
fn a_registration_that_a_restart_deletes_is_failing_but_one_that_a_clean_stop_deletes_is_not() {
    for (started, state) in [(500, "deregistered"), (9_000, "failing")] {
        let mut agent = Agent::with("api/a");
        let mut peers = peers("a0");
        peers[0].started = started;
        agent.catalog.set_peers(&peers, None, 1_000);
        agent.catalog.remove("api/a");

        for _ in 0..2 {
            agent.finds(&[tombstone(&service("api/a"), 1)]);
            assert!(agent.explains("api/a").contains(state), "{state}");
        }
    }
}

#[test]
fn an_outage_outlives_the_stores_entry_until_its_service_has_a_passing_instance() {
    let mut agent = Agent::with("api/a");
    let next_week = 7 * 24 * 3_600;
    agent.sees(30, "a30 b0 c0", "api/a");
    agent.sees(100, "b0 c0", "");
    agent.catalog.forget(next_week);
    assert!(agent.explains("api/a").contains("unreachable"));

    agent.catalog.show(&service("api/b"));
    agent.catalog.forget(next_week);
    assert!(agent.catalog.instance("api/a", 0).is_none());
}

#[test]
fn an_address_that_nobody_can_use_is_pointed_out() {
    let mut agent = Agent::with("");
    agent.catalog.show(&registration("api/any", "a", &json!("0.0.0.0:80")));
    agent.catalog.show(&registration("api/none", "a", &json!(80)));

    assert!(agent.explains("api/any").contains("other hosts cannot connect to 0.0.0.0"));
    let served = agent.catalog.instances("", 0).into_iter().map(|instance| instance.served);
    assert_eq!(served.collect::<Vec<_>>(), [true, false]);
}

#[test]
fn a_crash_outlives_its_note_even_if_the_tombstone_of_its_status_lasts_longer() {
    let mut agent = Agent::with("api/a");
    let failure = Failure { cause: Cause::Exit, address: Address::parse("10.0.0.1:80").unwrap() };
    let failures = [("api/a".to_owned(), (failure, tombstone(&service(".note/a"), 50)))].into();

    agent.catalog.remove("api/a");
    let keys = agent.catalog.take_questions();
    agent.catalog.explain_absences(&Remains { keys, failures, ..Remains::default() });
    agent.finds(&[tombstone(&service(".status/api/a"), 3_600_000)]);
    assert_eq!(agent.explains("api/a"), "api/a on a is failing: the service exited with an error");
}
