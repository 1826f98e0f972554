//! The seeded network: latency, loss, duplication and cuts.

use std::collections::BTreeSet;
use std::fmt;

use crate::random::{Probability, Stream};
use crate::time::Micros;

const HOUR_IN_MICROS: f64 = 3.6e9;

/// The latency of datagrams. Where it varies, some datagrams overtake others.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Latency {
    /// A latency of at most an hour.
    LogNormal {
        /// Half of all datagrams are faster than this.
        median: Micros,
        /// Standard deviation of the natural logarithm: 0 is a constant, 0.3 is calm, 1 has a long
        /// tail.
        sigma: f64,
    },
    /// Any latency from the first time to the second, for tests that rely on an upper bound.
    Uniform(Micros, Micros),
}

impl Latency {
    /// Draws one latency.
    pub fn draw(self, stream: &mut Stream) -> Micros {
        match self {
            Self::LogNormal { median, sigma } => {
                let value = median.0 as f64 * libm::exp(sigma * stream.normal());
                Micros(value.min(HOUR_IN_MICROS) as u64)
            }
            Self::Uniform(min, max) => min + Micros(stream.below_u64(max.since(min).0 + 1)),
        }
    }
}

impl fmt::Display for Latency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LogNormal { median, sigma } => {
                write!(f, "log-normal with the median {median} and sigma {sigma}")
            }
            Self::Uniform(min, max) => write!(f, "between {min} and {max}"),
        }
    }
}

/// What a link does to a datagram, in one direction.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Link {
    /// The latency.
    pub latency: Latency,
    /// The probability that a datagram is lost.
    pub loss: Probability,
    /// The probability that it arrives twice, each copy with its own latency.
    pub duplicate: Probability,
}

impl Link {
    /// Returns the latency of each copy of a datagram that arrives: none if the datagram is lost.
    pub fn carry(self, stream: &mut Stream) -> Vec<Micros> {
        if stream.happens(self.loss) {
            return Vec::new();
        }

        let copies = if stream.happens(self.duplicate) { 2 } else { 1 };
        (0..copies).map(|_| self.latency.draw(stream)).collect()
    }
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
        let is_cut = self.cuts.contains(&(from, to));
        let loss = if is_cut { Probability::ALWAYS } else { self.link.loss };
        Link { loss, ..self.link }.carry(&mut self.stream)
    }
}

fn pairs(from: &[usize], to: &[usize]) -> impl Iterator<Item = (usize, usize)> {
    from.iter().flat_map(move |from| to.iter().map(move |to| (*from, *to)))
}
