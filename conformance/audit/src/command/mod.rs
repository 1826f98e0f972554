//! The command: which deliberately broken nodes the suite finds, and what its report names first.
//! This file holds the options. The listed faults, the detection table, mechanical mutants and
//! permitted variants have their own modules.

mod faults;
mod findings;
mod mutants;
mod table;
mod variants;

use std::path::PathBuf;
use std::thread::available_parallelism;
use std::time::Instant;

use clap::builder::RangedU64ValueParser;
use clap::{ArgGroup, Parser};
use conformance_runner::cases::{Case, glob::matches, seed::Seed};
use conformance_runner::cli::print;
use conformance_runner::exit_status::Conclusion;
use conformance_runner::implementation::DEFAULT_SEED;
use conformance_runner::implementation::build::checkout;
use conformance_runner::report::destination::Destination;
use rand::seq::IndexedRandom;
use serde_json::Value;

use crate::{Base, Fault};

/// Run the suite on broken nodes that it must catch, or on correct variants that it must accept
#[derive(Debug, Parser)]
#[command(version)]
#[command(group = ArgGroup::new("instead").args(["mutants", "variants"]))]
#[command(group = ArgGroup::new("seeded").args(["mutants", "variants", "table"]))]
pub struct Audit {
    /// Try only the faults or mutants with this name or requirement; * matches anything (repeatable)
    #[arg(long = "fault", value_name = "PATTERN")]
    faults: Vec<String>,
    /// Try only this many faults, chosen at random
    #[arg(long, value_name = "N", value_parser = count())]
    sample: Option<usize>,
    /// Break only this node over UDP [default: both]
    #[arg(long, value_enum, conflicts_with = "adapter")]
    node: Option<Base>,
    /// Also test the Python node through its adapter, and try faults that survive on the model and
    /// in clusters
    #[arg(long)]
    adapter: bool,
    /// Run only the cases of the requirement that a fault breaks
    #[arg(long)]
    own_cases: bool,
    /// Leave these optional placeholders out of the node's command; * matches anything (repeatable)
    #[arg(long, value_name = "PLACEHOLDER", conflicts_with = "adapter")]
    without: Vec<String>,
    /// Check the faults against the table of the cases and model checks that catch them
    #[arg(long, conflicts_with_all = ["node", "adapter", "own_cases", "without"])]
    table: bool,
    /// Write the results of --table to that table, and update the manual's totals
    #[arg(long, requires = "table")]
    update: bool,
    /// Instead of the listed faults, try this many mechanical mutants of the Python node
    #[arg(long, value_name = "N", value_parser = count())]
    #[arg(conflicts_with_all = ["sample", "node", "adapter", "own_cases", "without"])]
    mutants: Option<usize>,
    /// Instead of the faults, try the permitted variants: correct nodes that must raise no alarm
    #[arg(long)]
    #[arg(conflicts_with_all = ["faults", "sample", "node", "adapter", "own_cases", "without"])]
    variants: bool,
    #[command(flatten)]
    variant_options: variants::Options,
    /// Set the random seed that selects the mutants or the --sample of --table, or groups the
    /// variants and generates their input
    #[arg(long, requires = "seeded", default_value_t = DEFAULT_SEED)]
    seed: u64,
    /// Run only the test cases with this id on mutants or variants; * matches anything (repeatable)
    #[arg(long = "case", value_name = "PATTERN", requires = "instead")]
    cases: Vec<String>,
    /// Write the results to this file as JSON
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
}

/// The number of trials that run at once for each CPU. The nodes mostly wait.
const WORKERS: usize = 2;

/// What an audit prints and writes.
pub struct Report {
    /// What goes to standard output.
    pub text: String,
    json: Value,
    conclusion: Conclusion,
}

