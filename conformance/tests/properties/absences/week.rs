//! What happens to a cluster from Friday to Monday.

use conformance_runner::cluster::{Cluster, Setup};
use conformance_runner::implementation::Adapter;
use conformance_runner::oracle::sealed::key_line;
use conformance_runner::verdict::CaseError;
use simulation::random::{Probability, Stream};
use simulation::time::Micros;

use super::world::{Outcome, World};

/// The number of keys that are written, deleted and written again.
const KEYS: u64 = 20;

/// What happens besides the absence of one node. The other nodes are its *peers*.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Situation {
    PeersKeepRunning,
    TwelveNodes,
    AllButOneAreAway,
    /// The absent node is paused instead of stopped.
    Suspended,
    /// The absent node and one peer are partitioned before they stop.
    PartitionOnFriday,
    /// One peer restarts, perhaps without its saved state.
    OnePeerRestarts,
    /// The peers restart one by one, each perhaps without its saved state.
    EveryPeerRestarts,
    PeersRestartEmpty,
    PeersLoseStoresDuringReturn,
    LoneNode,
    /// All nodes stop, with writes and deletions between the stops, and return in any order.
    WholeCluster,
    /// Likewise, but the first node that returns has lost its saved state.
    WholeClusterEmptyNodeFirst,
}

impl Situation {
    pub const ALL: [Self; 12] = [
        Self::PeersKeepRunning,
        Self::TwelveNodes,
        Self::AllButOneAreAway,
        Self::Suspended,
        Self::PartitionOnFriday,
        Self::OnePeerRestarts,
        Self::EveryPeerRestarts,
        Self::PeersRestartEmpty,
        Self::PeersLoseStoresDuringReturn,
        Self::LoneNode,
        Self::WholeCluster,
        Self::WholeClusterEmptyNodeFirst,
    ];
}

struct Week<'a> {
    world: World<'a>,
    situation: Situation,
    random: Stream,
    absent: usize,
    peers: Vec<usize>,
}

pub fn play(
    nodes: &mut dyn Adapter,
    situation: Situation,
    seed: u64,
) -> Result<Outcome, CaseError> {
    let mut random = Stream::new(seed, "week");
    let setup = draw_setup(situation, seed, &mut random);
    let mut peers = Vec::from_iter(0..setup.nodes);
    random.shuffle(&mut peers);
    let absent = peers.remove(0);

    let world = World::new(Cluster::new(nodes, setup)?);
    let mut week = Week { world, situation, random, absent, peers };
    week.fill_store()?;
    week.friday()?;
    week.weekend()?;
    week.monday()?;
    week.world.finish()
}

fn draw_setup(situation: Situation, seed: u64, random: &mut Stream) -> Setup {
    let size = match situation {
        Situation::LoneNode => 1,
        Situation::TwelveNodes => 12,
        _ => pick(random, &[2, 3, 3, 4, 5]),
    };
    let mut setup = Setup { saves_state: true, ..Setup::new(size, seed) };

    let probability = |share| Probability::new(share).expect("a share from 0 to 1");
    setup.link.loss = probability(pick(random, &[0.0, 0.0, 0.05, 0.2]));
    setup.link.duplicate = probability(pick(random, &[0.0, 0.0, 0.2]));
    let is_encrypted = random.below(5) == 0;
    if is_encrypted { setup.with("keys", key_line(0)) } else { setup }
}

fn pick<T: Copy>(random: &mut Stream, options: &[T]) -> T {
    options[random.below_u64(options.len() as u64) as usize]
}

