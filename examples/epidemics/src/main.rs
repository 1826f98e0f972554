//! Simulations of epidemic models. The same random seed gives the same results on every machine.
//!
//! Most models come from the published text that `spec/history.md` names. With `--published`, they
//! also run as printed there, and a reference such as `L57` is a line number in that text.

#![forbid(unsafe_code)]

mod friends;
mod growth;
mod messenger;
mod mongering;
mod probability;
mod report;
mod runs;
mod sir;
mod society;
mod spreading;
mod svg;

use std::io::{self, ErrorKind, Write};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand};

use runs::Runs;
use spreading::Strategy;

/// Simulate how fast a rumor, a write or a message reaches everyone
#[derive(Parser)]
#[command(version)]
struct Arguments {
    #[command(subcommand)]
    model: Model,
    #[command(flatten)]
    runs: Runs,
    /// Compare the results with the claims and programs of the text that the models come from
    ///
    /// spec/history.md names the text. In the output, L155 means its line 155, a "listing" is one
    /// of its programs, and "as printed" marks the results of the uncorrected program.
    #[arg(long, global = true)]
    published: bool,
    /// Print the results and curves as JSON
    #[arg(long, global = true)]
    json: bool,
    /// Write the curves to this file as SVG
    #[arg(long, global = true, value_name = "FILE")]
    svg: Option<PathBuf>,
}

#[derive(Subcommand)]
enum Model {
    /// Run the SIR model, as differential equations and person by person
    Sir(sir::Sir),
    /// Run push gossip, in which informed nodes tell random peers
    Push(spreading::Spreading),
    /// Run pull gossip, in which uninformed nodes ask random peers
    Pull(spreading::Spreading),
    /// Run push and pull gossip together
    PushPull(spreading::Spreading),
    /// Show how the number of rounds grows with the number of nodes
    Growth(growth::Growth),
    /// Run rumor mongering among friends, or with -k as in Demers et al. (1987)
    Rumor(friends::Rumor),
    /// Run anti-entropy between neighbors who compare their records
    AntiEntropy,
    /// Simulate a messaging network under peak load
    Whatsapp(messenger::Festival),
}

fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        // The reader of the output may stop early, as `head` does.
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            eprintln!("models: {error}");
            ExitCode::FAILURE
        }
        _ => ExitCode::SUCCESS,
    }
}

fn run(given: &Arguments) -> io::Result<()> {
    let runs = &given.runs;
    let report = match &given.model {
        Model::Sir(model) => model.report(runs),
        Model::Push(model) => model.report(Strategy::Push, runs),
        Model::Pull(model) => model.report(Strategy::Pull, runs),
        Model::PushPull(model) => model.report(Strategy::PushPull, runs),
        Model::Growth(model) => model.report(runs),
        Model::Rumor(model) => model.report(runs),
        Model::AntiEntropy => society::report(runs),
        Model::Whatsapp(model) => model.report(runs),
    };
    let report = if given.published || given.json { report } else { report.without_text() };

    if let Some(file) = &given.svg {
        let named = |error| io::Error::other(format!("cannot write {}: {error}", file.display()));
        std::fs::write(file, svg::picture(&report)).map_err(named)?;
    }

    let text =
        if given.json { serde_json::to_string_pretty(&report)? + "\n" } else { report.text() };
    io::stdout().write_all(text.as_bytes())
}
