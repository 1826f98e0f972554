//! A bundle is a directory that lets someone else read and replay a test case that did not pass.
//!
//! | file | contents |
//! |---|---|
//! | `bundle.json` | case, verdict, versions, seed, and the arguments that run it again |
//! | `datagrams.ndjson` | one datagram per line, in hex and decoded |
//! | `datagrams.pcap` | the same as UDP packets, for Wireshark |
//! | `node.log` | the output of the nodes, if they wrote anything |
//! | `failure.txt` | the failure as text |
//! | `sequences/` | for each finding of the model, the file that `sequences --replay` takes |
//! | `first-attempt/` | the bundle of the first attempt, if there was a retry |
//!
//! An interop scenario has `capture.pcap`, and `keys` if it is encrypted, instead of the datagrams.

mod pcap;
mod places;

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use serde_json::json;

pub use pcap::{pcap, pcap_of_packets};

use self::places::{places, test_name};
use crate::implementation::command::show;
use crate::oracle::sealed::{OWN_KEYS, key_line};
use crate::report::about::About;
use crate::report::console;
use crate::report::datagram::DatagramRecord;
use crate::report::facts;
use crate::run::details::Details;
use crate::run::{Outcome, OutcomeStatus, Results, Task};
use crate::spec::requirements;

/// The version of the format of `bundle.json`.
const FORMAT: u32 = 1;

/// The files of a bundle.
const FILES: [&str; 7] = [
    "bundle.json",
    "failure.txt",
    "node.log",
    "datagrams.ndjson",
    "datagrams.pcap",
    CAPTURE,
    "keys",
];
const CAPTURE: &str = "capture.pcap";
const SEQUENCES: &str = "sequences";
const FIRST_ATTEMPT: &str = "first-attempt";

/// The contents of `bundle.json`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Bundle {
    /// Version of this format.
    pub bundle: u32,
    /// The run that wrote the bundle.
    pub run: About,
    /// Name of the implementation.
    pub implementation: String,
    /// The adapter's description of the implementation.
    pub says: Option<String>,
    /// How the suite reached the implementation: `codec`, `core`, `cluster` or `wire`.
    pub through: String,
    /// Id of the case.
    pub case: String,
    /// Ids of the requirements that the case tests.
    pub requirements: Vec<String>,
    /// How the outcome counts.
    pub verdict: OutcomeStatus,
    /// What was expected, and what happened.
    #[serde(flatten)]
    pub details: Details,
    /// The sentence of the violated requirement.
    pub rule: Option<String>,
    /// The current directory of the suite. Relative paths in `arguments` start there.
    pub directory: String,
    /// Arguments of `conformance` that run this case again.
    pub arguments: Vec<String>,
}

impl Bundle {
    /// Creates the bundle of an outcome. Returns `None` if the test case passed or was skipped.
    pub fn of(outcome: &Outcome, results: &Results, about: &About) -> Option<Self> {
        if !outcome.is_problem() {
            return None;
        }

        let details = Details::of(outcome);
        let rule = details.broken.as_deref().and_then(requirements::find);
        Some(Bundle {
            bundle: FORMAT,
            run: about.clone(),
            implementation: outcome.implementation.clone(),
            says: results.descriptions.get(&outcome.implementation).cloned(),
            through: outcome.needs.name().to_owned(),
            case: outcome.case.clone(),
            requirements: outcome.requirements.clone(),
            verdict: outcome.status(),
            rule: rule.map(|requirement| requirement.sentence.clone()),
            details,
            directory: std::env::current_dir()
                .map_or_else(|_| String::new(), |path| path.display().to_string()),
            arguments: outcome.replay().words(),
        })
    }

    /// Reads the bundle in a directory, or the file `bundle.json` itself.
    ///
    /// # Errors
    /// A message that names the file and its problem.
    pub fn read(path: &Path) -> Result<Self, String> {
        let file = if path.is_dir() { path.join("bundle.json") } else { path.to_owned() };
        let text = crate::read_text(&file).map_err(|error| {
            format!(
                "{}: {error}; name a directory that `mumbai-conformance run --bundle DIR` wrote",
                file.display()
            )
        })?;
        let bundle: Bundle =
            serde_json::from_str(&text).map_err(|error| format!("{}: {error}", file.display()))?;

        if bundle.bundle != FORMAT {
            return Err(format!(
                "{}: bundle format {}; this suite reads format {FORMAT}",
                file.display(),
                bundle.bundle
            ));
        }
        Ok(bundle)
    }
}

/// Returns the `bundle.json` files that `path` stands for: the file itself, the file of one bundle,
/// or the files of all bundles that [`write_all`] put into this directory.
///
/// # Errors
/// The directory has no bundle.
pub fn find(path: &Path) -> Result<Vec<PathBuf>, String> {
    // The directories for the implementation and for the test case.
    const DEPTH: usize = 2;
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }

    let mut directories = vec![path.to_owned()];
    for _ in 0..=DEPTH {
        let files = directories.iter().map(|directory| directory.join("bundle.json"));
        let found: Vec<PathBuf> = files.filter(|file| file.is_file()).collect();
        if !found.is_empty() {
            return Ok(found);
        }
        let entries = directories.iter().filter_map(|directory| directory.read_dir().ok());
        directories = entries.flatten().flatten().map(|entry| entry.path()).collect();
        directories.sort();
    }

    Err(format!(
        "{} has no bundle; `run --bundle DIR` writes one for each case that does not pass",
        path.display()
    ))
}

/// Returns the suite's command line with these arguments, quoted for a shell.
pub fn command(arguments: &[String]) -> String {
    format!("mumbai-conformance {}", show(arguments))
}

