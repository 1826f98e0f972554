//! Which language runs each node of a scenario, and with which random seed.

use std::net::SocketAddr;

use super::{Language, Network, Settings, defaults};

/// Writes the tests of a `#[scenario]`: one for each listed constructor of [`Lineup`], or for all.
macro_rules! tests_of {
    ($scenario:ident) => {
        tests_of!($scenario rust, java, python, mixed);
    };
    ($scenario:ident $($lineup:ident),+) => {
        mod $scenario {
            $(
                #[test]
                fn $lineup() {
                    super::$scenario(super::Lineup::$lineup(stringify!($scenario)));
                }
            )+
        }
    };
}
pub(crate) use tests_of;

#[derive(Debug, Clone, Copy)]
pub struct Lineup {
    /// The language of all nodes, or `None` for a mixed cluster.
    language: Option<Language>,
    /// Gives mixed clusters a different order of languages in different scenarios.
    rotation: u64,
    pub seed: u64,
}

impl Lineup {
    pub fn rust(scenario: &str) -> Self {
        Self { language: Some(Language::Rust), ..Self::mixed(scenario) }
    }

    pub fn java(scenario: &str) -> Self {
        Self { language: Some(Language::Java), ..Self::mixed(scenario) }
    }

    pub fn python(scenario: &str) -> Self {
        Self { language: Some(Language::Python), ..Self::mixed(scenario) }
    }

    pub fn mixed(scenario: &str) -> Self {
        Self { language: None, rotation: scenario.len() as u64, seed: 1 }
    }

    /// In a mixed cluster, consecutive hosts take turns, in one of the six orders of the languages.
    pub fn language_at(self, host: SocketAddr) -> Language {
        self.language.unwrap_or_else(|| {
            let number = match host {
                SocketAddr::V4(host) => host.ip().octets()[3],
                SocketAddr::V6(host) => host.ip().octets()[15],
            };
            let order = self.rotation + self.seed;
            let step = 1 + order / 3 % 2;
            Language::ALL[((order + step * u64::from(number)) % 3) as usize]
        })
    }

    /// Chooses a value for a cluster of Rust nodes, which are the fastest, or for any other cluster.
    pub fn in_rust<T>(self, in_rust: T, otherwise: T) -> T {
        if self.language == Some(Language::Rust) { in_rust } else { otherwise }
    }

    /// Chooses a size or a duration. A Python node takes many times longer than the other nodes.
    pub fn affordable<T>(self, full: T, with_python: T) -> T {
        if matches!(self.language, None | Some(Language::Python)) { with_python } else { full }
    }

    /// This lineup with each of `count` random seeds, or with the seeds in `LOSS_SEEDS`.
    pub fn runs(self, count: u64) -> impl Iterator<Item = Self> {
        let seeds = std::env::var("LOSS_SEEDS").map_or(0..count, |range| {
            let (first, end) = range.split_once("..").expect("LOSS_SEEDS is FIRST..END");
            first.parse().unwrap()..end.parse().unwrap()
        });
        seeds.map(move |seed| Self { seed, ..self })
    }

    /// A network without nodes.
    pub fn network(self) -> Network {
        Network::new(self, defaults())
    }

    /// A cluster of `size` nodes that started within a second, ten seconds ago. Node 0 is the seed.
    pub fn cluster(self, size: usize) -> Network {
        self.cluster_with(size, defaults())
    }

    /// Like [`Self::cluster`], with settings for all nodes, including those that start later.
    pub fn cluster_with(self, size: usize, settings: Settings) -> Network {
        let mut net = Network::new(self, settings);
        for node in 0..size {
            net.join(node);
            net.run(1_000 / size as u64);
        }
        net.run(9_000);
        net
    }
}
