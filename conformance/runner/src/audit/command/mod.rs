//! `audit`: which deliberately broken nodes the suite finds, and what its report names first.
//! The detection table, mechanical mutants and permitted variants have their own modules.

mod mutants;
mod table;
mod variants;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::available_parallelism;
use std::time::Instant;

use clap::{ArgGroup, Args};
use comfy_table::{Table, presets};
use rand::seq::IndexedRandom;
use serde_json::{Value, json};

use crate::audit::detection::{self, Row};
use crate::audit::{self, Base, Fault, FirstFailure, Way};
use crate::cases::{self, Case, glob::matches, seed::Seed};
use crate::implementation::build::checkout;
use crate::run::in_parallel;
use crate::sequences::CASE_PREFIX;
use crate::spec::message::with;

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("instead").args(["mutants", "variants"]))]
#[command(group = ArgGroup::new("seeded").args(["mutants", "variants", "table"]))]
pub(crate) struct Audit {
    /// Try only the faults or mutants with this name or requirement; * matches anything (repeatable)
    #[arg(long = "fault", value_name = "PATTERN")]
    faults: Vec<String>,
    /// Try only this many faults, chosen at random
    #[arg(long, value_name = "N")]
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
    /// Write the results of --table to that table, and update the case history and the manual's totals
    #[arg(long, requires = "table")]
    update: bool,
    /// Instead of the listed faults, try this many mechanical mutants of the Python node
    #[arg(long, value_name = "N")]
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
    #[arg(long, requires = "seeded", default_value_t = cases::seed::DEFAULT)]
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

/// How the suite reaches a node, and the index of its fault. The node without a fault has none.
type Trial = (Way, Option<usize>);

/// What each trial found, or why its node could not be tested.
type Findings = BTreeMap<Trial, Result<FirstFailure, String>>;

/// What an audit prints and writes.
struct Report {
    text: String,
    json: Value,
    has_problems: bool,
}

/// Returns exit status 1 if the report has problems, and otherwise 0.
pub(crate) fn main(audit: &Audit, print: fn(&str)) -> Result<u8, String> {
    let began = Instant::now();
    let repository = checkout().map_err(|e| e.to_string())?;
    let report = match audit.mutants {
        Some(count) => mutants::try_sample(audit, &repository, count)?,
        None if audit.variants => variants::try_all(audit, &repository)?,
        None if audit.table => table::try_faults(audit, &repository)?,
        None => try_faults(audit, &repository)?,
    };
    print(&report.text);
    eprintln!("took {:.0} s", began.elapsed().as_secs_f64());
    if let Some(file) = &audit.json {
        std::fs::write(file, format!("{:#}\n", report.json))
            .map_err(|e| format!("--json {}: {e}", file.display()))?;
    }
    Ok(u8::from(report.has_problems))
}

fn workers() -> usize {
    WORKERS * available_parallelism().map_or(1, usize::from)
}

/// Tries the listed faults. A node that does not start is a problem, and so is a fault that is
/// not found, unless the detection table already counts it as a miss over UDP.
fn try_faults(audit: &Audit, repository: &Path) -> Result<Report, String> {
    let faults = audit.select_faults(audit::read(repository)?)?;
    let omitted = audit.omitted_placeholders()?;
    let cases = cases::quick(1);
    let find_all = |runs: Vec<Trial>| {
        let done = AtomicUsize::new(0);
        let findings = in_parallel(&runs, workers(), |(way, index)| {
            let fault = index.map(|index| &faults[index]);
            // The node without a fault must pass every case that a broken node runs.
            let tried = fault.map_or(faults.as_slice(), std::slice::from_ref);
            let is_wanted = |case: &&Case| {
                !audit.own_cases
                    || case.id.starts_with(CASE_PREFIX)
                    || tried.iter().any(|fault| fault.is_own_case(case))
            };
            let cases: Vec<&Case> = cases.iter().filter(is_wanted).collect();
            let found = audit::find(repository, &cases, *way, fault, &omitted);
            let count = done.fetch_add(1, Ordering::Relaxed) + 1;
            let name = fault.map_or("no fault", |fault| &fault.name);
            let result = match &found {
                Ok(FirstFailure { case: Some(case), names_first, .. }) => format!(
                    "{case} fails, {} is first",
                    names_first.as_deref().unwrap_or("nothing")
                ),
                Ok(FirstFailure { is_partial: true, .. }) => "the profile is partial".to_owned(),
                Ok(_) => "no case fails".to_owned(),
                Err(_) => "error".to_owned(),
            };
            eprintln!("{count}/{} {way:?}: {name}: {result}", runs.len());
            ((*way, *index), found)
        });
        findings.into_iter().collect::<Findings>()
    };
    let all = 0..faults.len();
    let mut runs = Vec::new();
    for node in audit.node.map_or(Base::ALL.to_vec(), |node| vec![node]) {
        let shows_it = |index: &usize| faults[*index].is_for(node) && is_visible(&faults[*index]);
        runs.extend(plan(Way::Udp(node), all.clone().filter(shows_it)));
    }
    if audit.adapter {
        runs.extend(plan(Way::Adapter, all.clone()));
    }
    let mut findings = find_all(runs);
    // A node need not offer an optional feature, so a missing placeholder may hide a fault in that
    // feature. Such a fault is one that the feature's own cases find if nothing is left out.
    let conditional: Vec<&Case> = cases.iter().filter(|case| case.is_conditional).collect();
    findings.retain(|(way, index), found| {
        let is_in_optional_feature = |index: usize| {
            audit::find(repository, &conditional, *way, Some(&faults[index]), &[])
                .is_ok_and(|found| found.case.is_some())
        };
        let is_hidden = !omitted.is_empty() && *found == Ok(FirstFailure::default());
        !(is_hidden && index.is_some_and(is_in_optional_feature))
    });
    if audit.adapter {
        let missed = all.filter(|index| !is_found(&findings, *index));
        let clusters = find_all(plan(Way::Clusters, missed));
        findings.extend(clusters);
    }
    let rows = faults.iter().enumerate().map(|(index, fault)| row(index, fault, &findings));
    let mut misses = detection::read(repository)?;
    misses.retain(|row| !row.is_caught_over_udp(&cases));
    let problems = problems(&faults, &findings, &misses);
    Ok(Report {
        text: render(&faults, &findings, &problems),
        json: rows.collect(),
        has_problems: !problems.is_empty(),
    })
}

impl Audit {
    fn omitted_placeholders(&self) -> Result<Vec<&'static str>, String> {
        let mut omitted = Vec::new();
        for pattern in &self.without {
            let matching: Vec<_> = audit::optional_placeholders(pattern).collect();
            if matching.is_empty() {
                return Err(format!(
                    "--without '{pattern}' matches no optional placeholder; `run --help` lists them"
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
        select(&mut wanted, &self.faults, |it| [&it.name, &it.breaks]).map_err(|pattern| {
            let node = if self.node.is_some() { " for this --node" } else { "" };
            format!("--fault '{pattern}' matches no fault in {}{node}", audit::DIRECTORY)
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
    items.retain(|item| patterns.is_empty() || patterns.iter().any(|it| is_match(it, item)));
    Ok(())
}

/// The runs for some faults, and one without a fault.
fn plan(way: Way, faults: impl Iterator<Item = usize>) -> Vec<Trial> {
    let mut runs: Vec<Trial> = faults.map(|index| (way, Some(index))).collect();
    if !runs.is_empty() {
        runs.insert(0, (way, None));
    }
    runs
}

/// Whether a case over UDP can show the fault.
fn is_visible(fault: &Fault) -> bool {
    fault.udp.is_none() && fault.survives.is_none()
}

fn is_found(findings: &Findings, index: usize) -> bool {
    results_of(findings, index).any(|found| found.case.is_some())
}

/// Returns the results of the trials of one fault in which the node could be tested.
fn results_of(findings: &Findings, index: usize) -> impl Iterator<Item = &FirstFailure> {
    findings
        .iter()
        .filter(move |((_, fault), _)| *fault == Some(index))
        .filter_map(|(_, found)| found.as_ref().ok())
}

/// Why the audit fails, in one line each.
fn problems(faults: &[Fault], findings: &Findings, known_misses: &[Row]) -> Vec<String> {
    let is_known_miss = |fault| known_misses.iter().any(|row| row.is_about(fault));
    let mut problems = Vec::new();
    let has_adapter = findings.contains_key(&(Way::Adapter, None));
    for ((way, fault), found) in findings {
        match (fault, found) {
            (Some(index), Err(_))
                if *way == Way::Udp(Base::Python) && is_known_miss(&faults[*index]) => {}
            (_, Err(why)) => {
                let name = fault.map_or("no fault", |index| &faults[index].name);
                problems
                    .push(format!("error: {way:?}: the node with `{name}` was not tested: {why}"));
            }
            (None, Ok(FirstFailure { case: Some(case), .. })) => {
                problems.push(format!("{way:?}: {case} fails without any fault; fix that first"))
            }
            _ => {}
        }
    }
    for (index, fault @ Fault { name, survives, .. }) in faults.iter().enumerate() {
        let is_missed = results_of(findings, index).any(|found| !found.is_partial)
            && (has_adapter || !is_known_miss(fault));
        match (is_found(findings, index), survives) {
            (true, Some(_)) => problems.push(format!("`{name}` is found: remove its `survives`")),
            (false, None) if is_missed => problems.push(format!(
                "no case finds `{name}`: add one, or record the miss with --table --update"
            )),
            _ => {}
        }
    }
    problems
}

fn row(index: usize, fault: &Fault, findings: &Findings) -> Value {
    let found = |way| {
        let (found, error) = match findings.get(&(way, Some(index))) {
            Some(Ok(found)) => (found.clone(), None),
            Some(Err(why)) => (FirstFailure::default(), Some(why)),
            None => (FirstFailure::default(), None),
        };
        with(json!(found), "error", json!(error))
    };
    json!({
        "fault": fault.name, "breaks": fault.breaks, "survives": fault.survives,
        "notVisibleOverUdp": fault.udp, "udp": found(Way::Udp(Base::Python)),
        "go": found(Way::Udp(Base::Go)), "adapter": found(Way::Adapter), "clusters": found(Way::Clusters),
    })
}

fn render(faults: &[Fault], findings: &Findings, problems: &[String]) -> String {
    let columns = [
        (Way::Udp(Base::Python), "Python"),
        (Way::Udp(Base::Go), "Go"),
        (Way::Adapter, "Python, adapter"),
        (Way::Clusters, "Python, model and clusters"),
    ];
    let columns = columns.into_iter().filter(|(way, _)| findings.contains_key(&(*way, None)));
    let columns: Vec<(Way, &str)> = columns.collect();
    let mut table = Table::new();
    table.load_style(presets::ASCII_MARKDOWN);
    table
        .set_header(["breaks", "fault"].into_iter().chain(columns.iter().map(|(_, title)| *title)));
    let mut summary = String::new();
    let is_named = |fault: &Fault, found: &FirstFailure| {
        found.names_first.as_ref().is_some_and(|first| fault.breaks(first))
    };
    for (index, fault) in faults.iter().enumerate() {
        let cells = columns.iter().map(|(way, _)| match findings.get(&(*way, Some(index))) {
            None => "",
            Some(Err(_)) => "error",
            Some(Ok(found)) if found.is_partial => "partial",
            Some(Ok(found)) if found.case.is_none() => "✗",
            Some(Ok(found)) if is_named(fault, found) => "✓",
            Some(Ok(found)) => found.names_first.as_deref().unwrap_or("another"),
        });
        table.add_row([fault.breaks.as_str(), &fault.name].into_iter().chain(cells));
    }
    for (way, title) in columns {
        let tried = faults.iter().enumerate().filter_map(|(index, fault)| {
            findings.get(&(way, Some(index))).map(|found| (fault, found))
        });
        let tried: Vec<_> = tried.collect();
        let count = |is_counted: &dyn Fn(&Fault, &FirstFailure) -> bool| {
            tried
                .iter()
                .filter(|(fault, found)| found.as_ref().is_ok_and(|it| is_counted(fault, it)))
                .count()
        };
        let (found, named) = (count(&|_, found| found.case.is_some()), count(&is_named));
        let partial = match count(&|_, found| found.is_partial) {
            0 => String::new(),
            partial => format!(", {partial} with a partial verdict"),
        };
        // Percentages are rounded down, so that 100% means all.
        let percent = |part: usize| 100 * part / tried.len().max(1);
        let _ = writeln!(
            summary,
            "{title}: {} faults, {found} ({} %) found, {named} ({} %) named first{partial}",
            tried.len(),
            percent(found),
            percent(named),
        );
    }
    let hidden = faults.iter().filter(|fault| !is_visible(fault)).count();
    if hidden > 0 && !findings.contains_key(&(Way::Adapter, None)) {
        let _ = writeln!(summary, "{hidden} faults need an adapter; --adapter tries them too");
    }
    let problems: String = problems.iter().map(|problem| format!("{problem}\n")).collect();
    format!("{table}\n{problems}{summary}")
}
