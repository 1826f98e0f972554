//! The options for report files.

use std::path::{Path, PathBuf};

use super::print;
use crate::cases::Case;
use crate::exit_status::Conclusion;
use crate::files;
use crate::implementation::command::CommandLine;
use crate::implementation::{Implementation, RunOptions, Source};
use crate::report::about::{About, suite_and_specification};
use crate::report::console::{Focus, Layout};
use crate::report::destination::{Destination, is_same_file};
use crate::report::{Screen, bundle, html, json, junit, summary, timings};
use crate::run::{
    Changes, Invocation, Mode, Results, Task, check_known_failures, write_known_failures,
};

#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "Reports")]
pub(super) struct Output {
    /// Write all results as JSON (`export` writes the schema). For any report, the FILE `-` means
    /// standard output
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Write JUnit XML for a CI service
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,
    /// Write one HTML page with all results and the details of each failure
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Write a Markdown summary, for example for a pull request
    #[arg(long, value_name = "FILE")]
    markdown: Option<PathBuf>,
    /// Write an SVG badge with the verdict of each claimed profile
    #[arg(long, value_name = "FILE")]
    badge: Option<PathBuf>,
    /// Write GitHub Actions commands that annotate a job with the first violated requirements
    #[arg(long, value_name = "FILE")]
    annotations: Option<PathBuf>,
    /// Write a directory for each attempt that did not pass, with its datagrams and the nodes'
    /// logs; `replay DIR` runs these cases again
    #[arg(long, value_name = "DIR")]
    bundle: Option<PathBuf>,
    /// Add this run's failures to an implementation file, or create the file, and remove the
    /// entries whose cases have passed. A later run with `--impl FILE` fails only if the failures
    /// change
    #[arg(long, value_name = "FILE")]
    write_known_failures: Option<PathBuf>,
    /// Exit with status 1 if an attempt failed, even if a retry passed, because that can be a sign of
    /// a race
    #[arg(long)]
    pub(super) fail_on_retry: bool,
    /// Print how long each phase took, and the slowest test cases
    #[arg(long)]
    timings: bool,
}

/// A report that is a single file.
#[derive(Debug, Clone, Copy)]
enum Format {
    Json,
    Junit,
    Html,
    Markdown,
    Badge,
    Annotations,
}

impl Format {
    fn render(self, results: &Results, about: &About, cases: &[Case]) -> Result<String, String> {
        Ok(match self {
            Self::Json => format!("{}\n", json::report(results, about, cases)),
            Self::Junit => junit::report(results, about)?,
            Self::Html => html::page(results, about, cases),
            Self::Markdown => summary::markdown(results),
            Self::Badge => summary::badge(results),
            Self::Annotations => summary::annotations(results),
        })
    }
}

impl Output {
    /// Returns whether the run records its failures as known failures.
    pub(super) fn writes_known_failures(&self) -> bool {
        self.write_known_failures.is_some()
    }

    /// Prints the report for people, writes the requested files, and returns the conclusion.
    pub(super) fn report(
        &self,
        mut results: Results,
        focus: Focus,
        about: &About,
        cases: &[Case],
        implementations: &[Implementation],
    ) -> Conclusion {
        results.input_warnings = crate::warnings::all();
        let bundles = self.bundle.clone().or_else(|| temporary_bundle_directory(&results));
        if let Some(directory) = &bundles {
            bundle::assign_captures(directory, &mut results);
        }

        self.print_report(&results, focus);
        let is_written = self.write(&results, about, cases, implementations, bundles.as_deref());
        results.conclusion().and(Conclusion { is_incomplete: !is_written, ..Conclusion::PASSED })
    }

    /// Writes the requested files of an interrupted `run`.
    pub(super) fn save_interrupted(&self, mut results: Results, about: &About, cases: &[Case]) {
        results.input_warnings = crate::warnings::all();
        self.write(&results, about, cases, &[], self.bundle.as_deref());
    }

    /// Replaces the reports of an earlier run with reports of `empty`, so that no earlier result
    /// passes for the result of this run, even if the suite is killed.
    pub(super) fn replace_earlier_reports(&self, empty: &Results, about: &About) {
        for (_, format, file) in self.reports() {
            if file.is_file() && Destination::of(file) == Destination::File(file) {
                // The final report will fail in the same way, and say why.
                let _ = format.render(empty, about, &[]).and_then(|text| put(file, &text));
            }
        }
    }

