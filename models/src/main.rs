//! Epidemic models. Those of a published text also run as printed there, beside its claims: `L57` is
//! a line of it, and `spec/errata.md` names it. The same seed gives the same figures on every machine.

#![forbid(unsafe_code)]

mod friends;
mod growth;
mod messenger;
mod mongering;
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

/// Epidemic models: how fast a rumour, a write or a message reaches everybody
#[derive(Parser)]
#[command(version)]
struct Arguments {
    #[command(subcommand)]
    model: Model,
    #[command(flatten)]
    runs: Runs,
    /// Compare with the text that the model comes from: its claims, and its program as printed
    #[arg(long, global = true)]
    published: bool,
    /// Print the figures and curves as JSON
    #[arg(long, global = true)]
    json: bool,
    /// Write the curves to this file as SVG
    #[arg(long, global = true, value_name = "FILE")]
    svg: Option<PathBuf>,
}

#[derive(Subcommand)]
enum Model {
    /// A rumour in a train: the equations, and the same rates person by person
    Sir(sir::Sir),
    /// People who know a rumour tell others
    Push(spreading::Spreading),
    /// People who do not know it ask others
    Pull(spreading::Spreading),
    /// Both at once
    PushPull(spreading::Spreading),
    /// Rounds until all know, among a hundred participants, a thousand and so on
    Growth(growth::Growth),
    /// Rumour mongering: among friends, or with -k by the rules of Demers and others (1987)
    Rumor(friends::Rumor),
    /// A building society that compares its books
    AntiEntropy,
    /// The messenger network on a festival evening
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
    let text = match given.json {
        true => serde_json::to_string_pretty(&report)? + "\n",
        false => report.text(),
    };
    io::stdout().write_all(text.as_bytes())
}
