//! Writes the failures of a run to an implementation file.

use std::collections::BTreeSet;
use std::path::Path;

use serde::Serialize;

use crate::cases::Case;
use crate::files;
use crate::implementation::command::{CommandLine, quote, show};
use crate::implementation::{self, Implementation, KnownFailure, file};
use crate::run::invocation::{Invocation, Task};
use crate::run::outcome::Outcome;
use crate::run::outcome::status::OutcomeStatus;

/// The fields of a new implementation file, without its known failures.
#[derive(Debug, Serialize)]
struct NewFile<'a> {
    name: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    profiles: Option<&'a [String]>,
    directory: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    wire: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    adapter: Option<String>,
}

/// Checks that [`write_known_failures`] can add to this file, or create it.
///
/// # Errors
/// A message that says why it cannot.
pub fn check_known_failures(path: &Path, implementation: &Implementation) -> Result<(), String> {
    if path.exists() {
        let existing = implementation::read(path).map_err(|mistake| mistake.to_string())?;
        if existing.name != implementation.name {
            return Err(format!(
                "{} describes `{}`, but the run tests `{}`; choose another file",
                path.display(),
                existing.name,
                implementation.name
            ));
        }
    } else {
        let commands = [&implementation.wire_command, &implementation.adapter_command];
        let Some(command) = commands.into_iter().flatten().next() else {
            return Err("a new file needs a node or an adapter that the suite starts".to_owned());
        };
        // Only commands from an implementation file have a directory.
        if command.directory().is_some() {
            return Err(format!(
                "the run uses `{}`; name the same file here, so that it gets the failures",
                show(&Invocation::of(implementation, Task::Smoke).source_words())
            ));
        }
        file::check_name(&implementation.name).map_err(|why| format!("{why}; change --name"))?;
    }

    files::check_writable(path).map_err(|error| format!("cannot write {}: {error}", path.display()))
}

/// How many known failures [`write_known_failures`] has added and removed.
#[derive(Debug, PartialEq, Eq)]
pub struct Changes {
    pub added: usize,
    pub removed: usize,
}

/// Adds the failures of a run to the implementation file, and removes the entries whose test cases
/// have passed, or creates the file. An existing file keeps its comments, byte order mark and line
/// endings. `suite` includes the test cases that the run has left out.
///
/// # Errors
/// A message that says why the file cannot be written. The file is then unchanged.
pub fn write_known_failures(
    path: &Path,
    implementation: &Implementation,
    outcomes: &[Outcome],
    suite: &[Case],
) -> Result<Changes, String> {
    check_known_failures(path, implementation)?;
    let cannot = |error: String| format!("cannot write {}: {error}", path.display());
    let (text, listed) = if path.exists() {
        let text = files::read_verbatim(path).map_err(|error| cannot(error.to_string()))?;
        let existing = implementation::read(path).map_err(|mistake| mistake.to_string())?;
        (text, existing.known_failures)
    } else {
        (new_file(path, implementation).map_err(cannot)?, Vec::new())
    };

    let own =
        Vec::from_iter(outcomes.iter().filter(|outcome| outcome.involves(&implementation.name)));
    let problems = Vec::from_iter(own.iter().copied().filter(|outcome| outcome.is_problem()));
    let entries = new_entries(&problems, &implementation.known_failures);
    let is_fixed = |position: &usize| is_fixed(&listed[*position], &own, implementation, suite);
    let fixed = Vec::from_iter((0..listed.len()).filter(is_fixed));

    let pruned = file::remove_known_failures(&text, &fixed).map_err(cannot)?;
    let changed = file::add_known_failures(&pruned, &entries).map_err(cannot)?;
    if changed != text || !path.exists() {
        files::write(path, changed.as_bytes()).map_err(|error| cannot(error.to_string()))?;
    }
    Ok(Changes { added: entries.len(), removed: fixed.len() })
}

/// Returns whether the test cases of an entry have all run and passed, and no other failure needs
/// the entry. A timeline over UDP need not have run if another case has.
fn is_fixed(
    entry: &KnownFailure,
    outcomes: &[&Outcome],
    implementation: &Implementation,
    suite: &[Case],
) -> bool {
    let is_named = |outcome: &&&Outcome| entry.applies_to(outcome) && entry.names(&outcome.case);
    let named = Vec::from_iter(outcomes.iter().filter(is_named));
    let passed = named.iter().filter(|outcome| outcome.status() == OutcomeStatus::Pass);
    let passed = BTreeSet::from_iter(passed.map(|outcome| outcome.case.as_str()));

    let is_unchecked = |case: &Case| {
        entry.names(&case.id)
            && case.timeline().is_none()
            && case.applies_to(&implementation.profiles)
            && implementation.offers(case.needs)
            && !passed.contains(case.id.as_str())
    };
    let needs_entry = |outcome: &&Outcome| {
        let mut proofs = outcome.further_proofs.iter();
        entry.covers_history(outcome)
            || proofs.any(|proof| proof.requirement == entry.own_requirement())
    };

    // No suite lists the clusters of `interop`, so only an entry for one cell is sure to have run.
    let has_run = if entry.is_for_interop() {
        passed.contains(&*entry.pattern())
    } else {
        !passed.is_empty()
    };

    has_run
        && !named.iter().any(|outcome| outcome.is_problem())
        && !suite.iter().any(is_unchecked)
        && !outcomes.iter().any(needs_entry)
}

