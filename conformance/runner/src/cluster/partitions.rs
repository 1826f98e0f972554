//! Partitions a cluster. An *island* is one side of a partition, and all other nodes are the other.

use simulation::time::Micros;

use super::Cluster;

impl Cluster<'_> {
    /// Partitions these nodes from all other nodes, until [`Cluster::rejoin`].
    pub fn separate(&mut self, island: &[usize]) {
        self.log_text(format!("a partition isolates {}", self.ids(island)));
        self.islands.push(island.to_vec());
        self.cut_islands();
    }

    /// Heals a partition that [`Cluster::separate`] created.
    pub fn rejoin(&mut self, island: &[usize]) {
        self.log_text(format!("the partition around {} heals", self.ids(island)));
        let others = self.others(island);
        self.network.heal(island, &others);
        self.network.heal(&others, island);

        if let Some(place) = self.islands.iter().position(|other| other == island) {
            self.islands.swap_remove(place);
        }
        self.disturb_all(self.clock.now());
        // Another partition can separate the same nodes.
        self.cut_islands();
    }

    /// Loses every datagram from one of the nodes `from` to one of the nodes `to`. Unlike after
    /// [`Cluster::separate`], the nodes have no excuse for marking each other DEAD.
    pub fn cut_links(&mut self, from: &[usize], to: &[usize]) {
        self.log_text(format!("the links from {} to {} fail", self.ids(from), self.ids(to)));
        self.network.cut(from, to);
    }

    /// Undoes [`Cluster::cut_links`].
    pub fn heal_links(&mut self, from: &[usize], to: &[usize]) {
        self.log_text(format!("the links from {} to {} heal", self.ids(from), self.ids(to)));
        self.network.heal(from, to);
    }

    /// Whether some nodes are separated from others.
    pub fn is_separated(&self) -> bool {
        !self.islands.is_empty()
    }

    fn disturb_all(&mut self, at: Micros) {
        for node in &mut self.nodes {
            node.disturbed_at = at;
            node.separated_at = at;
        }
    }

    fn cut_islands(&mut self) {
        for island in self.islands.clone() {
            let others = self.others(&island);
            self.network.cut(&island, &others);
            self.network.cut(&others, &island);
            // The disturbance lasts until `rejoin` dates its end.
            self.disturb_all(Micros::MAX);
        }
    }

    fn ids(&self, nodes: &[usize]) -> String {
        nodes.iter().map(|node| self.nodes[*node].id.as_str()).collect::<Vec<_>>().join(", ")
    }

    fn others(&self, island: &[usize]) -> Vec<usize> {
        (0..self.nodes.len()).filter(|node| !island.contains(node)).collect()
    }
}
