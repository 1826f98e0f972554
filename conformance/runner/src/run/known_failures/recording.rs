//! Writes the failures of a run to an implementation file.

use std::path::Path;

use serde::Serialize;

use super::history::HISTORY;
use super::settle_known_failures;
use crate::files::{self, Encoding};
use crate::implementation::command::{CommandLine, quote, show};
use crate::implementation::{self, Implementation, KnownFailure, file};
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
                implementation.arguments
            ));
        }
        file::check_name(&implementation.name).map_err(|why| format!("{why}; change --name"))?;
    }

    files::check_writable(path).map_err(|error| format!("cannot write {}: {error}", path.display()))
}

/// Adds the failures of a run to the implementation file, or creates the file. Returns the number
/// of added entries. An existing file keeps its comments, encoding and line endings.
///
/// Each entry whose test case ran gets the current revision. It then covers only what it lists, so
/// the failures that it has covered in newer cases get entries of their own.
///
/// # Errors
/// A message that says why the file cannot be written. The file is then unchanged.
pub fn write_known_failures(
    path: &Path,
    implementation: &Implementation,
    outcomes: &[Outcome],
) -> Result<usize, String> {
    check_known_failures(path, implementation)?;

    let own = outcomes.iter().filter(|outcome| outcome.involves(&implementation.name));
    let revise = |entry: &KnownFailure| {
        let has_run = own.clone().any(|outcome| {
            entry.is_for_interop() == outcome.cluster.is_some()
                && entry.names(&outcome.case)
                && outcome.status() != OutcomeStatus::Skipped
        });
        if !has_run {
            return entry.clone();
        }
        KnownFailure { revision: entry.revision.max(Some(HISTORY.current())), ..entry.clone() }
    };

    // Find the problems that the entries no longer cover once they have the current revision.
    let revised = Vec::from_iter(implementation.known_failures.iter().map(revise));
    let mut problems = Vec::from_iter(own.clone().filter(|outcome| outcome.is_problem()).cloned());
    let is_strict = false;
    settle_known_failures(&revised, &implementation.name, &mut problems, is_strict);
    let entries = new_entries(&problems, &revised);

    let cannot = |error: String| format!("cannot write {}: {error}", path.display());
    let (text, encoding) = if path.exists() {
        files::read_with_encoding(path).map_err(|error| cannot(error.to_string()))?
    } else {
        (new_file(path, implementation).map_err(cannot)?, Encoding::Utf8)
    };

    let changed = file::set_revisions(&text, |entry| revise(entry).revision)
        .and_then(|text| file::add_known_failures(&text, &entries))
        .map_err(cannot)?;
    if changed != text || !path.exists() {
        files::write(path, &encoding.encode(&changed))
            .map_err(|error| cannot(error.to_string()))?;
    }
    Ok(entries.len())
}