/// Notes in the outcomes of `interop` where [`write_all`] will put their captures, so that reports
/// can name the files.
pub fn assign_captures(directory: &Path, results: &mut Results) {
    let assign = |outcome: &mut Outcome, place: PathBuf| {
        if let Some(cluster) = outcome.cluster.as_mut().filter(|cluster| !cluster.pcap.is_empty()) {
            cluster.capture = Some(place.join(CAPTURE));
        }
    };
    let places = places(directory, &results.outcomes);
    for (outcome, place) in results.outcomes.iter_mut().zip(places) {
        if let Some(first) = &mut outcome.first_attempt {
            assign(first, place.join(FIRST_ATTEMPT));
        }
        assign(outcome, place);
    }
}

/// Writes a bundle below `directory` for every attempt that did not pass, and returns their paths.
///
/// # Errors
/// The file that could not be written, in one line. Earlier bundles stay.
pub fn write_all(
    directory: &Path,
    results: &Results,
    about: &About,
) -> Result<Vec<PathBuf>, String> {
    let placed = results.outcomes.iter().zip(places(directory, &results.outcomes));
    let ran = placed.filter(|(outcome, _)| outcome.status() != OutcomeStatus::Skipped);

    let mut written = Vec::new();
    for (outcome, place) in ran {
        let attempts =
            [(place.join(FIRST_ATTEMPT), outcome.first_attempt.as_deref()), (place, Some(outcome))];
        for (place, attempt) in attempts {
            // A bundle from an earlier run is out of date once its test case has run again.
            remove(&place);
            let Some(attempt) = attempt else { continue };
            if let Some(bundle) = Bundle::of(attempt, results, about) {
                write(&place, &bundle, attempt)?;
                written.push(place);
            }
        }
    }
    Ok(written)
}

/// Says how to see every datagram of the first generated sequence that has a problem, if one has.
/// `directory` is where the bundles of these results are, if they were written.
pub fn sequence_advice(directory: Option<&Path>, results: &Results) -> Option<String> {
    let places = places(directory.unwrap_or(Path::new("")), &results.outcomes);
    let mut problems = results.outcomes.iter().zip(places).filter(|(it, _)| it.is_problem());
    let replay = problems.find_map(|(outcome, place)| {
        let (name, _) = sequences(outcome).next()?;
        Some(outcome.invocation.with_task(Task::Sequence(place.join(name))))
    })?;

    Some(match directory {
        Some(_) => format!("to replay the first sequence: {} {replay}", facts::program()),
        None => "to save the sequences for `sequences --replay`, add `--bundle DIR`".to_owned(),
    })
}

/// Returns the name in the bundle and the contents of each sequence file of an outcome.
fn sequences(outcome: &Outcome) -> impl Iterator<Item = (String, &String)> {
    let model = &outcome.checked.model;
    let findings = model.findings.iter().map(|it| (test_name(&it.check.to_string()), &it.file));
    let error = model.error_file.iter().map(|file| ("error".to_owned(), file));
    findings.chain(error).map(|(name, file)| (format!("{SEQUENCES}/{name}.json"), file))
}

/// Returns whether [`write_all`] can replace or remove a file, whose directory must exist.
pub(crate) fn owns(directory: &Path, file: &Path) -> bool {
    let file = file.canonicalize().unwrap_or_else(|_| Path::new(".").join(file));
    let Some(Ok(parent)) = file.parent().map(Path::canonicalize) else { return false };
    let Ok(directory) = directory.canonicalize() else { return false };
    let Ok(below) = parent.strip_prefix(directory) else { return false };

    // The first two directories are those of the implementation and of the test case.
    let has_own_name = FILES.iter().any(|name| file.ends_with(name));
    below.iter().count() >= 2 && (has_own_name || below.iter().skip(2).any(|it| it == SEQUENCES))
}

/// Removes a bundle, and its directory unless that has other files.
fn remove(place: &Path) {
    if !place.is_dir() {
        return;
    }
    for name in FILES {
        let _ = std::fs::remove_file(place.join(name));
    }
    let _ = std::fs::remove_dir_all(place.join(SEQUENCES));
    let _ = std::fs::remove_dir(place);
}

fn write(place: &Path, bundle: &Bundle, outcome: &Outcome) -> Result<(), String> {
    let write = |name: &str, contents: &[u8]| {
        let file = place.join(name);
        let directory = file.parent().unwrap_or(place);
        let written =
            std::fs::create_dir_all(directory).and_then(|()| std::fs::write(&file, contents));
        written.map_err(|error| format!("cannot write {}: {error}", file.display()))
    };

    let json = serde_json::to_string_pretty(bundle).map_err(|error| error.to_string())?;
    write("bundle.json", format!("{json}\n").as_bytes())?;
    let failure = console::problem(outcome).unwrap_or_default();
    write("failure.txt", failure.as_bytes())?;
    if let Some(log) = &outcome.log {
        write("node.log", format!("{log}\n").as_bytes())?;
    }

    for (name, contents) in sequences(outcome) {
        write(&name, contents.as_bytes())?;
    }

    if let Some(cluster) = &outcome.cluster {
        // These are the suite's public test keys, which `observe --key-file` needs.
        if cluster.is_encrypted {
            write("keys", (0..OWN_KEYS).map(key_line).collect::<String>().as_bytes())?;
        }
        return write(CAPTURE, &cluster.pcap);
    }

    let lines = outcome
        .datagrams
        .iter()
        .map(|logged| format!("{}\n", json!(DatagramRecord::of(logged, usize::MAX))));
    write("datagrams.ndjson", lines.collect::<String>().as_bytes())?;
    let started = bundle.run.started.parse::<jiff::Timestamp>();
    let began = started.map_or(0, |at| u64::try_from(at.as_millisecond()).unwrap_or(0));
    write("datagrams.pcap", &pcap(&outcome.datagrams, began))
}
