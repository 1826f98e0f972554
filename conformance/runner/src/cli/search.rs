//! `search`: runs random fault schedules until one violates an invariant.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use clap::{Args, value_parser};

use super::implementations::named;
use super::own_nodes::{self, OwnNodes};
use super::simulate::describe;
use super::{give_up, print, test_options, times};
use crate::cluster::repository_nodes;
use crate::exit_status::Conclusion;
use crate::implementation::build::checkout;
use crate::implementation::command::CommandLine;
use crate::implementation::{Adapter, Transport, names};
use crate::lock;
use crate::notation;
use crate::report::printable;
use crate::search::{FailingSchedule, Search, SearchProgress, SearchResult};

/// The time between two progress lines.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
/// The time for minimizing a failing schedule.
const SHRINKING_TIME: Duration = Duration::from_secs(60);
/// A 99th percentile needs at least this many samples.
const MIN_SAMPLES: usize = 100;

#[derive(Debug, Args)]
pub(super) struct SearchOptions {
    /// Search with this implementation: rust, java, python, mixed, or one implementation file with an adapter, which --mix calls adapter (repeatable)
    #[arg(long = "impl", value_name = "NAME|FILE")]
    implementations: Vec<String>,
    /// Search with your own nodes, through the adapter that this command starts (see `spec adapter`)
    #[arg(long, value_name = "COMMAND", value_parser = CommandLine::parse_without_placeholders)]
    adapter: Option<CommandLine>,
    /// Assign these nodes in turn, for example rust,java or rust,adapter [default: those of --impl and --adapter, or else all reference nodes that are available]
    #[arg(long, value_delimiter = ',')]
    mix: Vec<String>,
    /// Stop searching after this long, for example 5m [default: 1m, or no limit with --schedules]
    #[arg(long, value_parser = times::search_time)]
    time: Option<Duration>,
    /// Stop searching after this many schedules; the status is 3 if --time expires first
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    schedules: Option<u64>,
    /// Generate the schedules from this random seed
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Run this many schedules at the same time [default: one per CPU]
    #[arg(long, value_name = "N", value_parser = test_options::jobs())]
    jobs: Option<usize>,
    /// Write the scenario file of a failing schedule to this directory
    #[arg(long, value_name = "DIR", default_value = ".")]
    output: PathBuf,
}

/// The implementations that `--impl` and `--adapter` select.
#[derive(Default)]
struct Selected {
    /// Their names in a mix.
    names: Vec<String>,
    own: Option<OwnNodes>,
}

impl Selected {
    fn add_own(&mut self, own: OwnNodes) -> Result<(), String> {
        if let Some(earlier) = &self.own {
            return Err(format!(
                "a search takes only one adapter of your own; remove {} or {}",
                earlier.arguments(),
                own.arguments()
            ));
        }

        self.names.push(own_nodes::NAME.to_owned());
        self.own = Some(own);
        Ok(())
    }
}

impl SearchOptions {
    fn select(&self) -> Result<Selected, String> {
        let mut selected = Selected::default();
        for wanted in &self.implementations {
            let implementation = named(wanted)?;
            if implementation.transport == Transport::Mixed {
                selected.names.extend(repository_nodes());
            } else if names().iter().any(|name| name == wanted) {
                selected.names.push(implementation.name);
            } else {
                selected.add_own(OwnNodes::of(implementation)?)?;
            }
        }

        if let Some(command) = &self.adapter {
            selected.add_own(OwnNodes::of_command(command))?;
        }
        Ok(selected)
    }

    /// Returns the names of the implementations that the nodes get in turn.
    fn mix(&self, selected: &[String]) -> Result<Vec<String>, String> {
        match (selected, &self.mix[..]) {
            // An installed suite contains only the Rust node.
            ([], []) if checkout().is_err() => Ok(vec!["rust".to_owned()]),
            ([], []) => Ok(repository_nodes()),
            (_, []) => Ok(selected.to_vec()),
            (_, mix) => match selected.iter().find(|name| !mix.contains(name)) {
                Some(missing) => Err(format!(
                    "--mix leaves out the nodes of --impl or --adapter; use --mix {},{missing}",
                    mix.join(",")
                )),
                None => Ok(mix.to_vec()),
            },
        }
    }
}

