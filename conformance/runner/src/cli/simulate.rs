//! `simulate`: clusters in virtual time.

use std::path::PathBuf;
use std::time::Instant;

use clap::{Args, Subcommand};
use serde_json::{Map, Value};
use simulation::time::Micros;

use super::implementations::named;
use super::own_nodes::{self, OwnNodes};
use super::{give_up, print, times};
use crate::cluster::{Datagrams, Scenario, ScenarioEvent, Write};
use crate::exit_status::Conclusion;
use crate::implementation::command::CommandLine;
use crate::notation;
use crate::report::printable;
use crate::trace::Trace;
use crate::verdict::{CaseError, Violation};

#[derive(Debug, Subcommand)]
pub(super) enum Simulate {
    /// Run a cluster with a few writes
    Cluster(ClusterOptions),
    /// Run a scenario file (`spec scenarios` describes it)
    Replay {
        /// A TOML or JSON file
        file: PathBuf,
        /// Run the nodes through the adapter that this command starts; if the file's `mix` names
        /// `adapter`, only those nodes
        #[arg(long, value_name = "COMMAND", value_parser = CommandLine::parse_without_placeholders)]
        adapter: Option<CommandLine>,
        /// Like --adapter, but with the adapter of an implementation file
        #[arg(long = "impl", value_name = "FILE", conflicts_with = "adapter")]
        implementation: Option<String>,
        /// Print each step before the result
        #[arg(long)]
        steps: bool,
    },
}

#[derive(Debug, Args)]
pub(super) struct ClusterOptions {
    /// Simulate this many nodes
    #[arg(long, default_value_t = 20)]
    nodes: usize,
    /// Assign these implementations in turn: rust, or in a checkout also java and python (slower)
    #[arg(long, value_delimiter = ',', default_value = "rust")]
    mix: Vec<String>,
    /// Drop this fraction of the datagrams, from 0 to below 1
    #[arg(long, default_value_t = 0.0)]
    loss: f64,
    /// Use this random seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Run for this much virtual time, such as 30s or 2m
    #[arg(long, default_value = "30s", value_parser = times::time)]
    duration: Micros,
    /// Make this many writes in the second half of the run
    #[arg(long, default_value_t = 5)]
    writes: usize,
    /// Set a parameter of chapter 11 for all nodes, such as fanout=4 (repeatable)
    #[arg(long = "parameter", value_name = "NAME=NUMBER", value_parser = parameter)]
    parameters: Vec<(String, u64)>,
}

fn parameter(text: &str) -> Result<(String, u64), String> {
    let pair = text.split_once('=').and_then(|(name, value)| Some((name, value.parse().ok()?)));
    let (name, value) =
        pair.ok_or("expected the name of a parameter and a number, such as fanout=4")?;
    Ok((name.to_owned(), value))
}

impl ClusterOptions {
    fn scenario(&self) -> Scenario {
        let half = Micros(self.duration.0 / 2);
        let write = |number: usize| ScenarioEvent {
            at: half + Micros(half.0 / self.writes as u64 * number as u64),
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

pub(super) fn main(simulate: &Simulate) -> Result<Conclusion, String> {
    let (mut scenario, own, has_steps) = match simulate {
        Simulate::Cluster(options) => {
            Scenario::check_size(options.nodes, options.writes)?;
            (options.scenario(), None, false)
        }
        Simulate::Replay { file, adapter, implementation, steps } => {
            let scenario = Scenario::read(file)?;
            let own = match implementation {
                Some(wanted) => Some(OwnNodes::of(named(wanted)?)?),
                None => adapter.as_ref().map(OwnNodes::of_command),
            };
            (scenario, own, *steps)
        }
    };
    scenario.check()?;

    if own.is_some() && !scenario.mix.iter().any(|name| name == own_nodes::NAME) {
        note(&format!(
            "running all nodes through your adapter instead of {}",
            scenario.mix.join(", ")
        ));
        scenario.mix = vec![own_nodes::NAME.to_owned()];
    }

    own_nodes::check_mix(&scenario.mix, own.as_ref())?;
    let prepared = own.as_ref().map_or(Ok(()), OwnNodes::prepare);
    let mut adapter = match prepared.and_then(|()| own_nodes::start(&scenario.mix, own.as_ref())) {
        Ok(adapter) => adapter,
        Err(why) => return Ok(give_up(&why)),
    };
    let began = Instant::now();
    let mut steps = Trace::default();
    let result =
        scenario.run_with(&mut adapter, Datagrams::Checked, has_steps.then_some(&mut steps));
    if !steps.is_empty() {
        print(&printable(&format!("{}\n", notation::lines(&steps).join("\n"))));
    }

    match result {
        Ok(result) => {
            print(&printable(&result.to_string()));
            if !has_steps && let Some(violation) = result.violation() {
                let steps = printable(&notation::lines(&violation.trace).join("\n"));
                print(&format!("\nSteps before the first violation:\n{steps}\n"));
            }
            note(&format!("took {:.1} s", began.elapsed().as_secs_f64()));
            if !result.holds() {
                return Ok(Conclusion::FAILED);
            }
            Ok(match own_nodes::without_node(&scenario.mix, scenario.nodes) {
                Some(name) => give_up(&format!("the cluster had no node of {name}; add nodes")),
                None => Conclusion::PASSED,
            })
        }
        Err(CaseError::Violated(violation)) => {
            print(&describe(&violation));
            Ok(Conclusion::FAILED)
        }
        Err(CaseError::Invalid(error)) => Err(error),
        Err(error) => Ok(give_up(&error.to_string())),
    }
}

/// Describes a violation in three lines.
pub(super) fn describe(Violation { requirement, expected, actual, .. }: &Violation) -> String {
    printable(&format!("{requirement} violated\n  expected {expected}\n  actual   {actual}\n"))
}

/// Prints a line to standard error. The line can quote an adapter.
fn note(text: &str) {
    eprintln!("{}", printable(text));
}