/// Returns the entries that these problems need in addition to the `existing` entries.
fn new_entries(problems: &[&Outcome], existing: &[KnownFailure]) -> Vec<KnownFailure> {
    let entry = |outcome: &Outcome| KnownFailure {
        case: outcome.case.clone(),
        reason: outcome.summary(),
        requirement: outcome.violated().first().map(|id| (*id).to_owned()),
        crashes: outcome.has_crashed(),
        place: String::new(),
    };
    let is_new = |outcome: &&Outcome| {
        matches!(outcome.status(), OutcomeStatus::Fail | OutcomeStatus::Inconclusive)
    };

    let mut entries = Vec::new();
    for &outcome in problems {
        let further = Vec::from_iter(outcome.further_findings().map(|(_, alone)| alone));
        entries.extend([outcome].into_iter().chain(&further).filter(is_new).map(entry));

        let findings = outcome.cluster.iter().flat_map(|cluster| &cluster.findings);
        if is_new(&outcome) && !outcome.has_crashed() {
            entries.extend(findings.filter(|blame| !blame.is_proven).map(|blame| KnownFailure {
                requirement: Some(blame.requirement.to_owned()),
                ..entry(outcome)
            }));
        }
    }
    // Several findings can be about one requirement.
    let key = |entry: &KnownFailure| (entry.case.clone(), entry.requirement.clone(), entry.crashes);
    let mut listed = BTreeSet::from_iter(existing.iter().map(key));
    entries.retain(|entry| listed.insert(key(entry)));

    // A known failure hides no further proof, so each needs an entry that names its requirement.
    for outcome in problems.iter().copied().filter(is_new) {
        for proof in &outcome.further_proofs {
            let requirement = Some(proof.requirement.to_string());
            if !existing.iter().chain(&entries).any(|known| known.requirement == requirement) {
                let reason = format!("expected {}, got {}", proof.expected, proof.actual);
                entries.push(KnownFailure { reason, requirement, ..entry(outcome) });
            }
        }
    }
    entries
}

fn new_file(path: &Path, implementation: &Implementation) -> Result<String, String> {
    let directory = std::env::current_dir().and_then(|current| relative(path, &current));
    let command = |command: &Option<CommandLine>| command.as_ref().map(|line| show(line.words()));

    let fields = NewFile {
        name: &implementation.name,
        profiles: if implementation.has_given_profiles {
            Some(&implementation.profiles)
        } else {
            None
        },
        directory: directory.map_err(|error| error.to_string())?,
        wire: command(&implementation.wire_command),
        adapter: command(&implementation.adapter_command),
    };

    let fields = toml::to_string(&fields).map_err(|error| error.to_string())?;
    let shown = quote(&path.display().to_string()).replace(char::is_control, "?");
    Ok(format!("# mumbai-conformance run --impl {shown}\n{fields}"))
}

/// Returns the path of `directory` relative to `file`, so that both can move together.
fn relative(file: &Path, directory: &Path) -> std::io::Result<String> {
    let folder =
        file.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let folder = folder.canonicalize()?;
    let directory = directory.canonicalize()?;

    let common = folder.ancestors().find(|folder| directory.starts_with(folder));
    let Some(common) = common else { return Ok(directory.display().to_string()) };

    let up = folder.components().count() - common.components().count();
    let down = directory.strip_prefix(common).unwrap_or(Path::new("")).components();
    let down = down.map(|part| part.as_os_str().to_string_lossy().into_owned());
    let parts: Vec<String> = (0..up).map(|_| "..".to_owned()).chain(down).collect();
    Ok(if parts.is_empty() { ".".to_owned() } else { parts.join("/") })
}

#[cfg(test)]
mod tests {
    use super::super::tests::{IDS, entry_for, outcome};
    use super::*;
    use crate::verdict::Verdict;

    #[test]
    fn the_failures_of_a_run_are_known_in_the_next_one() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("new/n.toml");
        let mut implementation = Implementation::named("n");
        implementation.wire_command = Some(CommandLine::parse("'my node' {id} {port}").unwrap());

        for (count, id) in IDS.iter().enumerate() {
            let outcomes = [outcome(id, Verdict::fail("MGP1-FRM-010", "\"x\"", "y"))];
            let changes = write_known_failures(&path, &implementation, &outcomes, &[]);
            assert_eq!(changes, Ok(Changes { added: 1, removed: 0 }));
            let read = implementation::read(&path).unwrap();
            assert_eq!(read.known_failures.len(), count + 1);
            assert_eq!(read.known_failures[count].case, *id);
            assert_eq!(read.known_failures[count].reason, "expected \"x\", got y");
            assert_eq!(read.wire_command.unwrap().words()[0], "my node");
        }

