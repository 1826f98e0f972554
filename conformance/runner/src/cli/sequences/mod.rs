//! `sequences`: checks generated sequences against the model for a given time, or replays a file.

mod search;

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::value_parser;

use self::search::Search;
use super::implementations::ImplementationOptions;
use super::{print, times};
use crate::cases::Needs;
use crate::exit_status::Conclusion;
use crate::implementation::Implementation;
use crate::implementation::adapter::prefetch::StatePrefetcher;
use crate::notation;
use crate::report::describe_sequence;
use crate::report::printable;
use crate::sequences::{Detail, End, Sequence, Subject, Trial};
use crate::spec::message::wall_ms;

pub(super) const NOTES: &str = "\
As in `run`, a warning leaves the exit status at 0, except that --replay exits with status 1 for any
finding. The status is 3 if a sequence was not played to its end, or a violation did not repeat.";

#[derive(Debug, clap::Args)]
pub(super) struct Sequences {
    #[command(flatten)]
    implementations: ImplementationOptions,
    /// Stop after this long on each implementation, for example 5m [default: 1m, or no limit with
    /// --count]
    #[arg(long, value_parser = times::search_time)]
    time: Option<Duration>,
    /// Stop after this many sequences on each implementation; the status is 3 if --time expires
    /// first
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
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
    #[arg(long, value_name = "FILE", conflicts_with_all = ["time", "count", "seed", "checks", "output"])]
    replay: Option<PathBuf>,
}

pub(super) fn main(options: &Sequences) -> Result<Conclusion, String> {
    let replayed = options.replay.as_deref().map(Sequence::read).transpose()?;
    let (mut selected, missing) = options.implementations.select()?;
    let named = options.implementations.named_among(&selected);
    selected.retain(|implementation| implementation.offers(Needs::Core));
    if selected.is_empty() {
        return Err(
            "sequences need an adapter; pass --adapter, or --impl with an adapter".to_owned()
        );
    }
    let mut conclusion = Conclusion::PASSED;
    for name in named.iter().filter(|name| !selected.iter().any(|node| node.name == **name)) {
        print(&format!("not checked: {name}: sequences need an adapter\n"));
        conclusion = Conclusion::INCOMPLETE;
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

    let check = |implementation: &Implementation| {
        implementation.prepare()?;
        let mut adapter = implementation.adapter()?;
        let mut adapter = StatePrefetcher::new(adapter.as_mut());
        let mut subject = Subject::new(&mut adapter).map_err(|error| error.to_string())?;
        implementation.check_claims(subject.profiles())?;
        Ok(match &replayed {
            Some(sequence) => replay(&mut subject, sequence),
            None => Search::new(subject, implementation, output).run(seed, options),
        })
    };
    for implementation in &selected {
        conclusion = conclusion.and(check(implementation).unwrap_or_else(|why: String| {
            print(&printable(&format!("{}: {why}\n", implementation.name)));
            Conclusion::INCOMPLETE
        }));
    }
    Ok(conclusion)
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

/// Plays one sequence. Even a warning fails it, because the user is asking about that finding.
fn replay(subject: &mut Subject<'_>, sequence: &Sequence) -> Conclusion {
    let Trial { played, end } = subject.trial(sequence, Detail::Datagrams);
    print(&printable(&format!("{}\n", notation::step_lines(&played.steps).join("\n"))));
    for finding in &played.findings {
        print(&printable(&format!("\n{}", describe_sequence(finding, &[]))));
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
        return Conclusion::INCOMPLETE;
    }
    if !played.findings.is_empty() {
        return Conclusion::FAILED;
    }
    if obstacle.is_some() {
        return Conclusion::INCOMPLETE;
    }
    print("\nThe model found nothing.\n");
    Conclusion::PASSED
}