impl Week<'_> {
    fn fill_store(&mut self) -> Result<(), CaseError> {
        self.run_for_one_of(&[3_000])?;
        for number in 0..KEYS {
            let writer = pick(&mut self.random, &self.world.cluster.up());
            self.world.set(writer, &format!("k{number}"))?;
        }
        self.run_for_one_of(&[1_000, 12_000])
    }

    /// Nodes go away, and the remaining nodes change the store.
    fn friday(&mut self) -> Result<(), CaseError> {
        let mut island = vec![self.absent];
        if self.situation == Situation::PartitionOnFriday && self.peers.len() > 1 {
            island.push(self.peers[0]);
        }

        // The absent node often has writes that it shares with one peer or with none.
        let is_cut_off = self.situation == Situation::PartitionOnFriday || self.is_heads();
        if is_cut_off {
            self.world.cluster.separate(&island);
            self.run_for_one_of(&[0, 8_000])?;
            self.world.set(self.absent, "written on Friday")?;
            self.run_for_one_of(&[0, 500])?;
        }
        for node in &island {
            self.go_away(*node)?;
        }
        if is_cut_off {
            self.world.cluster.rejoin(&island);
        }

        match self.situation {
            Situation::WholeCluster | Situation::WholeClusterEmptyNodeFirst => {
                for peer in self.peers.clone() {
                    self.change_keys(6)?;
                    self.go_away(peer)?;
                }
                return Ok(());
            }
            Situation::AllButOneAreAway => {
                for peer in self.peers.clone().into_iter().skip(1) {
                    self.go_away(peer)?;
                }
            }
            Situation::LoneNode => return Ok(()),
            _ => {}
        }
        self.change_keys(15)?;
        self.world.converge().map(drop)
    }

    /// More than `tombstoneRetention` passes after the last restart.
    fn weekend(&mut self) -> Result<(), CaseError> {
        let hours = pick(&mut self.random, &[2, 20, 40]);
        self.world.wait_hours(hours)?;

        let peers = self.peers.clone();
        match self.situation {
            Situation::OnePeerRestarts => self.restart_one_by_one(&peers[..1])?,
            Situation::EveryPeerRestarts => self.restart_one_by_one(&peers)?,
            Situation::PeersRestartEmpty => self.restart_empty(&peers)?,
            _ => {}
        }

        let hours = pick(&mut self.random, &[25, 60]);
        self.world.wait_hours(hours)
    }

    /// The nodes return in any order, with pauses of up to 30 hours.
    fn monday(&mut self) -> Result<(), CaseError> {
        let nodes = self.world.cluster.nodes();
        let mut away = Vec::from_iter((0..nodes.len()).filter(|node| !nodes[*node].is_up()));
        self.random.shuffle(&mut away);
        if self.situation == Situation::WholeClusterEmptyNodeFirst {
            self.world.lose_store(away[0]);
        }

        for node in away {
            if self.situation != Situation::Suspended && self.random.below(5) == 0 {
                self.return_without_network(node)?;
            }
            self.world.bring_back(node)?;
            self.run_for_one_of(&[0, 300, 3_000])?;

            if self.situation == Situation::PeersLoseStoresDuringReturn {
                let count = 1 + self.random.below_u64(self.peers.len() as u64) as usize;
                self.restart_empty(&self.peers.clone()[..count])?;
            }
            let hours = pick(&mut self.random, &[0, 0, 1, 30]);
            self.world.wait_hours(hours)?;
        }
        Ok(())
    }

    /// Writes, deletes and recreates keys on the running nodes.
    fn change_keys(&mut self, count: usize) -> Result<(), CaseError> {
        for _ in 0..count {
            let writer = pick(&mut self.random, &self.world.cluster.up());
            let key = format!("k{}", self.random.below_u64(KEYS));
            if self.is_heads() {
                self.world.delete(writer, &key)?;
            } else {
                self.world.set(writer, &key)?;
            }
            self.run_for_one_of(&[5, 50, 200])?;
        }
        Ok(())
    }

    fn go_away(&mut self, node: usize) -> Result<(), CaseError> {
        if self.situation == Situation::Suspended {
            self.world.cluster.pause(node);
            Ok(())
        } else if self.is_heads() {
            self.world.stop(node)
        } else {
            self.world.crash(node)
        }
    }

    fn restart_one_by_one(&mut self, nodes: &[usize]) -> Result<(), CaseError> {
        for node in nodes {
            self.world.stop(*node)?;
            if self.peers.len() > 1 && self.is_heads() {
                self.world.lose_store(*node);
            }
            self.world.cluster.start(*node)?;
            self.run_for_one_of(&[3_000])?;
        }
        Ok(())
    }

    fn restart_empty(&mut self, nodes: &[usize]) -> Result<(), CaseError> {
        for node in nodes {
            self.world.crash(*node)?;
            self.world.lose_store(*node);
        }
        nodes.iter().try_for_each(|node| self.world.cluster.start(*node))
    }

    /// A node starts before its network is up, and goes away again.
    fn return_without_network(&mut self, node: usize) -> Result<(), CaseError> {
        self.world.cluster.separate(&[node]);
        self.world.bring_back(node)?;
        self.run_for_one_of(&[300, 20_000])?;
        self.go_away(node)?;
        self.world.cluster.rejoin(&[node]);
        Ok(())
    }

    fn run_for_one_of(&mut self, milliseconds: &[u64]) -> Result<(), CaseError> {
        let time = Micros::millis(pick(&mut self.random, milliseconds));
        self.world.cluster.run_for(time)
    }

    /// Tosses a coin.
    fn is_heads(&mut self) -> bool {
        self.random.below(2) == 0
    }
}