        implementation.name = "other".to_owned();
        let line = write_known_failures(&path, &implementation, &[], &[]).unwrap_err();
        assert!(line.contains("describes `n`"), "{line}");
    }

    #[test]
    fn a_file_keeps_its_text_in_every_form() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("n.toml");
        let implementation = Implementation::named("n");
        let outcomes = IDS.map(|id| outcome(id, Verdict::fail("MGP1-FRM-010", "a\n\"b\"", "é")));
        let head = "# Our node.\nname = 'n'\nwire = './n {id} {port}'\n";

        // Each row has the rest of a file, and the number of entries in it.
        for (rest, entries) in [
            ("# no line feed", 0),
            ("[environment]\nA = 'b'\n", 0),
            ("known_failures = []\n[environment]\nA = 'b'\n", 0),
            ("known_failures = [\n  # none, so far\n]\n", 0),
            ("known_failures = [{ case = 'x', reason = 'y' }]", 1),
            ("known_failures = [\n  { case = 'x', reason = 'y' } # first, last\n]\n", 1),
            ("known_failures = [\n  { case = 'x', reason = 'y' }, # first\n]\n", 1),
            ("[[known_failures]]\ncase = 'x'\nreason = 'y'\n\n[environment]\nA = 'b'\n", 1),
        ] {
            for (mark, newline) in [("", "\n"), ("\u{feff}", "\r\n")] {
                let before = format!("{mark}{head}{rest}").replace('\n', newline);
                std::fs::write(&path, &before).unwrap();
                let changes = write_known_failures(&path, &implementation, &outcomes, &[]);
                assert_eq!(changes, Ok(Changes { added: 2, removed: 0 }), "{rest}");

                let after = std::fs::read_to_string(&path).unwrap();
                assert_eq!(after.matches('\n').count(), after.matches(newline).count(), "{after}");

                // The old text is a subsequence of the new text.
                let mut remaining = after.chars();
                assert!(before.chars().all(|kept| remaining.any(|found| found == kept)), "{after}");

                let read = implementation::read(&path).unwrap().known_failures;
                assert_eq!(read.len(), entries + 2, "{after}");
                assert_eq!(read[entries].requirement.as_deref(), Some("MGP1-FRM-010"));

                // Once the cases pass, only the commas and line breaks of their entries may stay.
                let passes = IDS.map(|id| outcome(id, Verdict::Pass));
                let changes = write_known_failures(&path, &implementation, &passes, &[]);
                assert_eq!(changes, Ok(Changes { added: 0, removed: 2 }), "{rest}");

                let essence = |text: &str| text.replace([',', '\r', '\n'], "");
                assert_eq!(essence(&std::fs::read_to_string(&path).unwrap()), essence(&before));
            }
        }
    }

    #[test]
    fn an_entry_stays_until_all_of_its_cases_have_run_and_passed() {
        let mut implementation = Implementation::named("n");
        implementation.wire_command = Some(CommandLine::parse("n {id} {port}").unwrap());
        let suite = IDS.map(|id| crate::cases::declare(id, "").over_udp(|_| Ok(())));
        let entry = entry_for("MGP1-*");
        let is_fixed_by = |verdicts: &[Verdict]| {
            let run = IDS.iter().zip(verdicts).map(|(id, verdict)| outcome(id, verdict.clone()));
            let outcomes = Vec::from_iter(run);
            is_fixed(&entry, &Vec::from_iter(&outcomes), &implementation, &suite)
        };

        assert!(is_fixed_by(&[Verdict::Pass, Verdict::Pass]));
        assert!(!is_fixed_by(&[Verdict::Pass]));
        assert!(!is_fixed_by(&[Verdict::Pass, Verdict::Skipped(String::new())]));
        assert!(!is_fixed_by(&[Verdict::Pass, Verdict::fail("MGP1-FRM-010", "x", "y")]));
    }

    #[test]
    fn a_pass_in_one_cluster_removes_only_the_entry_for_that_cluster() {
        let cell = "interop/leave/n+rust";
        let pass = Outcome { cluster: Some(Box::default()), ..outcome(cell, Verdict::Pass) };
        let node = Implementation::named("n");

        let is_removed = |case| is_fixed(&entry_for(case), &[&pass], &node, &[]);
        assert_eq!([cell, "interop/leave", "interop/*"].map(is_removed), [true, false, false]);
    }

    #[test]
    fn a_name_that_the_file_cannot_hold_is_refused_before_the_run() {
        let folder = tempfile::tempdir().unwrap();
        let mut implementation = Implementation::named("my node");
        implementation.wire_command = Some(CommandLine::parse("n {id} {port}").unwrap());
        let refused = check_known_failures(&folder.path().join("n.toml"), &implementation);
        assert!(refused.unwrap_err().contains("--name"));
    }

    #[test]
    fn a_directory_is_named_relative_to_the_file() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(folder.path().join("a/b")).unwrap();
        let from = |file: &str, to: &str| {
            relative(&folder.path().join(file), &folder.path().join(to)).unwrap()
        };
        assert_eq!(from("n.toml", "."), ".");
        assert_eq!(from("a/b/n.toml", "."), "../..");
        assert_eq!(from("a/b/n.toml", "a"), "..");
        assert_eq!(from("n.toml", "a/b"), "a/b");
    }
}
