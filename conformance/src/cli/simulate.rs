//! `simulate`: clusters in virtual time.

use std::path::PathBuf;
use std::time::Instant;

use clap::{Args, Subcommand};
use serde_json::{Map, Value};
use simulation::time::Micros;

use super::{BROKEN, print};
use crate::cluster::{Scenario, ScenarioEvent, Write, adapters};
use crate::implementation::command::CommandLine;
use crate::verdict::{CaseError, Violation};

#[derive(Debug, Subcommand)]
pub(super) enum Simulate {
    /// Run a cluster with a few writes
    Cluster(Cluster),
    /// Run a scenario file (`spec scenarios` describes it)
    Replay {
        /// A TOML or JSON file
        file: PathBuf,
        /// The command of the adapter whose nodes have the name `adapter` in the file
        #[arg(long, value_name = "COMMAND", value_parser = CommandLine::parse)]
        adapter: Option<CommandLine>,
        /// Print each step before the result
        #[arg(long)]
        steps: bool,
    },
}

#[derive(Debug, Args)]
pub(super) struct Cluster {
    /// Number of nodes
    #[arg(long, default_value_t = 20)]
    nodes: usize,
    /// Implementations of the nodes, in turn: rust; in a checkout also java and python (slower)
    #[arg(long, value_delimiter = ',', default_value = "rust")]
    mix: Vec<String>,
    /// Share of lost datagrams, from 0 to below 1
    #[arg(long, default_value_t = 0.0)]
    loss: f64,
    /// Seed of the random numbers
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Virtual time, such as 30s or 2m
    #[arg(long, default_value = "30s", value_parser = |text: &str| Micros::try_from(text.to_owned()))]
    duration: Micros,
    /// Number of writes, in the second half of the time
    #[arg(long, default_value_t = 5)]
    writes: usize,
    /// A parameter of chapter 11 for all nodes, such as fanout=4 (repeatable)
    #[arg(long = "parameter", value_name = "NAME=NUMBER", value_parser = parameter)]
    parameters: Vec<(String, u64)>,
}

fn parameter(text: &str) -> Result<(String, u64), String> {
    let pair = text.split_once('=').and_then(|(name, value)| Some((name, value.parse().ok()?)));
    let (name, value) = pair.ok_or("a name of chapter 11 and a number, such as fanout=4")?;
    Ok((name.to_owned(), value))
}

impl Cluster {
    fn scenario(&self) -> Scenario {
        let Micros(half) = self.duration;
        let write = |number: usize| ScenarioEvent {
            at: Micros(half / 2 + half / 2 * number as u64 / self.writes as u64),
            write: Some(Write {
                node: number * self.nodes / self.writes,
                key: format!("key-{number}"),
                value: Some(number.into()),
                ..Write::default()
            }),
            ..ScenarioEvent::default()
        };
        let parameters = self.parameters.iter();
        Scenario {
            nodes: self.nodes,
            mix: self.mix.clone(),
            seed: self.seed,
            duration: self.duration,
            loss: self.loss,
            parameters: parameters
                .map(|(name, value)| (name.clone(), Value::from(*value)))
                .collect::<Map<_, _>>(),
            events: (0..self.writes).map(write).collect(),
            ..Scenario::default()
        }
    }
}

/// The exit status is 1 if the nodes broke a requirement or disagree, and 3 if an adapter failed.
pub(super) fn main(simulate: &Simulate) -> Result<u8, String> {
    let (scenario, command, has_steps) = match simulate {
        Simulate::Cluster(cluster) => (cluster.scenario(), None, false),
        Simulate::Replay { file, adapter, steps } => {
            (Scenario::read(file)?, adapter.as_ref(), *steps)
        }
    };
    scenario.check()?;
    let mut adapter = adapters(&scenario.mix, command)?;
    let began = Instant::now();
    match scenario.run(&mut adapter) {
        Ok(findings) => {
            if has_steps {
                print(&format!("{}\n", findings.steps().join("\n")));
            }
            print(&findings.to_string());
            eprintln!("took {:.1} s", began.elapsed().as_secs_f64());
            Ok(u8::from(!findings.holds()))
        }
        Err(CaseError::Violated(Violation { requirement, expected, actual, .. })) => {
            print(&format!("{requirement} broken\n  expected {expected}\n  actual   {actual}\n"));
            Ok(1)
        }
        Err(CaseError::Adapter(error)) => {
            eprintln!("mumbai-conformance: {error}");
            Ok(BROKEN)
        }
        Err(CaseError::Invalid(why)) => Err(why),
        Err(other) => Err(format!("{other:?}")),
    }
}
