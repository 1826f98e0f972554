//! What all properties share: which inputs they try, and how they shrink and report a failure.
//!
//! | Variable | Meaning | Default |
//! |---|---|---|
//! | `CONFORMANCE_SEED` | The random seed of all inputs | 1 |
//! | `CONFORMANCE_SCALE` | Try this many times the usual number of inputs | 1 |
//! | `CONFORMANCE_INPUT` | Try only the input with this number | all inputs |

use std::env::{self, VarError};
use std::fmt::Display;
use std::time::{Duration, Instant};

use conformance_runner::cases::seed::{self, Seed};
use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::{Config, RngAlgorithm, RngSeed, TestRunner};

/// No attempt to shrink a failing input begins after this time.
pub const SHRINK_TIME: Duration = Duration::from_secs(30);

/// Checks a property on `usual` random inputs, and panics with the smallest failing input found.
pub fn for_all<S: Strategy<Value: Display>>(
    usual: u64,
    strategy: S,
    mut property: impl FnMut(&S::Value) -> Result<(), String>,
) {
    for input in inputs(usual) {
        let tree = input.draw(&strategy);
        if let Err(problem) = property(&tree.current()) {
            let (smallest, problem) = shrink(tree, problem, &mut property);
            input.fail(format!("{problem}\n\nThe smallest failing input found:\n{smallest}"));
        }
    }
}

/// Returns the smallest failing value that it finds within [`SHRINK_TIME`], and its problem.
fn shrink<T: ValueTree>(
    mut tree: T,
    problem: String,
    mut property: impl FnMut(&T::Value) -> Result<(), String>,
) -> (T::Value, String) {
    let deadline = Instant::now() + SHRINK_TIME;
    let mut smallest = (tree.current(), problem);

    let mut has_candidate = tree.simplify();
    while has_candidate && Instant::now() < deadline {
        let candidate = tree.current();
        has_candidate = match property(&candidate) {
            Ok(()) => tree.complicate() || tree.simplify(),
            Err(problem) => {
                smallest = (candidate, problem);
                tree.simplify()
            }
        };
    }
    smallest
}

/// The inputs to try. A property that shrinks in its own way loops over them itself.
pub fn inputs(usual: u64) -> impl Iterator<Item = Input> {
    let seed = variable("CONFORMANCE_SEED").unwrap_or(seed::DEFAULT);
    let scale = variable("CONFORMANCE_SCALE").unwrap_or(1);
    assert!(scale > 0, "CONFORMANCE_SCALE is 0, so nothing would be tested; set it to 1 or more");

    let numbers = match variable("CONFORMANCE_INPUT") {
        Some(number) => number..=number,
        None => 0..=usual.saturating_mul(scale) - 1,
    };
    numbers.map(move |number| Input { seed, number })
}

/// Identifies one input. It does not depend on earlier inputs, so a replay can skip them.
#[derive(Debug, Clone, Copy)]
pub struct Input {
    /// The random seed of the run.
    pub seed: u64,
    /// Counts from 0.
    pub number: u64,
}

impl Input {
    /// Draws this input from a strategy. The value is `current()` of the result.
    pub fn draw<S: Strategy>(self, strategy: &S) -> S::Tree {
        let config = Config {
            rng_algorithm: RngAlgorithm::XorShift,
            rng_seed: RngSeed::Fixed(Seed(self.seed).number(&format!("input {}", self.number))),
            ..Config::default()
        };
        strategy.new_tree(&mut TestRunner::new(config)).expect("a strategy that rejects few values")
    }

    /// Fails the test with a report, and a command that replays this input.
    pub fn fail(self, report: impl Display) -> ! {
        let Self { seed, number } = self;
        // The test harness names each thread after its test. If it does not, the command replays
        // the input with this number in every property.
        let filter = match std::thread::current().name() {
            None | Some("main") => String::new(),
            Some(test) => format!(" -- --exact {test}"),
        };

        panic!(
            "{report}\n\nTo replay this failure:\n  CONFORMANCE_SEED={seed} \
             CONFORMANCE_INPUT={number} cargo test -p conformance --test properties{filter}\n"
        )
    }
}

fn variable(name: &str) -> Option<u64> {
    match env::var(name).map(|text| text.parse()) {
        Ok(Ok(number)) => Some(number),
        Err(VarError::NotPresent) => None,
        _ => panic!("{name} must be a non-negative integer"),
    }
}
