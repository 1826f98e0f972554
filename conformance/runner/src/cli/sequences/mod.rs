//! `sequences`: checks generated sequences against the model for a given time, or replays a file.

mod search;

use std::path::{Path, PathBuf};

use simulation::time::Micros;

use self::search::Search;
use super::implementations::ImplementationOptions;
use super::times;
use super::{BROKEN, print};
use crate::cases::Needs;
use crate::implementation::Implementation;
use crate::implementation::adapter::prefetch::StatePrefetcher;
use crate::report::printable;
use crate::sequences::{Detail, End, Sequence, Subject, Trial, describe};
use crate::spec::message::wall_ms;

pub(super) const EXIT_STATUS: &str = "\
Exit status: 0 if the model found nothing, 1 if it found something, even if `run` would only warn,
2 for invalid options, 3 if an adapter could not run or had an error, a replay did not finish,
or the only findings did not repeat";

/// The exit status if the model found something.
const FOUND: u8 = 1;

#[derive(Debug, clap::Args)]
pub(super) struct Sequences {
    #[command(flatten)]
    implementations: ImplementationOptions,
    /// Stop after this long on each implementation, for example 5m
    #[arg(long, default_value = "1m", value_parser = times::time)]
    time: Micros,
    /// Stop after this many sequences on each implementation, unless --time expires first
    #[arg(long, value_name = "N")]
    count: Option<u64>,
    /// Generate the sequences from this random seed [default: the current time]
    #[arg(long)]
    seed: Option<u64>,
    /// Write the sequence of each finding to this directory
    #[arg(long, value_name = "DIR", default_value = ".")]
    output: PathBuf,
    /// Print in how many sequences each check applied
    #[arg(long)]
    checks: bool,
    /// Play the sequence in this file instead, and print every tick and datagram
    #[arg(long, value_name = "FILE", conflicts_with_all = ["time", "count", "seed", "checks"])]
    replay: Option<PathBuf>,
}

pub(super) fn main(options: &Sequences) -> Result<u8, String> {
    let replayed = options.replay.as_deref().map(Sequence::read).transpose()?;
    let (mut selected, missing) = options.implementations.select()?;
    selected.retain(|implementation| implementation.offers(Needs::Core));
    if selected.is_empty() {
        return Err(
            "sequences need an adapter; pass --adapter, or --impl with an adapter".to_owned()
        );
    }
    for part in &missing {
        print(&format!("not checked: {}: {}\n", part.implementation, part.why));
    }

    let seed = options.seed.unwrap_or_else(wall_ms);
    let mut output = None;
    if replayed.is_none() {
        print(&format!("generating sequences from seed {seed}\n"));
        output = check_output(&options.output);
    }

    let status = |implementation: &Implementation| {
        let status = implementation.prepare().and_then(|()| {
            let mut adapter = implementation.adapter()?;
            let mut adapter = StatePrefetcher::new(adapter.as_mut());
            let mut subject = Subject::new(&mut adapter).map_err(|error| error.to_string())?;
            match &replayed {
                Some(sequence) => Ok(replay(&mut subject, sequence)),
                None => Search::new(subject, implementation, output).run(seed, options),
            }
        });
        status.unwrap_or_else(|why| {
            print(&printable(&format!("{}: {why}\n", implementation.name)));
            BROKEN
        })
    };
    Ok(selected.iter().map(status).filter(|status| *status != 0).min().unwrap_or(0))
}

/// Returns the directory if it is writable or can be created. Otherwise only warns, because a search
/// that finds nothing needs no directory.
fn check_output(directory: &Path) -> Option<&Path> {
    let existing =
        directory.ancestors().find(|ancestor| ancestor.exists()).unwrap_or(Path::new("."));
    let Err(error) = tempfile::tempfile_in(existing) else { return Some(directory) };
    let directory = printable(&directory.display().to_string());
    eprintln!(
        "warning: cannot write to {directory}: {error}; sequences will be saved in a temporary \
         directory unless you change --output"
    );
    None
}

/// Plays one sequence, and returns the exit status.
fn replay(subject: &mut Subject<'_>, sequence: &Sequence) -> u8 {
    let Trial { played, end } = subject.trial(sequence, Detail::Datagrams);
    print(&printable(&format!("{}\n", played.steps.join("\n"))));
    for finding in &played.findings {
        print(&printable(&format!("\n{}", describe(finding, &[]))));
    }

    let place = format!("action {} of {}", played.actions, sequence.length());
    let obstacle = end.obstacle();
    if let Some(why) = &obstacle {
        print(&printable(&format!("\nThe replay did not finish. It stopped at {place}: {why}\n")));
    } else if played.actions < sequence.length() {
        let event = if matches!(end, End::Done) { "left the cluster" } else { "failed" };
        print(&format!("\nThe node {event} at {place}, so the rest was not played.\n"));
    }

    if played.is_cut_short() && matches!(end, End::Failed(_)) {
        print("A profile that the node does not claim may therefore explain the finding.\n");
        return BROKEN;
    }
    if !played.findings.is_empty() {
        return FOUND;
    }
    if obstacle.is_some() {
        return BROKEN;
    }
    print("\nThe model found nothing.\n");
    0
}
