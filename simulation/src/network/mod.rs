//! The seeded network: latency, loss, duplication and cuts.

use std::collections::BTreeSet;

use crate::random::{Probability, Stream};
use crate::time::Micros;

const HOUR_IN_MICROS: f64 = 3.6e9;

/// The latency of datagrams: log-normal, so that some overtake others.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Latency {
    /// Half of all datagrams are faster than this.
    pub median: Micros,
    /// Standard deviation of the natural logarithm: 0 is a constant, 0.3 is calm, 1 has a long
    /// tail.
    pub sigma: f64,
}

impl Latency {
    /// Draws one latency, of at most an hour.
    pub fn draw(self, stream: &mut Stream) -> Micros {
        let value = self.median.0 as f64 * libm::exp(self.sigma * stream.normal());
        Micros(value.min(HOUR_IN_MICROS) as u64)
    }
}

/// What a link does to a datagram, in one direction.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct Link {
    /// The latency.
    pub latency: Latency,
    /// The probability that a datagram is lost.
    pub loss: Probability,
    /// The probability that it arrives twice, each copy with its own latency.
    pub duplicate: Probability,
}

/// Hosts, known by their numbers, with the same link between any two.
#[derive(Debug, Clone)]
pub struct Network {
    stream: Stream,
    /// The link between any two hosts.
    pub link: Link,
    cuts: BTreeSet<(usize, usize)>,
}

impl Network {
    /// A network that uses the random stream `network` of the seed.
    pub fn new(seed: u64, link: Link) -> Self {
        Network { stream: Stream::new(seed, "network"), link, cuts: BTreeSet::new() }
    }

    /// Loses all datagrams from the hosts `from` to the hosts `to`. The other direction stays open.
    pub fn cut(&mut self, from: &[usize], to: &[usize]) {
        self.cuts.extend(pairs(from, to));
    }

    /// Ends a [`cut`](Network::cut) between these hosts.
    pub fn heal(&mut self, from: &[usize], to: &[usize]) {
        for pair in pairs(from, to) {
            self.cuts.remove(&pair);
        }
    }

    /// Sends a datagram. Returns the latency of each copy that arrives; empty if it is lost.
    pub fn send(&mut self, from: usize, to: usize) -> Vec<Micros> {
        let is_lost = self.stream.happens(self.link.loss);
        if is_lost || self.cuts.contains(&(from, to)) {
            return Vec::new();
        }

        let copies = if self.stream.happens(self.link.duplicate) { 2 } else { 1 };
        (0..copies).map(|_| self.link.latency.draw(&mut self.stream)).collect()
    }
}

fn pairs(from: &[usize], to: &[usize]) -> impl Iterator<Item = (usize, usize)> {
    from.iter().flat_map(move |from| to.iter().map(move |to| (*from, *to)))
}
