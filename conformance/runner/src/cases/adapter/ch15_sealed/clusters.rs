//! Cases about whole clusters whose nodes have encryption keys (chapter 15).

use simulation::random::{Probability, Stream};
use simulation::time::Micros;

use crate::cases::{Case, Needs, declare};
use crate::cluster::{Cluster, FORGERIES, Setup, forgery};
use crate::implementation::Adapter;
use crate::oracle::sealed::key_line;
use crate::verdict::CaseError;

/// Nodes of a cluster: two of each implementation in a mixed one.
const NODES: usize = 6;
const ATTACK_DATAGRAMS: usize = 2_000;
const ATTACK_PAUSE: Micros = Micros::millis(5);
/// The longest wait for equal stores at the end. Its three default `syncInterval`s let exchanges
/// repair what the network has lost, so only a write that no longer spreads is missing afterward.
const CONVERGENCE_SECONDS: u64 = 30;

pub(crate) fn cases() -> Vec<Case> {
    vec![enable(), replace_keys(), attack_without_key()]
}

/// A cluster with writes all the time, on a network that loses datagrams.
struct BusyCluster<'a> {
    cluster: Cluster<'a>,
    writes: usize,
}

impl<'a> BusyCluster<'a> {
    fn new(adapter: &'a mut dyn Adapter, seed: u64, keys: Option<&str>) -> Result<Self, CaseError> {
        let mut setup = Setup::of_nodes(NODES).random_seed(seed);
        setup.link.loss = Probability::new(0.02).unwrap_or_default();
        if let Some(keys) = keys {
            setup = setup.with("keys", keys);
        }
        Ok(Self { cluster: Cluster::joined(adapter, setup)?, writes: 0 })
    }

    /// Writes four keys, each at a different node.
    fn write_for_a_second(&mut self) -> Result<(), CaseError> {
        for _ in 0..4 {
            self.cluster.set(self.writes % NODES, &format!("key-{}", self.writes), self.writes)?;
            self.writes += 1;
            self.cluster.run_for(Micros::millis(250))?;
        }
        Ok(())
    }

    /// Checks that no member was SUSPECT and all nodes have all writes.
    fn check_nothing_lost(mut self, requirement: &str, during: &str) -> Result<(), CaseError> {
        let Self { cluster, writes } = &mut self;
        let expected = format!("no member SUSPECT while {during}");
        let actual = format!("{} changes to SUSPECT", cluster.suspicions);
        cluster.expect_that(cluster.suspicions == 0, requirement, &expected, &actual)?;

        cluster.run_until(Micros::seconds(CONVERGENCE_SECONDS), Cluster::all_equal)?;
        let mut gaps = Vec::new();
        for node in 0..NODES {
            let entries = cluster.state(node)?["entries"].take();
            let is_missing = |number: &usize| entries[format!("key-{number}")].is_null();
            let missing: Vec<usize> = (0..*writes).filter(is_missing).collect();
            if !missing.is_empty() {
                gaps.push(format!("{} lacks key-{missing:?}", cluster.nodes()[node].id));
            }
        }
        let expected = format!("all {writes} entries at all nodes after {during}");
        cluster.expect_that(gaps.is_empty(), requirement, &expected, &gaps.join(", "))
    }
}

fn enable() -> Case {
    /// The longest wait for a restarted node to be synchronized, which takes about one
    /// `syncInterval`. Reaching this limit is not a failure.
    const SYNC_SECONDS: u64 = 12;

    let case = declare(
        "MGP1-SEA-001/enabled-step-by-step",
        "loses members or writes while a running cluster changes to sealed datagrams",
    )
    .needs_profile("anti-entropy")
    .describe(format!(
        "A cluster of {NODES} nodes without keys runs on a network that loses 2% of the datagrams. \
         Each node in turn is killed and restarts at once with a key, a `syncInterval` of 1 s and \
         `plain` set to `send`, and two more such rounds follow with `accept` and `refuse`. After \
         each restart, four nodes write one key each within a second, and the suite waits up to \
         {SYNC_SECONDS} s for the restarted node to be synchronized. No node may mark a member \
         SUSPECT, and within {CONVERGENCE_SECONDS} s of the last step, all nodes must hold all \
         writes."
    ));
    case.through_adapter(Needs::Cluster, |adapter| {
        let mut busy = BusyCluster::new(adapter, 15, None)?;
        busy.cluster.configure("keys", key_line(0));
        // A restarted node then loads the store soon, even if it ignores MGP1-SYN-008.
        busy.cluster.configure("syncInterval", 1_000);

        for plain in ["send", "accept", "refuse"] {
            busy.cluster.configure("plain", plain);
            for node in 0..NODES {
                busy.cluster.kill(node)?;
                busy.cluster.start(node)?;
                busy.write_for_a_second()?;
                // The entries are lost if all nodes restart before they have loaded them.
                let limit = Micros::seconds(SYNC_SECONDS);
                busy.cluster
                    .run_until(limit, |cluster| Ok(cluster.nodes()[node].is_synchronized))?;
            }
        }

        busy.check_nothing_lost("MGP1-SEA-001", "a cluster changes to sealed datagrams")
    })
}