/// Returns the entries that these problems need in addition to the `existing` entries.
fn new_entries(problems: &[Outcome], existing: &[KnownFailure]) -> Vec<KnownFailure> {
    let entry = |outcome: &Outcome| KnownFailure {
        case: outcome.case.clone(),
        reason: outcome.summary(),
        requirement: outcome.violated().first().map(|id| (*id).to_owned()),
        crashes: outcome.has_crashed,
        revision: Some(HISTORY.current()),
        place: String::new(),
    };
    let is_new = |outcome: &&Outcome| {
        matches!(outcome.status(), OutcomeStatus::Fail | OutcomeStatus::Inconclusive)
    };

    let mut entries = Vec::new();
    for outcome in problems {
        let further = Vec::from_iter(outcome.further_findings().map(|(_, alone)| alone));
        entries.extend([outcome].into_iter().chain(&further).filter(is_new).map(entry));
    }
    // Several checks of the model can be about one requirement.
    entries.dedup_by_key(|entry| (entry.case.clone(), entry.requirement.clone(), entry.crashes));

    // A known failure hides no further proof, so each needs an entry that names its requirement.
    for outcome in problems.iter().filter(is_new) {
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
    use super::super::tests::{IDS, outcome};
    use super::*;
    use crate::verdict::Verdict;

    #[test]
    fn the_failures_of_a_run_are_known_in_the_next_one() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("new/n.toml");
        let mut implementation = Implementation::named("n", String::new());
        implementation.wire_command = Some(CommandLine::parse("'my node' {id} {port}").unwrap());

        for (count, id) in IDS.iter().enumerate() {
            let outcomes = [outcome(id, Verdict::fail("MGP1-FRM-010", "\"x\"", "y"))];
            assert_eq!(write_known_failures(&path, &implementation, &outcomes), Ok(1));
            let read = implementation::read(&path).unwrap();
            assert_eq!(read.known_failures.len(), count + 1);
            assert_eq!(read.known_failures[count].case, *id);
            assert_eq!(read.known_failures[count].revision, Some(HISTORY.current()));
            assert_eq!(read.known_failures[count].reason, "expected \"x\", got y");
            assert_eq!(read.wire_command.unwrap().words()[0], "my node");
        }

        implementation.name = "other".to_owned();
        let line = write_known_failures(&path, &implementation, &[]).unwrap_err();
        assert!(line.contains("describes `n`"), "{line}");
    }

    #[test]
    fn a_file_keeps_its_text_in_every_encoding_and_form() {
        use Encoding::{Utf8, Utf8WithBom, Utf16BigEndian, Utf16LittleEndian};

        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("n.toml");
        let implementation = Implementation::named("n", String::new());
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
            for (encoding, newline) in [
                (Utf8, "\n"),
                (Utf8WithBom, "\r\n"),
                (Utf16LittleEndian, "\r\n"),
                (Utf16BigEndian, "\n"),
            ] {
                let before = format!("{head}{rest}").replace('\n', newline);
                std::fs::write(&path, encoding.encode(&before)).unwrap();
                assert_eq!(
                    write_known_failures(&path, &implementation, &outcomes),
                    Ok(2),
                    "{rest}"
                );

                let (after, found) = files::read_with_encoding(&path).unwrap();
                assert_eq!(found, encoding);
                assert_eq!(after.matches('\n').count(), after.matches(newline).count(), "{after}");

                // The old text is a subsequence of the new text.
                let mut remaining = after.chars();
                assert!(before.chars().all(|kept| remaining.any(|found| found == kept)), "{after}");

                let read = implementation::read(&path).unwrap().known_failures;
                assert_eq!(read.len(), entries + 2, "{after}");
                assert_eq!(read[entries].requirement.as_deref(), Some("MGP1-FRM-010"));
            }
        }
    }

    #[test]
    fn recording_updates_old_entries_and_lists_the_newer_failures_that_they_excused() {
        const OWN: &str = "MGP1-STO-006/tie-name-order";
        const NEWER: &str = "MGP1-STO-006/generated-messages";
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("n.toml");
        let now = format!("revision = {}", HISTORY.current());
        let table = |rest: &str| format!("[[known_failures]]\r\ncase = '{OWN}'{rest}\r\n");
        let inline = |rest: &str| format!("known_failures = [{{ case = '{OWN}', {rest} }}");

        // Each row has an entry before and after recording, and the text that ends the file.
        for (before, after, end) in [
            (
                table(" # ours\r\nreason = 'y'"),
                table(&format!(" # ours\r\n{now}\r\nreason = 'y'")),
                "",
            ),
            (
                table("\r\nreason = 'y'\r\nrevision = 1"),
                table(&format!("\r\nreason = 'y'\r\n{now}")),
                "",
            ),
            (inline("reason = 'y'"), inline(&format!("{now}, reason = 'y'")), "]"),
        ] {
            std::fs::write(&path, format!("name = 'n'\r\nadapter = 'a'\r\n{before}{end}")).unwrap();
            let implementation = implementation::read(&path).unwrap();
            assert_eq!(write_known_failures(&path, &implementation, &[]), Ok(0));
            assert!(std::fs::read_to_string(&path).unwrap().contains(&before));

            let mut outcomes =
                [OWN, NEWER].map(|id| outcome(id, Verdict::fail("MGP1-STO-006", "x", "y")));
            settle_known_failures(&implementation.known_failures, "n", &mut outcomes, false);
            assert_eq!(outcomes[1].status(), OutcomeStatus::Known);
            assert_eq!(write_known_failures(&path, &implementation, &outcomes), Ok(1));

            let text = std::fs::read_to_string(&path).unwrap();
            assert!(text.contains(&after), "{text}");
            let written = implementation::read(&path).unwrap().known_failures;
            assert!(settle_known_failures(&written, "n", &mut outcomes, false).is_empty());
            assert!(outcomes.iter().all(|outcome| outcome.status() == OutcomeStatus::Known));
        }
    }

    #[test]
    fn the_template_and_the_manual_show_the_current_revision() {
        let manual = include_str!("../../../../../docs/implementation-file.md");
        for text in [&file::template("n"), manual] {
            let entries = text.matches("[[known_failures]]").count();
            let line = format!("revision = {}\n", HISTORY.current());
            assert_eq!(text.matches(&line).count(), entries, "expected {line} in {text}");
        }
    }

    #[test]
    fn a_name_that_the_file_cannot_hold_is_refused_before_the_run() {
        let folder = tempfile::tempdir().unwrap();
        let mut implementation = Implementation::named("my node", String::new());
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