    fn print_report(&self, results: &Results, focus: Focus) {
        // A report on standard output must not be mixed with text for people.
        let uses_stdout =
            self.reports().any(|(_, _, file)| Destination::of(file) == Destination::Stdout);
        let screen = if uses_stdout { Screen::stderr() } else { Screen::stdout() };
        let saves_evidence = self.html.is_some() || self.bundle.is_some();
        let follows_progress = uses_stdout || Screen::is_shared();
        let layout = Layout { screen, focus, saves_evidence, follows_progress };

        let mut text = layout.render(results);
        if self.timings {
            text += &timings::render(results);
        }

        // Standard output starts with the first failure and ends with the totals, for scripts.
        eprintln!("tested with {}", suite_and_specification());
        if uses_stdout {
            eprintln!("{}", text.trim_end());
        } else {
            print(&text);
        }
    }

    /// Returns the option, format and destination of each requested report.
    fn reports(&self) -> impl Iterator<Item = (&'static str, Format, &Path)> {
        [
            ("--json", Format::Json, &self.json),
            ("--junit", Format::Junit, &self.junit),
            ("--html", Format::Html, &self.html),
            ("--markdown", Format::Markdown, &self.markdown),
            ("--badge", Format::Badge, &self.badge),
            ("--annotations", Format::Annotations, &self.annotations),
        ]
        .into_iter()
        .filter_map(|(option, format, file)| Some((option, format, file.as_deref()?)))
    }

    /// Creates missing directories, and checks before the run that the files can be written.
    pub(super) fn check(&self, implementations: &[Implementation]) -> Result<(), String> {
        for (option, path) in self.other_outputs() {
            if Destination::of(path) != Destination::File(path) {
                return Err(format!("{option} cannot write to a stream; name another path"));
            }
        }
        if self.reports().filter(|(_, _, file)| *file == Path::new("-")).count() > 1 {
            return Err("two reports both name `-`; give each its own file".to_owned());
        }

        for (option, _, file) in self.reports() {
            Destination::of(file)
                .check()
                .map_err(|error| format!("{option}: cannot write {}: {error}", file.display()))?;
        }
        if let Some(file) = &self.write_known_failures {
            let [implementation] = implementations else {
                return Err("--write-known-failures needs a run of one implementation".to_owned());
            };
            check_known_failures(file, implementation)
                .map_err(|why| format!("--write-known-failures: {why}"))?;
        }
        if let Some(directory) = &self.bundle {
            files::check_writable(&directory.join("bundle.json")).map_err(|error| {
                format!("--bundle: cannot write to {}: {error}", directory.display())
            })?;
        }

        // Paths can be compared only now that their directories exist.
        self.check_conflicts(implementations)
    }

    /// Returns the option and the path of each requested output that is not a report.
    fn other_outputs(&self) -> impl Iterator<Item = (&'static str, &Path)> {
        [("--bundle", &self.bundle), ("--write-known-failures", &self.write_known_failures)]
            .into_iter()
            .filter_map(|(option, path)| Some((option, path.as_deref()?)))
    }

    /// Checks that no report would replace an input or another output, or be replaced by a bundle.
    fn check_conflicts(&self, implementations: &[Implementation]) -> Result<(), String> {
        let inputs = Vec::from_iter(implementations.iter().flat_map(inputs_of));
        let mut taken = Vec::from_iter(self.other_outputs());
        taken.extend(inputs.iter().map(|(user, path)| (*user, path.as_path())));

        for (option, _, file) in self.reports() {
            let Destination::File(file) = Destination::of(file) else { continue };
            let same = taken.iter().find(|(_, path)| is_same_file(path, file));
            let bundles = self.bundle.as_ref().filter(|directory| bundle::owns(directory, file));
            if let Some(other) = same.map(|(user, _)| *user).or(bundles.map(|_| "--bundle")) {
                let file = file.display();
                return Err(format!(
                    "{other} and {option} both use {file}; give each its own file"
                ));
            }
            taken.push((option, file));
        }
        Ok(())
    }

