//! `interop`: runs real nodes of different implementations in one cluster.

use std::path::{Path, PathBuf};
use std::time::{Instant, SystemTime};

use clap::builder::{PossibleValue, PossibleValuesParser};
use clap::{Args, FromArgMatches, value_parser};

use super::implementations::ImplementationOptions;
use super::{BROKEN, print};
use crate::cases::seed;
use crate::files;
use crate::implementation::build::checkout;
use crate::implementation::reference::Reference;
use crate::implementation::{Implementation, Limits, built_in};
use crate::interop::report::{self, html, junit, markdown, text};
use crate::interop::{
    Matrix, Participant, Runner, SCENARIOS, Scenario, Status, Unavailable, clusters,
};
use crate::report::about::About;

pub(super) const EXIT_STATUS: &str = "\
Example:
  mumbai-conformance interop -- ./my-node --id {id} --port {port} --seed {seed} --advertise {advertise}

`mumbai-conformance run --help` lists all placeholders.

Exit status:
  0  every scenario that the nodes support passed
  1  a scenario failed
  2  invalid options or implementation file
  3  a node did not build or start, or no scenario could run";

const NO_NODE: &str = "no node to test; give the command that starts your node:
  mumbai-conformance interop -- ./my-node --id {id} --port {port} --seed {seed} --advertise {advertise}";

/// Clusters mostly wait, so several of them share a processor.
const JOBS_PER_PROCESSOR: usize = 3;

#[derive(Debug, Args)]
pub(super) struct Interop {
    #[command(flatten)]
    implementations: NodeOptions,
    /// Run only this scenario (repeatable)
    #[arg(long = "scenario", value_name = "NAME", value_parser = scenario_names())]
    scenarios: Vec<String>,
    /// Run only one cluster, with one node for each name in this list
    #[arg(long, value_name = "NAME,NAME", value_delimiter = ',')]
    nodes: Vec<String>,
    /// Seed the random loss and delay of datagrams
    #[arg(long, default_value_t = seed::DEFAULT)]
    seed: u64,
    /// Run at most N clusters at a time [default: 3 per processor]
    #[arg(long, value_name = "N", value_parser = value_parser!(u16).range(1..=256))]
    jobs: Option<u16>,
    #[command(flatten)]
    reports: ReportOptions,
}

/// The subset of the options of `run` that applies to node processes.
#[derive(Debug, Args)]
struct NodeOptions {
    /// Include this implementation: rust, java, python, or an implementation file (repeatable).
    /// All available reference nodes are included unless you name one of them
    #[arg(long = "impl", value_name = "NAME|FILE")]
    implementations: Vec<String>,
    /// Include the node that this command starts (repeatable)
    #[arg(long, value_name = "COMMAND")]
    wire: Vec<String>,
    /// Name the commands in reports, in order (repeatable) [default: the name of the binary]
    #[arg(long, value_name = "NAME")]
    name: Vec<String>,
    /// Claim these profiles for the nodes that are given as commands [default: core,membership]
    #[arg(long = "profile", value_name = "PROFILE,…")]
    profiles: Vec<String>,
    /// Wait this long for a node to answer after it starts
    #[arg(long, value_name = "SECONDS", default_value_t = Limits::default().start.as_secs(),
        value_parser = value_parser!(u64).range(1..=3600))]
    start_timeout: u64,
    /// The command that starts a node, without quotes; an alternative to --wire
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<String>,
}

#[derive(Debug, Args)]
#[command(next_help_heading = "Reports")]
struct ReportOptions {
    /// Write all results as JSON
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Write JUnit XML
    #[arg(long, value_name = "FILE")]
    junit: Option<PathBuf>,
    /// Write an HTML page with the matrix and the failures
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Write the matrix and the failures as Markdown
    #[arg(long, value_name = "FILE")]
    markdown: Option<PathBuf>,
    /// Save the capture and logs of each failure here [default: a new temporary directory]
    #[arg(long, value_name = "DIR")]
    bundle: Option<PathBuf>,
}

/// An implementation to include.
struct Selected {
    implementation: Implementation,
    /// False for a reference node that was added to the user's nodes, and may be left out.
    is_required: bool,
}

fn scenario_names() -> PossibleValuesParser {
    let value = |scenario: &Scenario| PossibleValue::new(scenario.name).help(scenario.passes_when);
    PossibleValuesParser::new(SCENARIOS.iter().map(value))
}

