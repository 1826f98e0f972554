//! The three libraries as applications use them, in one cluster over UDP.
//!
//! ```text
//! program ──► player ──► application ──► Node                      Rust, on Tokio
//!               │             ├────────► MumbaiGossipProtocol      Java, through JNI
//!               ▼             └────────► ProductionGossipProtocol  Python, in a child process
//!             model                          ▲
//!                                            └── UDP, through a relay that injects faults
//! ```
//!
//! A [`program`] is a random list of calls and faults. The [`player`] makes the calls, and tells
//! the [`model`], which knows the values that each key may end with. A [`reading`] shows all that
//! one node's getters and watchers report. [`values`] is a simpler property about single writes.
//!
//! The random seed fixes the inputs, but not the schedule of threads and datagrams. Every rule
//! therefore holds for every schedule.
//!
//! To keep a failing input as a test, save the JSON that the failure prints in `saved/programs`, or
//! add it to `saved/values.json`.

mod application;
mod cluster;
mod failure;
mod model;
mod native;
mod pace;
pub mod ping_node;
mod player;
mod program;
mod reading;
mod shrink;
mod values;

use std::path::{Path, PathBuf};
use std::sync::{Mutex, OnceLock};

use conformance_runner::implementation::reference::Reference;
use conformance_runner::implementation::test_paths::in_checkout;
use conformance_runner::oracle::source_files::is_source;
use proptest::strategy::ValueTree;
use serde::de::DeserializeOwned;

use crate::runner;
use application::Applications;
use failure::{Failure, Rule};
use pace::Pace;
use program::Program;
use values::NativeWrite;

const PROGRAMS: u64 = 16;
const VALUES: u64 = 400;
/// A program mostly waits, so several clusters play at once.
const CLUSTERS: usize = 4;

/// Plays random programs on one node of each language.
pub fn random_programs(languages: &[Reference]) {
    let all_applications = [(); CLUSTERS].map(|()| Applications::start(languages));
    let inputs = Mutex::new(runner::inputs(PROGRAMS));
    let first_failure = OnceLock::new();

    let next_input = || {
        let mut inputs = inputs.lock().unwrap();
        let input = inputs.next();
        if first_failure.get().is_some() { None } else { input }
    };
    let play_some = |applications: &Applications| {
        // The clusters measure at the same time, so each finds only its own share of the machine.
        let mut pace = Pace::measure();
        let programs = program::programs(applications.languages());
        while let Some(input) = next_input() {
            let program = input.draw(&programs).current();
            if let Err(failure) = play(&program, applications, &mut pace) {
                first_failure.get_or_init(|| (input, program, failure, pace));
            }
        }
    };

    std::thread::scope(|scope| {
        for applications in &all_applications {
            scope.spawn(move || play_some(applications));
        }
    });

    if let Some((input, program, failure, pace)) = first_failure.into_inner() {
        let (program, failure) = shrink::shrink(program, failure, &all_applications[0], pace);
        input.fail(format!("{failure}\n\nThe smallest failing program found:\n{program}"));
    }
}

/// Writes random values in each language's own types, and reads them in all languages.
pub fn random_values(languages: &[Reference]) {
    let applications = Applications::start(languages);
    let _cluster = values::start_cluster(&applications);
    runner::for_all(VALUES, values::writes(applications.languages()), |write| {
        values::check(write, &applications).map_err(|failure| failure.to_string())
    });
}

/// Replays the saved programs whose nodes have exactly these languages, and the saved values.
pub fn saved_inputs(languages: &[Reference]) {
    let applications = Applications::start(languages);
    let mut pace = Pace::measure();
    let saved = Path::new(&in_checkout("conformance")).join("tests/properties/libraries/saved");
    let mut failures = Vec::new();

    let mut programs = load_programs(&saved.join("programs"));
    programs.retain(|(program, _)| program.languages() == applications.languages());
    assert!(!programs.is_empty(), "no saved program has the languages {languages:?}");
    for (program, file) in programs {
        if let Err(failure) = play(&program, &applications, &mut pace) {
            failures.push(format!("{}: {failure}", file.display()));
        }
    }

    let _cluster = values::start_cluster(&applications);
    let mut writes: Vec<NativeWrite> = load(&saved.join("values.json"));
    writes.retain(|write| applications.languages().contains(&write.writer));
    for write in writes {
        if let Err(failure) = values::check(&write, &applications) {
            failures.push(format!("{write}: {failure}"));
        }
    }

    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

/// Plays a program again only if the nodes did not converge, and the machine has become too busy
/// for their timers. Any other retry could hide a race.
fn play(program: &Program, applications: &Applications, pace: &mut Pace) -> Result<(), Failure> {
    loop {
        let result = player::play(program, applications, *pace);
        let is_unconverged =
            matches!(result, Err(Failure { rule: Rule::Members | Rule::Agreement, .. }));
        if !is_unconverged {
            return result;
        }

        let has_slowed_down = pace.slow_down_if_busier();
        if !has_slowed_down {
            return result;
        }
    }
}

fn load_programs(directory: &Path) -> Vec<(Program, PathBuf)> {
    let files = directory.read_dir().unwrap().map(|file| file.unwrap().path());
    files.filter(|file| is_source(file, "json")).map(|file| (load(&file), file)).collect()
}

fn load<T: DeserializeOwned>(file: &Path) -> T {
    serde_json::from_slice(&std::fs::read(file).unwrap())
        .unwrap_or_else(|error| panic!("{}: {error}", file.display()))
}
