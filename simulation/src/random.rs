//! Named random streams, with the same results on every machine.

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};
use sha2::{Digest, Sha256};

/// 2^53: the number of equal steps into which a probability is divided.
const STEPS: u64 = 1 << 53;

/// A probability, kept as a whole number of steps of 2^-53 so that comparing it needs no rounding.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Probability(u64);

impl Probability {
    /// 0.
    pub const NEVER: Probability = Probability(0);
    /// 1.
    pub const ALWAYS: Probability = Probability(STEPS);

    /// A probability from 0 to 1 inclusive; `None` outside of that, and for NaN.
    pub fn new(probability: f64) -> Option<Probability> {
        if !(0.0..=1.0).contains(&probability) {
            return None;
        }
        Some(Probability((probability * STEPS as f64) as u64))
    }

    /// The probability as a number, for display.
    pub fn as_f64(self) -> f64 {
        self.0 as f64 / STEPS as f64
    }

    /// The probability that at least one of two independent events happens.
    pub fn either(self, other: Probability) -> Probability {
        let neither = u128::from(STEPS - self.0) * u128::from(STEPS - other.0) / u128::from(STEPS);
        Probability(STEPS - neither as u64)
    }
}

/// A random stream, determined by a seed and a name. Streams with different names are independent.
#[derive(Debug, Clone)]
pub struct Stream {
    rng: ChaCha8Rng,
}

impl Stream {
    /// The stream called `name` of `seed`: ChaCha8 under the key SHA-256(domain, 0, name, 0, seed
    /// in big-endian order).
    pub fn new(seed: u64, name: &str) -> Self {
        let mut hash = Sha256::new();
        hash.update(b"mumbai-gossip simulation 1\0");
        hash.update(name.as_bytes());
        hash.update([0]);
        hash.update(seed.to_be_bytes());
        Stream { rng: ChaCha8Rng::from_seed(hash.finalize().into()) }
    }

    /// The stream of one of many similar things, such as the trials of an experiment.
    pub fn indexed(seed: u64, name: &str, index: u64) -> Self {
        Stream::new(seed, &format!("{name}/{index}"))
    }

    /// 64 random bits.
    pub fn bits(&mut self) -> u64 {
        self.rng.next_u64()
    }

    /// A number below `n`, each equally likely (Lemire's multiplication with rejection, so without
    /// bias).
    ///
    /// # Panics
    /// If `n` is 0.
    pub fn below(&mut self, n: u32) -> u32 {
        assert!(n > 0, "no number is below 0");

        let mut product = u64::from(self.rng.next_u32()) * u64::from(n);
        if (product as u32) < n {
            let threshold = n.wrapping_neg() % n;
            while (product as u32) < threshold {
                product = u64::from(self.rng.next_u32()) * u64::from(n);
            }
        }
        (product >> 32) as u32
    }

    /// A number below `n` for ranges beyond 32 bits, without bias.
    ///
    /// # Panics
    /// If `n` is 0.
    pub fn below_u64(&mut self, n: u64) -> u64 {
        assert!(n > 0, "no number is below 0");

        let threshold = n.wrapping_neg() % n;
        loop {
            let product = u128::from(self.bits()) * u128::from(n);
            if product as u64 >= threshold {
                return (product >> 64) as u64;
            }
        }
    }

    /// One of `n` participants other than `me`, each equally likely. `n` must be at least 2.
    pub fn other(&mut self, n: u32, me: u32) -> u32 {
        skipping(me, self.below(n - 1))
    }

    /// Fills `chosen` with `k` different participants of `n` other than `me` (all of them if there
    /// are fewer).
    pub fn others(&mut self, n: u32, me: u32, k: u32, chosen: &mut Vec<u32>) {
        chosen.clear();
        if k >= n - 1 {
            chosen.extend((0..n).filter(|&peer| peer != me));
            return;
        }

        // Floyd's sampling over the n - 1 others: k draws, no rejection, every set equally likely.
        for last in n - 1 - k..n - 1 {
            let peer = skipping(me, self.below(last + 1));
            let of_last = skipping(me, last);
            chosen.push(if chosen.contains(&peer) { of_last } else { peer });
        }
    }

    /// True with this probability. Always takes 64 bits from the stream.
    pub fn happens(&mut self, probability: Probability) -> bool {
        self.steps() < probability.0
    }

    /// A real number from 0 (inclusive) to 1 (exclusive), a multiple of 2^-53.
    pub fn unit(&mut self) -> f64 {
        self.steps() as f64 / STEPS as f64
    }

    /// A number below [`STEPS`], from the upper 53 of 64 random bits.
    fn steps(&mut self) -> u64 {
        self.bits() >> 11
    }

    /// A real number from `low` to `high`.
    pub fn between(&mut self, low: f64, high: f64) -> f64 {
        low + (high - low) * self.unit()
    }

    /// An exponential waiting time of mean 1.
    pub fn exponential(&mut self) -> f64 {
        -libm::log(1.0 - self.unit())
    }

    /// A normal deviate of mean 0 and standard deviation 1 (Marsaglia's polar method; the second
    /// deviate is dropped).
    pub fn normal(&mut self) -> f64 {
        loop {
            let x = self.between(-1.0, 1.0);
            let y = self.between(-1.0, 1.0);
            let square = x * x + y * y;
            if square > 0.0 && square < 1.0 {
                return x * libm::sqrt(-2.0 * libm::log(square) / square);
            }
        }
    }

    /// Puts the items in a random order (Fisher and Yates).
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            let drawn = self.below_u64(last as u64 + 1) as usize;
            items.swap(last, drawn);
        }
    }
}

/// The participant at this place among all participants other than `me`.
fn skipping(me: u32, place: u32) -> u32 {
    if place < me { place } else { place + 1 }
}