pub(super) fn main(options: &Interop) -> Result<u8, String> {
    let selected = options.restrict(options.implementations.select()?)?;
    options.reports.check()?;
    let arguments = std::env::args().skip(1).collect();
    let about = About::this_process(options.seed, SystemTime::now(), arguments);

    let mut matrix = options.run(selected);
    let saved = options.reports.save_evidence(&mut matrix);
    print(&text::report(&matrix));
    let written = options.reports.write(&matrix, &about);
    match saved.and(written) {
        Ok(()) => Ok(matrix.exit_status()),
        Err(error) => {
            eprintln!("mumbai-conformance: {error}");
            Ok(BROKEN)
        }
    }
}

impl Interop {
    /// Keeps only the implementations that `--nodes` names, if it was given.
    fn restrict(&self, mut selected: Vec<Selected>) -> Result<Vec<Selected>, String> {
        const MAX_NODES: usize = 16;
        if self.nodes.is_empty() {
            return Ok(selected);
        }
        if !(2..=MAX_NODES).contains(&self.nodes.len()) {
            return Err(format!("--nodes needs 2 to {MAX_NODES} names, for example rust,java"));
        }
        let names: Vec<&str> = selected.iter().map(|it| it.implementation.name.as_str()).collect();
        if let Some(unknown) = self.nodes.iter().find(|name| !names.contains(&name.as_str())) {
            return Err(format!("--nodes: unknown name `{unknown}`; use {}", names.join(", ")));
        }
        selected.retain(|it| self.nodes.contains(&it.implementation.name));
        selected.iter_mut().for_each(|it| it.is_required = true);
        Ok(selected)
    }

    fn run(&self, selected: Vec<Selected>) -> Matrix {
        let mut matrix = Matrix::default();
        let mut participants = Vec::new();
        for Selected { implementation, is_required } in selected {
            let name = implementation.name.clone();
            match Participant::prepare(implementation) {
                Ok(participant) => participants.push((participant, is_required)),
                Err(reason) => {
                    matrix.unavailable.push(Unavailable {
                        implementation: name,
                        reason,
                        is_required,
                    });
                }
            }
        }
        // If the clusters that the user asked for cannot form, other results would only distract.
        let is_alone = participants.len() == 1 && !matrix.unavailable.is_empty();
        if is_alone || !participants.iter().any(|(_, is_required)| *is_required) {
            return matrix;
        }
        let participants: Vec<&Participant> = participants.iter().map(|(it, _)| it).collect();
        let clusters = if self.nodes.is_empty() {
            clusters(&participants)
        } else {
            let named = |name: &String| participants.iter().copied().find(|it| it.name() == name);
            self.nodes.iter().map(named).collect::<Option<Vec<_>>>().into_iter().collect()
        };
        let is_wanted = |scenario: &&Scenario| {
            self.scenarios.is_empty() || self.scenarios.iter().any(|name| name == scenario.name)
        };
        let scenarios: Vec<&Scenario> = SCENARIOS.iter().filter(is_wanted).collect();
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        let jobs = self.jobs.map_or(JOBS_PER_PROCESSOR * processors, usize::from);

        let runner = Runner::new(self.seed);
        print_speed(runner, &participants);
        let began = Instant::now();
        matrix.cells = runner.run_all(&clusters, &scenarios, jobs, |cell| {
            if cell.status != Status::Skipped {
                eprintln!("{}", text::progress(cell));
            }
        });
        matrix.seconds = began.elapsed().as_secs_f64();
        matrix
    }
}

/// Explains why a run will be slow, if it will.
fn print_speed(runner: Runner, participants: &[&Participant]) {
    if runner.slowdown > 1 {
        eprintln!("this machine is busy, so nodes run at 1/{} of the usual speed", runner.slowdown);
    }
    for participant in participants {
        let mut timing = vec![
            "gossip_interval_ms",
            "suspect_timeout_ms",
            "failure_timeout_ms",
            "verify_timeout_ms",
            "reconnect_interval_ms",
        ];
        timing.extend(participant.claims("anti-entropy").then_some("sync_interval_ms"));
        timing.retain(|name| !participant.has_placeholder(name));
        if !timing.is_empty() {
            let (name, missing) = (participant.name(), timing.join("}, {"));
            eprintln!("{name} uses default timeouts; for a faster run, pass it {{{missing}}}");
        }
    }
}

