//! The random seed of a run.

use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;
use sha2::{Digest, Sha256};

/// A source of random numbers that depend only on the random seed and on a name, so that a case
/// gets the same numbers when it runs alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Seed(pub u64);

impl Seed {
    /// A number from 0 to 2^53 − 1, the range of `randomSeed` in the adapter protocol.
    pub fn number(self, name: &str) -> u64 {
        let mut hash = Sha256::new();
        hash.update(self.0.to_be_bytes());
        hash.update(name);
        let digest = hash.finalize();

        let first_bytes = std::array::from_fn(|place| digest[place]);
        u64::from_be_bytes(first_bytes) >> (u64::BITS - 53)
    }

    /// A stream of random numbers.
    pub fn rng(self, name: &str) -> ChaCha8Rng {
        ChaCha8Rng::seed_from_u64(self.number(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_depend_on_seed_and_name_only() {
        let number = Seed(1).number("a");
        assert_eq!(number, Seed(1).number("a"));
        assert_ne!(number, Seed(1).number("b"));
        assert_ne!(number, Seed(2).number("a"));
        assert!(number < 1 << 53);
    }
}
