//! `sequences`: checks generated sequences against the model for a given time, or replays a file.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use simulation::time::Micros;

use super::implementations::ImplementationOptions;
use super::{BROKEN, print};
use crate::cases::Needs;
use crate::cases::seed::Seed;
use crate::implementation::Implementation;
use crate::implementation::adapter::prefetch::StatePrefetcher;
use crate::implementation::command::quote;
use crate::report::printable;
use crate::sequences::{Counterexample, Detail, Sequence, Subject, Tally, describe};
use crate::spec::message::wall_ms;

pub(super) const EXIT_STATUS: &str = "\
Exit status: 0 if the model found nothing, 1 if it found something, even if `run` would only warn,
2 for invalid options, 3 if an adapter could not run";

/// The time between two progress lines.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, clap::Args)]
pub(super) struct Sequences {
    #[command(flatten)]
    implementations: ImplementationOptions,
    /// Stop after this long on each implementation, for example 5m
    #[arg(long, default_value = "1m", value_parser = |text: &str| Micros::try_from(text.to_owned()))]
    time: Micros,
    /// Stop after this many sequences on each implementation
    #[arg(long, value_name = "N", default_value_t = u64::MAX, hide_default_value = true)]
    count: u64,
    /// Generate the sequences from this random seed [default: the current time]
    #[arg(long)]
    seed: Option<u64>,
    /// Write each shrunk sequence to this directory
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
    let status = |implementation: &Implementation| {
        let has_found = implementation.prepare().and_then(|()| {
            let mut adapter = implementation.adapter()?;
            let mut adapter = StatePrefetcher::new(adapter.as_mut());
            let mut subject = Subject::new(&mut adapter).map_err(|error| error.to_string())?;
            match &replayed {
                Some(sequence) => replay(&mut subject, sequence),
                None => search(&mut subject, implementation, seed, options),
            }
        });
        has_found.map(u8::from).unwrap_or_else(|why| {
            print(&printable(&format!("{}: {why}\n", implementation.name)));
            BROKEN
        })
    };
    Ok(selected.iter().map(status).filter(|status| *status != 0).min().unwrap_or(0))
}

fn replay(subject: &mut Subject<'_>, sequence: &Sequence) -> Result<bool, String> {
    let played = subject.play(sequence, Detail::Datagrams).map_err(|error| error.to_string())?;
    print(&printable(&format!("{}\n", played.steps.join("\n"))));
    for finding in &played.findings {
        print(&printable(&format!("\n{}", describe(finding, &[]))));
    }
    if played.findings.is_empty() {
        print("\nThe model found nothing.\n");
    }
    Ok(!played.findings.is_empty())
}

/// Returns whether the model found something.
fn search(
    subject: &mut Subject<'_>,
    implementation: &Implementation,
    seed: u64,
    options: &Sequences,
) -> Result<bool, String> {
    let (name, began) = (&implementation.name, Instant::now());
    let (mut tally, mut next_progress) = (Tally::default(), PROGRESS_INTERVAL);
    while tally.sequences < options.count && began.elapsed() < Duration::from_micros(options.time.0)
    {
        let number = tally.sequences;
        tally
            .play(subject, Seed(seed).number(&format!("sequence {number}")))
            .map_err(|error| format!("sequence {number} of seed {seed}: {error}"))?;
        if began.elapsed() >= next_progress {
            next_progress += PROGRESS_INTERVAL;
            eprintln!("{name}: {} sequences in {} s", tally.sequences, began.elapsed().as_secs());
        }
    }
    if tally.sequences == 0 {
        return Err("no sequence ran; raise --time or --count".to_owned());
    }
    let (count, exercised, failed) =
        (tally.sequences, tally.requirements.len(), tally.failed.len());
    print(&format!(
        "{name}: {count} sequences of seed {seed} exercised {exercised} requirements; {failed} checks did not hold\n"
    ));
    for (check, count) in tally.checks.iter().filter(|_| options.checks) {
        let failed = tally.failed.get(check).map_or(0, |(_, count)| *count);
        print(&format!("  {check:<32} applied in {count:>6}, failed in {failed}\n"));
    }
    for (found, count) in tally.failed.into_values() {
        report(subject, implementation, found, count, &options.output)?;
    }
    Ok(failed > 0)
}

fn report(
    subject: &mut Subject<'_>,
    implementation: &Implementation,
    found: Counterexample,
    count: u64,
    directory: &Path,
) -> Result<(), String> {
    let check = found.finding.check;
    let shrunk = subject.shrink(found.sequence, check).map_err(|error| error.to_string())?;
    let found = shrunk.ok_or_else(|| {
        format!(
            "{check} failed, but not when the same sequence was repeated; take all randomness from `randomSeed`"
        )
    })?;
    let level = if check.can_fail() { "FAIL" } else { "WARN" };
    print(&printable(&format!("\n{level} {}", describe(&found.finding, &found.steps))));
    let file = found.save(directory, &implementation.name)?;
    let (file, arguments) = (quote(&file.display().to_string()), &implementation.arguments);
    print(&printable(&format!(
        "  found in: {count} sequences\n  replay:   mumbai-conformance sequences --replay {file} {arguments}\n"
    )));
    Ok(())
}
