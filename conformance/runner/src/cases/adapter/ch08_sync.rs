//! Chapter 8: a new node's first exchanges.

use serde_json::{Map, json};
use simulation::time::Micros;

use crate::cases::{Case, Needs, declare};
use crate::cluster::{Cluster, Setup};
use crate::spec::fixtures::one_peer;
use crate::spec::{message, parameters};
use crate::verdict::CaseError;
use crate::virtual_time::{SentDatagram, TimelineRunner, WALL, run_timeline, sent_instead};

pub(crate) fn newcomer() -> Case {
    /// More entries than a few datagrams can carry, so that the exchange needs many requests.
    const ENTRIES: usize = 500;
    /// The exchange starts within one `syncInterval`, and may last for ten (MGP1-SYN-006).
    const SYNC_INTERVALS: u64 = 11;

    let case = declare(
        "MGP1-SYN-007/newcomer",
        "reports that it is synchronized too early, or never",
    )
    .describe(format!(
        "Two nodes with default settings write {ENTRIES} keys between them, and run for 10 s. Then \
         a third node joins. It must report that it is synchronized within {SYNC_INTERVALS} \
         `syncInterval`s plus 8 s. At that moment, all three nodes must hold the same entries."
    ));
    case.through_adapter(Needs::Cluster, |adapter| {
        let mut cluster = Cluster::joined(adapter, Setup::of_nodes(2).random_seed(9))?;
        for number in 0..ENTRIES {
            cluster.set(number % 2, &format!("key-{number}"), number)?;
        }
        cluster.run_for(Micros::seconds(10))?;

        let clock_skew = 0;
        let node = cluster.join(None, clock_skew)?;
        let within = Micros::millis(SYNC_INTERVALS * cluster.parameter("syncInterval"))
            + cluster.detection_time();
        let synced_after = cluster.run_until(within, |cluster| {
            Ok(cluster.reports_of(node, "synchronized").next().is_some())
        })?;

        let expected = format!("synchronized within {within}, with all entries");
        let actual = match synced_after {
            Some(time) => format!("reported after {time}, and entries differ"),
            None => "not reported".to_owned(),
        };
        let holds = synced_after.is_some() && cluster.all_equal()?;
        cluster.expect_that(holds, "MGP1-SYN-007", &expected, &actual)
    })
}

pub(crate) fn syncs_soon() -> Case {
    let case = declare(
        "MGP1-SYN-008/soon",
        "waits for syncInterval before its first exchange, or after one with new entries",
    )
    .describe(
        "A node with default settings has one seed, which answers its probe at once. Within 1,250 \
         ms, a `gossipInterval` and a tick, the node should send the seed a SYNC request for the \
         empty prefix. The seed responds with one new entry and no `more`. The node should then \
         start its next exchange within another 1,250 ms, instead of waiting for `syncInterval`.",
    );
    case.through_adapter(Needs::Core, |adapter| {
        run_timeline(adapter, "MGP1-SYN-008", &Map::new(), WALL, &one_peer(), |runner| {
            wait_for_exchange(runner)?;

            runner.sent.clear();
            let entries = json!({"k": message::entry(json!(1), WALL, "p1")});
            let response = json!({"prefix": "", "localData": entries});
            runner.receive_now(one_peer()[0].address, "SYNC", response)?;

            wait_for_exchange(runner)
        })
    })
}

/// Waits one round of the default `gossipInterval` for the first request of an exchange.
fn wait_for_exchange(runner: &mut TimelineRunner<'_>) -> Result<(), CaseError> {
    let within = parameters::default("gossipInterval") + runner.tolerance();
    let expected = format!("a SYNC request for the empty prefix within {within} ms");
    runner.wait_for(within, |runner| {
        let has_started = runner.sent.iter().any(SentDatagram::starts_exchange);
        runner.expect(&expected).that_or(has_started, sent_instead(&runner.sent))
    })
}