impl NodeOptions {
    /// Returns the reference nodes followed by the user's nodes, or exactly the named
    /// implementations if a reference node is among them.
    fn select(&self) -> Result<Vec<Selected>, String> {
        let references = || built_in().into_iter().filter(|it| it.reference.is_some());
        let required = |implementation| Selected { implementation, is_required: true };
        let options = self.as_run_options()?;
        if options.is_empty() {
            return Err(NO_NODE.to_owned());
        }
        let (mut named, _) = options.select()?;
        if self.implementations.is_empty() && self.wire.is_empty() && self.command.is_empty() {
            named.retain(|implementation| implementation.reference.is_some());
        }
        for implementation in &mut named {
            let name = &implementation.name;
            if implementation.wire_command.is_none() {
                return Err(format!("{name} has no `wire` command, so it cannot run as a process"));
            }
            // A command such as `java -jar node.jar` gets the same name as a reference node.
            if implementation.reference.is_none()
                && Reference::ALL.iter().any(|it| it.name() == name)
            {
                implementation.name = format!("my-{name}");
            }
        }
        let mut selected = Vec::new();
        if named.iter().all(|implementation| implementation.reference.is_none()) {
            let optional = |implementation| Selected { implementation, is_required: false };
            // An installed suite contains only the Rust node.
            let exists = |node: &Implementation| {
                node.reference == Some(Reference::Rust) || checkout().is_ok()
            };
            selected.extend(references().filter(exists).map(optional));
        }
        selected.extend(named.into_iter().map(required));
        Ok(selected)
    }

    /// Converts to the options of `run`, so that both commands select and validate nodes alike.
    fn as_run_options(&self) -> Result<ImplementationOptions, String> {
        let mut words = vec![format!("--start-timeout={}", self.start_timeout)];
        for (option, values) in [
            ("impl", &self.implementations),
            ("wire", &self.wire),
            ("name", &self.name),
            ("profile", &self.profiles),
        ] {
            words.extend(values.iter().map(|value| format!("--{option}={value}")));
        }
        words.push("--".to_owned());
        words.extend(self.command.iter().cloned());
        ImplementationOptions::augment_args(clap::Command::new("interop").no_binary_name(true))
            .try_get_matches_from(words)
            .and_then(|matches| ImplementationOptions::from_arg_matches(&matches))
            .map_err(|error| error.to_string())
    }
}

impl ReportOptions {
    /// Checks that the reports can be written, before any time is spent on scenarios.
    fn check(&self) -> Result<(), String> {
        for file in [&self.json, &self.junit, &self.html, &self.markdown].into_iter().flatten() {
            files::check_writable(file).map_err(|error| cannot_write(file, &error))?;
        }
        self.bundle.iter().try_for_each(|directory| {
            std::fs::create_dir_all(directory).map_err(|error| cannot_write(directory, &error))
        })
    }

    fn save_evidence(&self, matrix: &mut Matrix) -> Result<(), String> {
        if matrix.cells.iter().all(|cell| cell.evidence.pcap.is_empty()) {
            return Ok(());
        }
        let directory = match &self.bundle {
            Some(directory) => directory.clone(),
            None => tempfile::TempDir::with_prefix("mumbai-interop-")
                .map_err(|error| cannot_write(&std::env::temp_dir(), &error))?
                .keep(),
        };
        report::save_evidence(matrix, &directory).map_err(|error| cannot_write(&directory, &error))
    }

    fn write(&self, matrix: &Matrix, about: &About) -> Result<(), String> {
        for (file, text) in [
            (&self.json, format!("{}\n", report::json(matrix, about))),
            (&self.junit, junit::report(matrix)?),
            (&self.html, html::report(matrix, about)),
            (&self.markdown, markdown::report(matrix)),
        ] {
            if let Some(file) = file {
                files::write(file, text.as_bytes()).map_err(|error| cannot_write(file, &error))?;
                eprintln!("wrote {}", file.display());
            }
        }
        Ok(())
    }
}

fn cannot_write(path: &Path, error: &std::io::Error) -> String {
    format!("cannot write {}: {error}", path.display())
}
