//! `--variants`: whether the suite accepts correct nodes that differ from the reference nodes.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::thread::available_parallelism;
use std::time::Instant;

use clap::{Args, ValueEnum};
use conformance_runner::cases::glob::matches;
use conformance_runner::cases::seed::Seed;
use conformance_runner::cases::{self, Case, Needs};
use conformance_runner::exit_status::Conclusion;
use conformance_runner::implementation::DEFAULT_SEED;
use conformance_runner::run::in_parallel;
use serde_json::{Value, json};

use super::{Audit, Report, select};
use crate::variants::alarms::{Cause, Runner};
use crate::variants::changes::{Comparison, Evidence};
use crate::variants::{self, Original, Variant, groups, sequence_cases};

/// The number of generated sequences in which a variant's change is looked for.
const SEQUENCES_FOR_CHANGES: u64 = 200;

#[derive(Debug, Args)]
#[group(id = "variant_options", requires = "variants")]
pub(super) struct Options {
    /// Try only the variants with this name, or of this file such as '06-*' (repeatable)
    #[arg(long = "variant", value_name = "PATTERN")]
    patterns: Vec<String>,
    /// Run only this kind of test cases on the variants (repeatable)
    #[arg(long = "kind", value_enum, value_delimiter = ',', value_name = "KIND")]
    kinds: Vec<Kind>,
    /// Spread the variants over this many nodes [default: as few as their conflicts allow]
    #[arg(long, value_name = "N")]
    groups: Option<usize>,
    /// Also play this many sequences from --seed on each group of variants
    #[arg(long, value_name = "N")]
    sequences: Option<u64>,
    /// Split each group that raises an alarm, to name the variants that cause it
    #[arg(long)]
    split: bool,
    /// Check only that the variants raise no alarms, or only that they change the node's behavior
    #[arg(long, value_enum, value_name = "CHECK")]
    only: Option<Check>,
    /// Write the node of each group to this directory instead of testing it
    #[arg(long, value_name = "DIR")]
    write: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Kind {
    Codec,
    StateMachine,
    Cluster,
    Model,
    Udp,
    UdpTimeline,
}

impl Kind {
    fn of(case: &Case) -> Self {
        match case.needs {
            Needs::Codec => Self::Codec,
            Needs::Core if matches("MGP1-ERR-004/sequence*", &case.id) => Self::Model,
            Needs::Core => Self::StateMachine,
            Needs::Cluster => Self::Cluster,
            Needs::Wire if case.timeline().is_some() => Self::UdpTimeline,
            Needs::Wire => Self::Udp,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Check {
    Alarms,
    Changes,
}

/// Tries the variants. Every alarm is a problem, and so is a variant that changes nothing.
pub(super) fn try_all(audit: &Audit, repository: &Path) -> Result<Report, String> {
    let options = &audit.variant_options;
    let mut variants = variants::read(repository)?;
    let selection =
        select(&mut variants, &options.patterns, |variant| [&variant.name, &variant.chapter]);
    selection.map_err(|pattern| {
        format!("--variant '{pattern}' matches no variant or file in {}", variants::DIRECTORY)
    })?;

    let groups = groups::divide(&variants, options.groups.unwrap_or(1), Seed(audit.seed));
    let group_names = Value::from_iter(groups.iter().map(|group| names(group)));
    let json = json!({"seed": audit.seed, "groups": group_names});
    let mut report = Report { text: String::new(), json, conclusion: Conclusion::PASSED };
    if let Some(directory) = &options.write {
        for (number, group) in (1..).zip(&groups) {
            let file = variants::write(repository, group, &directory.join(number.to_string()))?;
            let _ = writeln!(report.text, "--impl {}: {}", file.display(), describe(group));
        }
        return Ok(report);
    }

    let original = Original::new(repository)?;
    if options.only != Some(Check::Changes) {
        check_alarms(audit, &original, &groups, &mut report)?;
    }
    if options.only != Some(Check::Alarms) {
        check_changes(&original, &variants, &mut report)?;
    }
    Ok(report)
}

fn cpus() -> usize {
    available_parallelism().map_or(1, usize::from)
}

/// Reports everything that the suite holds against the node of each group.
fn check_alarms(
    audit: &Audit,
    original: &Original,
    groups: &[Vec<&Variant>],
    report: &mut Report,
) -> Result<(), String> {
    let options = &audit.variant_options;
    let all = || {
        let fresh = sequence_cases(audit.seed, options.sequences.unwrap_or(0));
        Vec::from_iter(cases::for_variants(audit.seed).into_iter().chain(fresh))
    };
    let suite = all();
    let selected = audit.select_cases(all())?;
    let is_wanted =
        |case: &&Case| options.kinds.is_empty() || options.kinds.contains(&Kind::of(case));
    let cases: Vec<&Case> = selected.iter().filter(is_wanted).collect();
    if cases.is_empty() {
        return Err("no test case matches both --case and --kind; leave one of them out".to_owned());
    }

    let runner = Runner { original, suite: &suite };
    let causes = find_causes(&runner, groups, &cases, options)?;

    for cause in &causes {
        report.text += &describe_cause(cause);
    }
    let _ = writeln!(
        report.text,
        "{} variants in {} groups, {} test cases each, seed {}: {} alarms",
        groups.iter().map(Vec::len).sum::<usize>(),
        groups.len(),
        cases.len(),
        audit.seed,
        causes.iter().map(|cause| cause.alarms.len()).sum::<usize>(),
    );
    if !options.split && causes.iter().any(|cause| cause.variants.len() > 1) {
        report.text += "--split names the variants that cause the alarms\n";
    }

    let rows = causes
        .iter()
        .map(|cause| json!({"variants": names(&cause.variants), "alarms": cause.alarms}));
    report.json["causes"] = rows.collect();
    report.conclusion.has_failed |= !causes.is_empty();
    Ok(())
}

/// Runs the cases on each group, and with `--split` finds the variants behind each alarm.
fn find_causes<'v>(
    runner: &Runner<'_>,
    groups: &[Vec<&'v Variant>],
    cases: &[&Case],
    options: &Options,
) -> Result<Vec<Cause<'v>>, String> {
    let numbered = Vec::from_iter((1..).zip(groups));
    // One more than the CPUs, because a group mostly waits during its UDP cases.
    let by_group = in_parallel(&numbered, cpus() + 1, |(number, group)| {
        let began = Instant::now();
        let alarms = runner.alarms(group, cases)?;
        let size = group.len();
        let count = alarms.len();
        let took = began.elapsed().as_secs();
        note!("group {number} of {}: {size} variants, {count} alarms, {took} s", groups.len());

        if options.split || alarms.is_empty() {
            // Splitting is slow, so the alarms must not wait for the report.
            for alarm in &alarms {
                note!("  {}: {}", alarm.case.as_deref().unwrap_or("the run"), alarm.summary);
            }
            runner.split(group, cases, alarms)
        } else {
            Ok(vec![Cause { variants: (*group).clone(), alarms }])
        }
    });

    let mut causes = Vec::new();
    for of_group in by_group {
        causes.extend(of_group?);
    }
    Ok(causes)
}

fn describe_cause(cause: &Cause<'_>) -> String {
    let mut text = format!("alarms with {}\n", describe(&cause.variants));
    for alarm in &cause.alarms {
        let case = alarm.case.as_deref().unwrap_or("the run");
        let _ = writeln!(text, "  {case}: {}", alarm.summary);
    }
    if let [variant] = cause.variants[..] {
        let _ = writeln!(text, "  allowed by: {}", variant.allowed_by.join(" "));
    }
    text
}

/// Reports each variant that behaves exactly like the unpatched node.
fn check_changes(
    original: &Original,
    variants: &[Variant],
    report: &mut Report,
) -> Result<(), String> {
    // The default seed keeps `shown_by` valid. A single sequence is cheaper to replay than a batch.
    let mut cases = cases::quick(DEFAULT_SEED);
    cases.retain(|case| Kind::of(case) != Kind::Model);
    cases.splice(0..0, sequence_cases(DEFAULT_SEED, SEQUENCES_FOR_CHANGES));
    let comparison = Comparison::new(original, &cases)?;

    let found = in_parallel(variants, cpus(), |variant| {
        let found = comparison.find(variant);
        if let Ok(Evidence::Case(id)) = &found
            && variant.shown_by.as_ref() != Some(id)
        {
            note!("note: {} is checked faster with shown_by = {id:?}", describe(&[variant]));
        }
        found
    });

    let mut rows = Vec::new();
    for (variant, found) in variants.iter().zip(&found) {
        let (shown_by, error) = match found {
            Ok(Evidence::Case(id)) => (Some(id.as_str()), None),
            Ok(Evidence::Demo) => (Some("demo"), None),
            Err(why) => {
                let _ = writeln!(report.text, "error: {}: {why}", describe(&[variant]));
                (None, Some(why))
            }
        };
        rows.push(json!({"variant": variant.name, "shownBy": shown_by, "error": error}));
    }

    let changed = found.iter().flatten().count();
    let _ =
        writeln!(report.text, "{changed} of {} variants change the node's behavior", found.len());
    report.json["changes"] = rows.into();
    report.conclusion.has_failed |= changed < found.len();
    Ok(())
}

fn names<'a>(variants: &[&'a Variant]) -> Vec<&'a str> {
    variants.iter().map(|variant| variant.name.as_str()).collect()
}

fn describe(variants: &[&Variant]) -> String {
    let described =
        variants.iter().map(|variant| format!("`{}` ({})", variant.name, variant.chapter));
    match variants.len() {
        0 => "the unpatched node".to_owned(),
        1..=5 => Vec::from_iter(described).join(" and "),
        count => format!("a group of {count} variants (--json lists them)"),
    }
}