pub(super) fn main(options: &SearchOptions) -> Result<Conclusion, String> {
    let Selected { names, own } = options.select()?;
    let mix = options.mix(&names)?;
    own_nodes::check_mix(&mix, own.as_ref())?;
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    let search = Search {
        mix: mix.clone(),
        seed: options.seed,
        time: times::search_limit(options.time, options.schedules).unwrap_or(Duration::MAX),
        schedules: options.schedules.unwrap_or(u64::MAX),
        jobs: options.jobs.unwrap_or(processors),
        shrinking: SHRINKING_TIME,
    };

    let start = || Ok(Box::new(own_nodes::start(&mix, own.as_ref())?) as Box<dyn Adapter>);
    let prepared = own.as_ref().map_or(Ok(()), OwnNodes::prepare);
    let result = match prepared.and_then(|()| search.run(start, progress_printer())) {
        Ok(result) if result.schedules == 0 => return Ok(give_up("no schedule ran; raise --time")),
        Ok(result) => result,
        Err(why) => return Ok(give_up(&why)),
    };
    print(&summary(&result, &mix, options.seed));

    let Some(found) = &result.counterexample else {
        if let Some(wanted) = options.schedules.filter(|wanted| result.schedules < *wanted) {
            let ran = result.schedules;
            return Ok(give_up(&format!("only {ran} of {wanted} schedules ran; raise --time")));
        }
        return Ok(match own_nodes::without_node(&mix, result.most_nodes) {
            Some(name) => give_up(&format!("no schedule had a node of {name}; search longer")),
            None => Conclusion::PASSED,
        });
    };
    print(&format!(
        "\n{}{}\n",
        describe(&found.violation),
        printable(&notation::lines(&found.violation.trace).join("\n"))
    ));

    let file = options.output.join(format!("found-{}-{}.toml", options.seed, found.number));
    if let Err(error) = save(found, &file) {
        let unsaved = give_up(&format!("cannot write {}: {error}", file.display()));
        return Ok(unsaved.and(Conclusion::FAILED));
    }
    print(&format!(
        "\nThe minimized schedule is in {}. To replay it:\n  mumbai-conformance {}\n",
        file.display(),
        own_nodes::replay(own.as_ref(), &file),
    ));
    Ok(Conclusion::FAILED)
}

/// Prints whole lines to standard error, so that progress also shows in a pipe or a CI log.
fn progress_printer() -> impl Fn(SearchProgress) + Sync {
    let began = Instant::now();
    let next = Mutex::new(PROGRESS_INTERVAL);
    move |progress| {
        let elapsed = began.elapsed();
        let mut next = lock(&next);
        let text = match progress {
            SearchProgress::Ran(_) if elapsed < *next => return,
            SearchProgress::Ran(count) => format!("{count} schedules in {} s", elapsed.as_secs()),
            SearchProgress::Minimizing(number) => {
                format!("schedule {number} failed; minimizing it for up to a minute")
            }
        };
        *next = elapsed + PROGRESS_INTERVAL;
        // The search continues even if nobody reads its progress.
        let _ = writeln!(std::io::stderr(), "search: {text}");
    }
}

fn summary(result: &SearchResult, mix: &[String], seed: u64) -> String {
    let verdict = match &result.counterexample {
        None => "no invariant was violated".to_owned(),
        Some(found) => {
            format!("schedule {} violated {}", found.number, found.violation.requirement)
        }
    };
    let mix = mix.join(", ");
    let mut text = format!("{} schedules ({mix}), seed {seed}: {verdict}\n", result.schedules);

    let times = &result.converged;
    if let Some(longest) = times.last() {
        text +=
            &format!("{} clusters converged within {longest} of their schedule's end", times.len());
        if times.len() >= MIN_SAMPLES {
            let percentile = times[(times.len() * 99).div_ceil(100) - 1];
            text += &format!(", 99% of them within {percentile}");
        }
        text += "\n";
    }

    let features = result.features;
    for (is_used, name, need) in [
        (features.leases, "leases", "the profile `leases` and the adapter capability `lease`"),
        (features.state_dirs, "state directories", "the adapter capability `save`"),
        (features.encryption, "encryption keys", "the profile `sealed`"),
    ] {
        if !is_used {
            text += &format!("Not exercised: {name}, which need {need}\n");
        }
    }
    format!("{text}\n{}", result.coverage)
}

fn save(found: &FailingSchedule, file: &Path) -> Result<(), String> {
    let comment: String =
        describe(&found.violation).lines().map(|line| format!("# {line}\n")).collect();
    let scenario = toml::to_string(&found.scenario).map_err(|error| error.to_string())?;
    if let Some(folder) = file.parent() {
        std::fs::create_dir_all(folder).map_err(|error| error.to_string())?;
    }
    std::fs::write(file, comment + &scenario).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use simulation::time::Micros;

    use super::*;
    use crate::implementation::command::template::split;

    #[test]
    fn the_suggested_command_repeats_the_adapter_as_one_word() {
        let adapter = OwnNodes::of_command(&CommandLine::parse("python3 'my adapter.py'").unwrap());
        let words = own_nodes::replay(Some(&adapter), Path::new("a b/found.toml")).words();
        let [.., file, _, adapter] = &words[..] else { panic!("{words:?}") };
        assert_eq!(split(adapter).unwrap(), ["python3", "my adapter.py"]);
        assert_eq!(file, "a b/found.toml");
    }

    #[test]
    fn a_percentile_is_reported_only_for_enough_schedules() {
        let text = |schedules| {
            let converged = (1..=schedules).map(Micros::seconds).collect();
            summary(&SearchResult { schedules, converged, ..SearchResult::default() }, &[], 1)
        };
        assert!(text(4).contains("4 clusters converged within 4s"));
        assert!(!text(4).contains('%'));
        assert!(text(200).contains("99% of them within 198s"));
    }
}