    /// Writes every requested file, even if another one fails, and prints a line about each.
    /// Returns whether all files were written.
    fn write(
        &self,
        results: &Results,
        about: &About,
        cases: &[Case],
        implementations: &[Implementation],
        bundles: Option<&Path>,
    ) -> bool {
        let mut is_written = true;
        let mut announce = |result: Result<String, String>| {
            is_written &= result.is_ok();
            eprintln!("{}", result.unwrap_or_else(|why| format!("mumbai-conformance: {why}")));
        };

        for (_, format, file) in self.reports() {
            announce(format.render(results, about, cases).and_then(|text| put(file, &text)));
        }
        if let Some(directory) = bundles {
            let written = bundle::write_all(directory, results, about);
            announce(written.map(|all| {
                format!(
                    "wrote {} in {}",
                    crate::text::counted(all.len(), "bundle"),
                    directory.display()
                )
            }));
        }
        if let Some(advice) = bundle::sequence_advice(bundles, results) {
            announce(Ok(advice));
        }
        if self.write_known_failures.is_some() && results.is_interrupted {
            announce(Ok("recorded no known failures, because the run was interrupted".to_owned()));
        } else if let (Some(file), [implementation]) = (&self.write_known_failures, implementations)
        {
            let next = Invocation {
                task: if results.mode == Mode::Interop {
                    Task::AllScenarios
                } else {
                    Task::WholeRun
                },
                sources: vec![Source::File(file.clone())],
                options: RunOptions { seed: results.seed, ..implementation.options.clone() },
            };
            let written = write_known_failures(file, implementation, &results.outcomes, cases);
            announce(written.map(|Changes { added, removed }| {
                format!(
                    "added {added} known failures and removed {removed}; next: mumbai-conformance \
                     {next}"
                )
            }));
        }
        is_written
    }
}

/// A failure of `interop` cannot be replayed exactly, so a run that fails keeps its captures even
/// without `--bundle`.
fn temporary_bundle_directory(results: &Results) -> Option<PathBuf> {
    let mut outcomes = results.outcomes.iter();
    let has_capture = outcomes.any(|outcome| {
        outcome.cluster.is_some() && (outcome.is_problem() || outcome.retry.is_some())
    });
    if !has_capture || results.exit_status() == 0 {
        return None;
    }

    match tempfile::TempDir::with_prefix("mumbai-interop-") {
        Ok(directory) => Some(directory.keep()),
        Err(error) => {
            eprintln!("cannot save the captures: {error}; use --bundle DIR");
            None
        }
    }
}

/// Returns the files that an implementation is known to read, each with what names it: its
/// implementation file, and each existing file in its commands, such as a script.
fn inputs_of(implementation: &Implementation) -> Vec<(&'static str, PathBuf)> {
    let Implementation { source, wire_command, adapter_command, build, .. } = implementation;
    let mut inputs = Vec::new();
    if let Source::File(file) = source {
        inputs.push(("--impl", file.clone()));
    }

    let commands = [
        ("the node's command", wire_command),
        ("the adapter's command", adapter_command),
        ("the build command", build),
    ];
    for (user, command) in commands {
        inputs.extend(command.iter().flat_map(files_in).map(|file| (user, file)));
    }
    inputs
}

/// Returns the existing files that a command names, as a word or inside a word, as in
/// `--config=FILE` or the script of `sh -c`.
fn files_in(command: &CommandLine) -> impl Iterator<Item = PathBuf> {
    let directory = command.directory().unwrap_or(Path::new("."));
    let words = command.words().iter().map(String::as_str);
    let values = words.clone().filter_map(|word| Some(word.split_once('=')?.1));
    let is_separator = |letter: char| letter.is_whitespace() || "=;&|<>()'\"".contains(letter);
    let parts = words.clone().flat_map(move |word| word.split(is_separator));
    words.chain(values).chain(parts).map(|name| directory.join(name)).filter(|file| file.is_file())
}

/// Writes a report, and returns a line that says so.
fn put(file: &Path, text: &str) -> Result<String, String> {
    let destination = Destination::of(file);
    let name = match destination {
        Destination::Stdout => "the report to standard output".to_owned(),
        _ => file.display().to_string(),
    };
    match destination.write(text.as_bytes()) {
        Ok(()) => Ok(format!("wrote {name}")),
        Err(error) => Err(format!("cannot write {name}: {error}")),
    }
}