fn replace_keys() -> Case {
    let case = declare(
        "MGP1-SEA-005/keys-replaced-step-by-step",
        "loses members or writes while the keys of a running cluster are replaced",
    )
    .also(&["MGP1-SEA-001", "MGP1-SEA-015"])
    .describe(format!(
        "A cluster of {NODES} nodes with the key A runs on a network that loses 2% of the \
         datagrams. Each node in turn gets the keys A and B, then each gets B and A, and then each \
         gets B alone. After each change, four nodes write one entry each within a second. Every \
         node must have counted datagrams under `seal.other-key`, and none under `seal.key`. No \
         node may mark a member SUSPECT, and within {CONVERGENCE_SECONDS} s of the last step, all \
         nodes must hold all writes."
    ));
    case.through_adapter(Needs::Cluster, |adapter| {
        let [old, new] = [0, 1].map(key_line);
        let mut busy = BusyCluster::new(adapter, 16, Some(&old))?;

        for key_file in [format!("{old}{new}"), format!("{new}{old}"), new] {
            for node in 0..NODES {
                busy.cluster.set_keys(node, &key_file)?;
                busy.write_for_a_second()?;
            }
        }

        for node in 0..NODES {
            let counters = busy.cluster.state(node)?["counters"].take();
            let actual = format!("{}: {counters}", busy.cluster.nodes()[node].id);
            let expected = "a count of `seal.other-key`, and none of `seal.key`";
            let is_right = counters["seal.key"].is_null() && !counters["seal.other-key"].is_null();
            busy.cluster.expect_that(is_right, "MGP1-SEA-015", expected, &actual)?;
        }
        busy.check_nothing_lost("MGP1-SEA-005", "keys are replaced")
    })
}

fn attack_without_key() -> Case {
    let case = declare(
        "MGP1-SEA-003/attacks-change-nothing",
        "replies to datagrams from a host without the key, or lets them change members or entries",
    )
    .describe(format!(
        "A simulated cluster of {NODES} nodes with one key gets {ATTACK_DATAGRAMS} unsealed \
         datagrams, 5 ms apart. They are forged GOSSIPs, PINGs, PONGs and MEMBERSHIP messages, \
         some in the names of members, and before each the node gets an empty JSON object from a \
         non-member. A node must not accept a forged message, or send or report anything in \
         reaction to it. Nothing may go to a host outside the cluster, and no member may become \
         SUSPECT or DEAD. In the end, no node may have a forged member or entry."
    ));
    case.through_adapter(Needs::Cluster, |adapter| {
        const RULE: &str = "MGP1-SEA-003";
        let setup = Setup::of_nodes(NODES).random_seed(17).with("keys", key_line(0));
        let mut cluster = Cluster::joined(adapter, setup)?;
        let mut random = Stream::new(1, "attack");

        for node in (0..NODES).cycle().take(ATTACK_DATAGRAMS) {
            // A node may run its timers when a datagram arrives, so let it run them first.
            cluster.deliver(([10, 9, 9, 9], 9_100).into(), node, b"{}")?;
            cluster.run_for(Micros::ZERO)?;

            let (from, bytes) = forgery(&cluster, random.below(FORGERIES), node, &mut random);
            let reaction = cluster.reaction_to(from, node, &bytes)?;
            let expected = format!("no effect of {} from {from}", String::from_utf8_lossy(&bytes));
            let has_no_effect = reaction.is_none();
            cluster.expect_that(has_no_effect, RULE, &expected, &reaction.unwrap_or_default())?;

            cluster.run_for(ATTACK_PAUSE)?;
        }

        let leaked = cluster.bytes_to_others.clone();
        let expected = "no bytes to hosts that only plain datagrams come from or name";
        cluster.expect_that(leaked.is_empty(), RULE, expected, &format!("{leaked:?}"))?;

        let changes = cluster.suspicions + cluster.wrong_deaths.len();
        let expected = "no member SUSPECT or DEAD during the attack";
        cluster.expect_that(changes == 0, RULE, expected, &format!("{changes} times"))?;

        for node in 0..NODES {
            let state = cluster.state(node)?;
            let members = state["members"].as_object().map_or(0, |members| members.len());
            let is_unchanged = members == NODES - 1 && state["entries"]["key"].is_null();
            let expected = "no forged member or entry";
            cluster.expect_that(is_unchanged, RULE, expected, &state.to_string())?;
        }
        Ok(())
    })
}
