//! `replay`: runs the test cases of bundles again.

use std::path::PathBuf;

use clap::Parser as _;

use super::{Cli, Command, print};
use crate::exit_status::Conclusion;
use crate::report::bundle::{self, Bundle};
use crate::report::console::{Focus, Layout, Ticker};
use crate::report::{Screen, printable};
use crate::run::details::Details;
use crate::run::{Outcome, OutcomeStatus, Results};

#[derive(Debug, clap::Args)]
pub(super) struct Replay {
    /// The directory given to `--bundle`, one bundle in it, or a `bundle.json`. A bundle
    /// contains the command that `replay` runs, so replay only bundles that you trust
    bundle: PathBuf,
}

/// Returns the conclusion of the runs, so that `git bisect run` can use the exit status.
pub(super) fn main(replay: &Replay) -> Result<Conclusion, String> {
    let found = bundle::find(&replay.bundle)?;
    let bundles: Vec<Bundle> =
        found.iter().map(|file| Bundle::read(file)).collect::<Result<_, _>>()?;
    let layout = Layout {
        screen: Screen::stdout(),
        focus: Focus::NamedCases,
        saves_evidence: true,
        follows_progress: Screen::is_shared(),
    };

    if let [bundle] = &bundles[..] {
        let results = run(bundle)?;
        print(&layout.render(&results));
        print(&layout.screen.fill("", &comparison(bundle, &results)));
        return Ok(results.conclusion());
    }
    replay_several(&bundles, layout)
}

/// Prints the problems of each bundle, then one line for each, and then the totals.
fn replay_several(bundles: &[Bundle], layout: Layout) -> Result<Conclusion, String> {
    let mut all = Results::default();
    let mut lines = Vec::new();
    for bundle in bundles {
        let results = run(bundle)?;
        print(&layout.render_problems(&results));
        let Bundle { implementation, case, .. } = bundle;
        let line = format!("{implementation} {case}: {}", comparison(bundle, &results));
        lines.push((results.conclusion(), line));
        merge(&mut all, results);
    }

    // What still fails comes last, so that it stays on the screen.
    lines.sort_by_key(|(conclusion, _)| *conclusion != Conclusion::PASSED);
    print(&format!("\nReplayed {} bundles:\n", bundles.len()));
    for (_, line) in &lines {
        print(&layout.screen.fill("  ", line));
    }
    print(&layout.last_line(&all));
    Ok(lines.into_iter().map(|(conclusion, _)| conclusion).collect())
}

/// Adds the results of one bundle to the totals. A basic case that fails for every bundle counts
/// once.
fn merge(all: &mut Results, results: Results) {
    for outcome in results.outcomes {
        let is_same = |known: &Outcome| {
            known.title() == outcome.title() && known.status() == outcome.status()
        };
        if !all.outcomes.iter().any(is_same) {
            all.outcomes.push(outcome);
        }
    }
    all.not_run.extend(results.not_run);
    all.stale.extend(results.stale);
    all.fails_on_retry |= results.fails_on_retry;
    all.took += results.took;
    all.seed = results.seed;
}

fn run(bundle: &Bundle) -> Result<Results, String> {
    announce(bundle);
    let words = std::iter::once("conformance").chain(bundle.arguments.iter().map(String::as_str));
    match Cli::try_parse_from(words).map(|cli| cli.command) {
        Ok(Command::Run { mut selection, output }) => {
            selection.adapt_to(&output);
            let suite = selection.cases.suite()?;
            selection.run(&suite, drop)
        }
        Ok(Command::Interop(interop)) => Ok(interop.run(interop.select()?, &Ticker::default())),
        _ => Err(format!(
            "this version of the suite does not know the options in the bundle; use version {}",
            printable(&bundle.run.suite_version)
        )),
    }
}

/// Prints the bundle's command before it runs, because a bundle can come from anyone.
fn announce(bundle: &Bundle) {
    let written_by = &bundle.run.suite_version;
    let version = env!("CARGO_PKG_VERSION");
    if written_by != version {
        let written_by = printable(written_by);
        eprintln!("the bundle is from version {written_by}, not {version}; the case may differ");
    }

    let directory = std::env::current_dir().unwrap_or_default();
    if directory.display().to_string() != bundle.directory {
        eprintln!("the original run was in {}", printable(&bundle.directory));
    }
    eprintln!("{}", printable(&bundle::command(&bundle.arguments)));
}

/// Compares the new verdict with the bundle's verdict.
fn comparison(bundle: &Bundle, results: &Results) -> String {
    let Some(outcome) = results.outcomes.iter().find(|outcome| outcome.case == bundle.case) else {
        return "the case did not run this time".to_owned();
    };

    let now = verdict(outcome.status(), &Details::of(outcome));
    let before = verdict(bundle.verdict, &bundle.details);
    if now == before {
        format!("the same verdict as in the bundle: {now}")
    } else if outcome.symptom().is_some_and(|id| bundle.details.broken.as_deref() == Some(id)) {
        format!("the same verdict as in the bundle: {before}, which is now reported as {now}")
    } else {
        format!("the verdict is {now}, and was {before} in the bundle")
    }
}

fn verdict(status: OutcomeStatus, details: &Details) -> String {
    match &details.broken {
        Some(requirement) => format!("{} of {requirement}", status.name()),
        None => status.name().to_owned(),
    }
}
