//! The scenarios, and what each of them needs from the nodes.
//!
//! Where the two sides of a scenario do different things, every node takes each role in turn.

mod archive;
mod encryption;
mod entries;
mod membership;
mod network;
mod values;

use super::Participant;
use super::cluster::{ProcessCluster, StepResult};
use crate::run::Phase;
use Need::{Placeholder, Profile, ProfileInOneNode};

/// One row of the matrix.
#[derive(Debug)]
pub struct InteropScenario {
    /// The name that reports show and `--scenario` takes.
    pub name: &'static str,
    /// What must happen for the scenario to pass.
    pub passes_when: &'static str,
    needs: &'static [Need],
    pub(super) procedure: fn(&mut ProcessCluster<'_>) -> StepResult,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Need {
    /// Every node's command must have this placeholder.
    Placeholder(&'static str),
    /// Every node must claim this profile.
    Profile(&'static str),
    /// At least one node must claim this profile.
    ProfileInOneNode(&'static str),
}

/// All scenarios, in the order of the reports.
pub static SCENARIOS: [InteropScenario; 17] = [
    InteropScenario {
        name: "join",
        passes_when: "each node lists the others, whichever node is the seed",
        needs: &[],
        procedure: membership::join,
    },
    InteropScenario {
        name: "values",
        passes_when: "Unicode, awkward numbers, deep nesting and the largest entry arrive unchanged",
        needs: &[],
        procedure: entries::values,
    },
    InteropScenario {
        name: "own-writes",
        passes_when: "the same values arrive unchanged when each node writes them itself",
        needs: &[Placeholder("set"), ProfileInOneNode("anti-entropy")],
        procedure: entries::own_writes,
    },
    InteropScenario {
        name: "digests",
        passes_when: "equal stores have equal digests, so anti-entropy transfers nothing",
        needs: &[],
        procedure: entries::digests,
    },
    InteropScenario {
        name: "conflict",
        passes_when: "concurrent writes, ties and deletions have the same winner everywhere",
        needs: &[],
        procedure: entries::conflict,
    },
    InteropScenario {
        name: "late-join",
        passes_when: "a new node loads 2,000 entries",
        needs: &[Profile("anti-entropy")],
        procedure: entries::late_join,
    },
    InteropScenario {
        name: "crash",
        passes_when: "peers stop listing a killed node in time, and accept it when it returns",
        needs: &[Profile("membership")],
        procedure: membership::crash,
    },
    InteropScenario {
        name: "leave",
        passes_when: "a node announces that it leaves, exits with status 0, and is no longer listed",
        needs: &[Profile("membership")],
        procedure: membership::leave,
    },
    InteropScenario {
        name: "restart",
        passes_when: "a restarted node renews one registration and deletes a stale one everywhere",
        needs: &[Placeholder("register"), Profile("membership"), Profile("anti-entropy")],
        procedure: membership::restart,
    },
    InteropScenario {
        name: "loss",
        passes_when: "stores converge and no node is marked DEAD under 20% loss with reordering",
        needs: &[Placeholder("advertise")],
        procedure: network::loss,
    },
    InteropScenario {
        name: "rejoin",
        passes_when: "an isolated node reconnects on its own initiative",
        needs: &[Placeholder("advertise"), Profile("membership")],
        procedure: network::rejoin,
    },
    InteropScenario {
        name: "partition",
        passes_when: "writes and deletions on both sides of a partition survive",
        needs: &[Placeholder("advertise"), Profile("membership"), Profile("anti-entropy")],
        procedure: network::partition,
    },
    InteropScenario {
        name: "old-deletion",
        passes_when: "a key whose tombstone has expired disappears from every node with an archive",
        needs: &[ProfileInOneNode("archive")],
        procedure: archive::old_deletion,
    },
    InteropScenario {
        name: "nat",
        passes_when: "nodes join and exchange entries although NAT changes every source port",
        needs: &[Placeholder("advertise"), Profile("networks")],
        procedure: network::nat,
    },
    InteropScenario {
        name: "small-mtu",
        passes_when: "large entries arrive, and no datagram exceeds 1,232 bytes",
        needs: &[Placeholder("advertise"), Profile("networks")],
        procedure: network::small_mtu,
    },
    InteropScenario {
        name: "encrypted",
        passes_when: "nodes with a shared key join and exchange entries",
        needs: &[Placeholder("key_file"), Profile("sealed")],
        procedure: encryption::encrypted,
    },
    InteropScenario {
        name: "key-rotation",
        passes_when: "entries keep flowing while the key is rotated",
        needs: &[Placeholder("key_file"), Profile("sealed")],
        procedure: encryption::key_rotation,
    },
];

impl InteropScenario {
    /// Returns when the scenario runs. Every other scenario depends on what `join` tests.
    pub fn phase(&self) -> Phase {
        if self.name == "join" { Phase::Prerequisite } else { Phase::Main }
    }

    /// Whether the nodes encrypt their traffic in this scenario.
    pub(super) fn is_encrypted(&self) -> bool {
        self.needs.contains(&Profile("sealed"))
    }

    /// Explains which placeholders and profiles these nodes lack for the scenario, if any.
    pub fn missing(&self, nodes: &[&Participant]) -> Option<String> {
        let mut reasons: Vec<String> = Vec::new();
        for need in self.all_needs() {
            reasons.extend(nodes.iter().filter_map(|node| need.unmet_by(node, nodes)));
        }
        reasons.dedup();
        (!reasons.is_empty()).then(|| reasons.join("; "))
    }

    /// Names the placeholders that a node's command lacks, and the profiles that are not claimed.
    pub(super) fn lacking(&self, nodes: &[&Participant]) -> Vec<String> {
        let name = |need: Need| match need {
            Placeholder(name) if !nodes.iter().all(|node| node.has_placeholder(name)) => {
                Some(format!("{{{name}}}"))
            }
            Profile(name) if !nodes.iter().all(|node| node.claims(name)) => Some(name.to_owned()),
            ProfileInOneNode(name) if !nodes.iter().any(|node| node.claims(name)) => {
                Some(name.to_owned())
            }
            _ => None,
        };
        self.all_needs().filter_map(name).collect()
    }

    fn all_needs(&self) -> impl Iterator<Item = Need> {
        std::iter::once(Placeholder("seed")).chain(self.needs.iter().copied())
    }
}

impl Need {
    fn unmet_by(self, node: &Participant, cluster: &[&Participant]) -> Option<String> {
        let name = node.name();
        match self {
            Placeholder(placeholder) if !node.has_placeholder(placeholder) => {
                Some(format!("the command of {name} has no {{{placeholder}}}"))
            }
            Profile(profile) if !node.claims(profile) => {
                Some(format!("{name} does not claim the profile {profile}"))
            }
            Profile(profile) => {
                let unavailable = node.implementation.unavailable_profile()?;
                (unavailable.profile == profile).then(|| format!("{name}: {}", unavailable.reason))
            }
            ProfileInOneNode(profile) if !cluster.iter().any(|node| node.claims(profile)) => {
                Some(format!("no node claims the profile {profile}"))
            }
            Placeholder(_) | ProfileInOneNode(_) => None,
        }
    }
}
