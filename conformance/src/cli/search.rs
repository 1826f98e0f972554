//! `search`: random schedules of faults, until one breaks a promise.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use simulation::time::Micros;

use super::print;
use crate::cluster::{adapters, repository_nodes};
use crate::implementation::command::CommandLine;
use crate::search::{Finding, Found, Search};

pub(super) const EXIT_STATUS: &str = "\
Exit status: 0 if no schedule broke a promise, 1 if one did, 2 for wrong options or an adapter that fails";

#[derive(Debug, Args)]
pub(super) struct SearchOptions {
    /// The adapter of the nodes (`spec adapter`) [default: the nodes of this repository]
    #[arg(long, value_name = "COMMAND", conflicts_with = "mix", value_parser = CommandLine::parse)]
    adapter: Option<CommandLine>,
    /// The nodes, in turn, for example rust,java,python [default: all that this program finds]
    #[arg(long, value_delimiter = ',')]
    mix: Vec<String>,
    /// Ends the search
    #[arg(long, default_value = "1m", value_parser = |text: &str| Micros::try_from(text.to_owned()))]
    time: Micros,
    /// Ends the search after so many schedules
    #[arg(long, value_name = "N", default_value_t = u64::MAX, hide_default_value = true)]
    schedules: u64,
    /// Seed of all schedules
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Schedules that run at the same time [default: one per processor]
    #[arg(long, value_name = "N")]
    jobs: Option<usize>,
    /// Folder for the scenario file of a finding
    #[arg(long, value_name = "DIR", default_value = ".")]
    output: PathBuf,
}

pub(super) fn main(options: &SearchOptions) -> Result<u8, String> {
    let mix = match (&options.adapter, &options.mix[..]) {
        (Some(_), _) => vec!["adapter".to_owned()],
        (None, []) => repository_nodes(),
        (None, mix) => mix.to_vec(),
    };
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    let search = Search {
        mix: mix.clone(),
        seed: options.seed,
        time: Duration::from_micros(options.time.0),
        schedules: options.schedules,
        jobs: options.jobs.unwrap_or(processors),
        shrinking: Duration::from_secs(60),
    };
    let found = search.run(|| Ok(Box::new(adapters(&mix, options.adapter.as_ref())?)))?;
    print(&summary(&found, &mix, options.seed));
    let Some(finding) = &found.finding else { return Ok(0) };
    print(&format!("{}\n", finding.what));
    let file = options.output.join(format!("found-{}-{}.toml", options.seed, finding.number));
    write(finding, &file).map_err(|why| format!("{}: {why}", file.display()))?;
    let adapter = options.adapter.as_ref().map(|_| "--adapter '…' ").unwrap_or_default();
    print(&format!(
        "The smallest schedule is in {0}. To see what happens:\n  mumbai-conformance simulate replay --steps {adapter}{0}\n",
        file.display()
    ));
    Ok(1)
}

fn summary(found: &Found, mix: &[String], seed: u64) -> String {
    let share = |percent: usize| {
        let place = found.agreed.len().saturating_sub(1) * percent / 100;
        found.agreed.get(place).copied().unwrap_or_default()
    };
    let result = match &found.finding {
        None => "none broke a promise".to_owned(),
        Some(finding) => format!("number {} broke a promise", finding.number),
    };
    format!(
        "{} schedules ({}), seed {seed}: {result}\nAfter the end of their schedule, 99 % of the clusters agreed within {}, all within {}\n",
        found.schedules,
        mix.join(", "),
        share(99),
        share(100),
    )
}

fn write(finding: &Finding, file: &std::path::Path) -> Result<(), String> {
    let comment = finding.what.lines().map(|line| format!("# {line}\n")).collect::<String>();
    let scenario = toml::to_string(&finding.scenario).map_err(|error| error.to_string())?;
    if let Some(folder) = file.parent() {
        std::fs::create_dir_all(folder).map_err(|error| error.to_string())?;
    }
    std::fs::write(file, comment + &scenario).map_err(|error| error.to_string())
}