/// Runs the audit, and prints its report.
pub fn main(audit: &Audit) -> Result<Conclusion, String> {
    let began = Instant::now();
    let report = audit.run()?;

    print(&report.text);
    note!("took {:.0} s", began.elapsed().as_secs_f64());
    if let Some(file) = &audit.json {
        Destination::of(file)
            .write(format!("{:#}\n", report.json).as_bytes())
            .map_err(|e| format!("--json {}: {e}", file.display()))?;
    }
    Ok(report.conclusion)
}

/// Reads a number of faults or mutants. An audit of none would pass without checking anything.
fn count() -> RangedU64ValueParser<usize> {
    RangedU64ValueParser::new().range(1..)
}

fn workers() -> usize {
    WORKERS * available_parallelism().map_or(1, usize::from)
}

impl Audit {
    /// Tries the nodes that the options select.
    pub fn run(&self) -> Result<Report, String> {
        let repository = checkout().map_err(|e| e.to_string())?;
        match self.mutants {
            Some(count) => mutants::try_sample(self, &repository, count),
            None if self.variants => variants::try_all(self, &repository),
            None if self.table => table::try_faults(self, &repository),
            None => faults::try_listed(self, &repository),
        }
    }

    fn omitted_placeholders(&self) -> Result<Vec<&'static str>, String> {
        let mut omitted = Vec::new();
        for pattern in &self.without {
            let matching: Vec<_> = crate::optional_placeholders(pattern).collect();
            if matching.is_empty() {
                return Err(format!(
                    "--without '{pattern}' matches no optional placeholder; `mumbai-conformance run --help` lists them"
                ));
            }
            omitted.extend(matching);
        }
        Ok(omitted)
    }

    fn select_cases(&self, mut cases: Vec<Case>) -> Result<Vec<Case>, String> {
        select(&mut cases, &self.cases, |case| [&case.id]).map_err(|pattern| {
            format!("--case '{pattern}' matches no case; see `mumbai-conformance list`")
        })?;
        Ok(cases)
    }

    fn select_faults(&self, mut wanted: Vec<Fault>) -> Result<Vec<Fault>, String> {
        wanted.retain(|fault| self.node.is_none_or(|node| fault.is_for(node)));
        let selection = select(&mut wanted, &self.faults, |fault| [&fault.name, &fault.breaks]);
        selection.map_err(|pattern| {
            let node = if self.node.is_some() { " for this --node" } else { "" };
            format!("--fault '{pattern}' matches no fault in {}{node}", crate::DIRECTORY)
        })?;

        Ok(match self.sample {
            Some(count) if self.table => {
                wanted.sort_by_cached_key(|fault| Seed(self.seed).number(&fault.name));
                wanted.into_iter().take(count).collect()
            }
            Some(count) => wanted.sample(&mut rand::rng(), count).cloned().collect(),
            None => wanted,
        })
    }
}

/// Keeps the items that have a name that matches a pattern, or all items if there are no patterns.
/// If a pattern matches no item, returns that pattern as the error.
fn select<'a, T, const N: usize>(
    items: &mut Vec<T>,
    patterns: &'a [String],
    names: impl Fn(&T) -> [&String; N],
) -> Result<(), &'a str> {
    let is_match = |pattern: &str, item: &T| names(item).iter().any(|name| matches(pattern, name));
    let is_unknown = |pattern: &&String| !items.iter().any(|item| is_match(pattern, item));
    if let Some(unknown) = patterns.iter().find(is_unknown) {
        return Err(unknown);
    }

    let is_selected = |item: &T| patterns.iter().any(|pattern| is_match(pattern, item));
    items.retain(|item| patterns.is_empty() || is_selected(item));
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn an_empty_sample_is_refused() {
        assert!(Audit::try_parse_from(["audit", "--sample", "1"]).is_ok());
        assert!(Audit::try_parse_from(["audit", "--sample", "0"]).is_err());
    }

    #[test]
    fn every_argument_has_help_text() {
        for argument in Audit::command().get_arguments() {
            assert!(argument.get_help().is_some(), "{}", argument.get_id());
        }
    }
}
