//! The detection table: which test cases, and which checks of the model, catch each fault.
//!
//! The table is committed, so a change that blunts a case or a check shows up as a changed row.

use std::collections::BTreeSet;
use std::path::Path;

use conformance_runner::cases::{Case, Level, Needs};
use conformance_runner::implementation::Implementation;
use conformance_runner::implementation::adapter::in_process::RustInProcess;
use conformance_runner::implementation::adapter::prefetch::StatePrefetcher;
use conformance_runner::run;
use conformance_runner::sequences::{
    Detail, End, Sequence, Subject, can_fail_requirement, fixed_small_sequences,
};
use conformance_runner::spec::requirements::RequirementId;

use super::{Base, Copy, Fault, START, Silent, Way, allow_for_load, find, is_finding};

/// The table's file, relative to the repository.
pub(crate) const FILE: &str = "conformance/audit/detection.tsv";

const HEADER: &str = "breaks\tfault\tadapter cases\tmodel checks\tother case";

/// The cell of a column whose cases or checks were not tried on the fault.
const NOT_TRIED: &str = "-";
/// The cell of a column whose cases or checks all passed.
const NOTHING: &str = "none";

/// To save time, a fault that an adapter case catches gets only this many sequences, unless its row
/// would lose a check.
const MAX_SEQUENCES: usize = 14;
/// A fault gets no further sequence once this many have failed.
const FAILED_SEQUENCES: usize = 2;

/// What catches one fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Row {
    breaks: String,
    fault: String,
    /// The adapter cases of the broken requirement that catch the fault, without that requirement's
    /// id.
    cases: Vec<String>,
    /// The checks that fail, in the order in which they first do. `None` if the model has no check
    /// for the broken requirement.
    checks: Option<Vec<String>>,
    /// A case that catches the fault over UDP. If there is none, any other case that catches it.
    other_case: Option<String>,
}

impl Row {
    /// Runs the adapter cases and the model on the Python node with the fault. Unlike the cases over
    /// UDP, they give the same results in each run.
    pub(crate) fn measure(
        repository: &Path,
        suite: &[Case],
        sequences: &Sequences,
        fault: &Fault,
        committed: Option<&Self>,
    ) -> Result<Self, String> {
        let mut copy = Copy::new(repository, Some(fault))?;
        allow_for_load(&mut copy.implementation);
        let node = &copy.implementation;

        let mut broken = std::iter::once(&fault.breaks).chain(&fault.also);
        let is_modeled = broken.any(|id| can_fail_requirement(id));
        let cases = failed_cases(node, suite, fault)?;
        let recorded = committed.and_then(Self::checks).unwrap_or_default();
        let play = |count| failed_checks(node, sequences.ordered_for(fault).take(count), recorded);

        let checks = if !is_modeled {
            None
        } else if cases.is_empty() {
            Some(play(usize::MAX)?)
        } else {
            let first = play(MAX_SEQUENCES)?;
            let loses_check = recorded.iter().any(|check| !first.contains(check));
            Some(if loses_check { play(usize::MAX)? } else { first })
        };
        Ok(Self {
            breaks: fault.breaks.clone(),
            fault: fault.name.clone(),
            cases,
            checks,
            other_case: None,
        })
    }

    /// Keeps the other case of the committed row if that case still catches the fault. A new search
    /// would be slower, and on a busy machine it could find another case first.
    pub(crate) fn with_other_case_of(
        self,
        committed: Option<&Self>,
        repository: &Path,
        suite: &[Case],
        fault: &Fault,
    ) -> Result<Self, String> {
        let Some(id) = committed.and_then(|row| row.other_case.as_ref()) else { return Ok(self) };
        let is_named = |case: &&Case| match id.as_str() {
            START => case.level == Level::Basic && case.needs == Needs::Wire,
            id => case.id == id,
        };
        let named = Vec::from_iter(suite.iter().filter(is_named));
        let ways = [Way::Udp(Base::Python), Way::Clusters, Way::Adapter];
        let other_case = first_failure(repository, fault, ways.map(|way| (way, &named[..])))?;
        Ok(Self { other_case, ..self })
    }

    /// Searches for a case over UDP, and then for any case unless one has caught the fault.
    pub(crate) fn with_other_case(
        self,
        repository: &Path,
        suite: &[Case],
        fault: &Fault,
    ) -> Result<Self, String> {
        if self.is_caught_over_udp(suite) || fault.survives.is_some() {
            return Ok(self);
        }

        let all = Vec::from_iter(suite.iter().filter(|case| !case.is_optional));
        let own = Vec::from_iter(all.iter().copied().filter(|case| fault.is_own_case(case)));
        // Try UDP even if the fault's `udp` field says that no peer can see it, because that field
        // can be wrong.
        let over_udp = [(Way::Udp(Base::Python), &own[..])];
        let slower = [(Way::Clusters, &own[..]), (Way::Adapter, &all)];
        let other_case = if self.is_caught() {
            // A fault can make the process exit at once, which counts as a miss.
            first_failure(repository, fault, over_udp).unwrap_or_default().or(self.other_case)
        } else {
            first_failure(repository, fault, over_udp.into_iter().chain(slower))?
        };
        Ok(Self { other_case, ..self })
    }

    pub(crate) fn is_caught_over_udp(&self, suite: &[Case]) -> bool {
        let is_named = |case: &&Case| Some(&case.id) == self.other_case.as_ref();
        self.other_case.as_deref() == Some(START)
            || suite.iter().find(is_named).is_some_and(|case| case.needs == Needs::Wire)
    }

    /// Returns whether a test case catches the fault. The model's checks do not count, because a
    /// change to its generator can lose a rare situation.
    pub(crate) fn is_caught(&self) -> bool {
        !self.cases.is_empty() || self.other_case.is_some()
    }

    pub(crate) fn is_about(&self, fault: &Fault) -> bool {
        self.breaks == fault.breaks && self.fault == fault.name
    }

    /// The model's failed checks, if the model was tried on the fault.
    pub(crate) fn checks(&self) -> Option<&[String]> {
        self.checks.as_deref()
    }

    /// The row as a line of the table.
    pub(crate) fn line(&self) -> String {
        let list =
            |items: &[String]| if items.is_empty() { NOTHING.to_owned() } else { items.join(" ") };
        let checks = self.checks().map_or(NOT_TRIED.to_owned(), list);
        let other_case = self.other_case.as_deref().unwrap_or(NOT_TRIED);
        [&self.breaks, &self.fault, &list(&self.cases), &checks, other_case].join("\t")
    }

    fn parse(line: &str) -> Option<Self> {
        let [breaks, fault, cases, checks, other_case] = Vec::from_iter(line.split('\t'))[..]
        else {
            return None;
        };

        let list = |cell: &str| {
            Vec::from_iter(cell.split(' ').filter(|item| *item != NOTHING).map(str::to_owned))
        };
        Some(Self {
            breaks: breaks.to_owned(),
            fault: fault.to_owned(),
            cases: list(cases),
            checks: (checks != NOT_TRIED).then(|| list(checks)),
            other_case: (other_case != NOT_TRIED).then(|| other_case.to_owned()),
        })
    }
}

/// Runs the trials in order, and returns the id of the first case that fails.
fn first_failure<'a>(
    repository: &Path,
    fault: &Fault,
    trials: impl IntoIterator<Item = (Way, &'a [&'a Case])>,
) -> Result<Option<String>, String> {
    for (way, cases) in trials {
        if let Some(case) = find(repository, cases, way, Some(fault), &[])?.case {
            return Ok(Some(case));
        }
    }
    Ok(None)
}

/// Runs the fault's own adapter cases, and returns the names of those that catch it.
fn failed_cases(
    node: &Implementation,
    suite: &[Case],
    fault: &Fault,
) -> Result<Vec<String>, String> {
    let is_wanted = |case: &&Case| {
        matches!(case.needs, Needs::Codec | Needs::Core)
            && !case.is_optional
            && fault.is_own_case(case)
    };
    let cases = Vec::from_iter(suite.iter().filter(is_wanted));
    if cases.is_empty() {
        return Ok(Vec::new());
    }

    let results = run::run(std::slice::from_ref(node), &cases, 1, &Silent);
    if results.outcomes.is_empty()
        && let Some(part) = results.not_run.iter().find(|part| !part.asked)
    {
        return Err(part.why.clone());
    }

    let failed = results.outcomes.iter().filter(|outcome| is_finding(outcome, fault.is_advisory()));
    let ids = failed.filter_map(|outcome| outcome.case.split_once('/'));
    let mut names = Vec::from_iter(ids.map(|(_requirement, name)| name.to_owned()));
    names.sort();
    Ok(names)
}

/// The fixed small sequences, each with the requirements that it exercises on the Rust node.
pub(crate) struct Sequences(Vec<(Sequence, BTreeSet<RequirementId>)>);

impl Sequences {
    pub(crate) fn new() -> Result<Self, String> {
        let mut adapter = RustInProcess::default();
        let mut subject = Subject::new(&mut adapter).map_err(|error| error.to_string())?;
        let with_requirements = |sequence: Sequence| {
            let reached = subject.trial(&sequence, Detail::None).played.reached;
            (sequence, reached.iter().map(|check| check.requirement()).collect())
        };
        Ok(Self(fixed_small_sequences().map(with_requirements).collect()))
    }

    /// Returns the sequences, starting with those that exercise the fault's requirement.
    fn ordered_for(&self, fault: &Fault) -> impl Iterator<Item = &Sequence> {
        let mut all = Vec::from_iter(&self.0);
        all.sort_by_key(|(_, reached)| !reached.iter().any(|id| *id == fault.breaks.as_str()));
        all.into_iter().map(|(sequence, _)| sequence)
    }
}

/// Plays sequences without shrinking them, and returns the checks that fail. Stops as soon as those
/// are the `recorded` checks.
fn failed_checks<'a>(
    node: &Implementation,
    sequences: impl Iterator<Item = &'a Sequence>,
    recorded: &[String],
) -> Result<Vec<String>, String> {
    let mut adapter = node.adapter()?;
    let mut adapter = StatePrefetcher::new(adapter.as_mut());
    let mut subject = Subject::new(&mut adapter).map_err(|error| error.to_string())?;

    let mut checks = Vec::new();
    let mut failed = 0;
    for sequence in sequences {
        let name = match subject.trial(sequence, Detail::None).end {
            End::Violated(finding) => finding.check.to_string().replacen("MGP1-", "", 1),
            End::Failed(error) => return Err(error.to_string()),
            End::Done | End::OutOfRequests | End::Declined(_) => continue,
        };
        if !checks.contains(&name) {
            checks.push(name);
        }
        failed += 1;
        if failed == FAILED_SEQUENCES || checks == recorded {
            break;
        }
    }
    Ok(checks)
}

/// Reads the committed table.
pub(crate) fn read(repository: &Path) -> Result<Vec<Row>, String> {
    let text = std::fs::read_to_string(repository.join(FILE))
        .map_err(|error| format!("{FILE}: {error}"))?;
    let parse = |(index, line)| {
        Row::parse(line)
            .ok_or_else(|| format!("{FILE}:{}: expected five columns; restore the file", index + 1))
    };
    text.lines().enumerate().skip(1).map(parse).collect()
}

/// Writes the first row for each fault, in the order of the faults.
pub(crate) fn write(repository: &Path, faults: &[Fault], rows: &[Row]) -> Result<(), String> {
    let rows = faults.iter().filter_map(|fault| rows.iter().find(|row| row.is_about(fault)));
    let text = rows.fold(format!("{HEADER}\n"), |text, row| text + &row.line() + "\n");
    std::fs::write(repository.join(FILE), text).map_err(|error| format!("{FILE}: {error}"))
}

#[cfg(test)]
mod tests {
    use conformance_runner::implementation::build::checkout;
    use conformance_runner::oracle::model::VETTED;

    use super::*;

    const ADVICE: &str = "see conformance/audit/README.md";

    fn table() -> (Vec<Fault>, Vec<Row>) {
        let repository = checkout().unwrap();
        (crate::read(&repository).unwrap(), read(&repository).unwrap())
    }

    #[test]
    fn every_fault_has_a_row_in_which_a_written_case_catches_it() {
        let (faults, rows) = table();
        let has_row = |fault: &Fault| {
            rows.iter()
                .any(|row| row.is_about(fault) && row.is_caught() == fault.survives.is_none())
        };
        let wrong =
            Vec::from_iter(faults.iter().filter(|fault| !has_row(fault)).map(|fault| &fault.name));
        assert!(wrong.is_empty(), "{ADVICE}: {wrong:#?}");
        assert_eq!(rows.len(), faults.len());
    }

    #[test]
    fn no_fault_that_a_peer_has_seen_has_an_excuse() {
        let (faults, rows) = table();
        let suite = conformance_runner::cases::quick(1);
        let is_seen = |fault: &&Fault| {
            rows.iter().any(|row| row.is_about(fault) && row.is_caught_over_udp(&suite))
        };
        let excused = faults.iter().filter(|fault| fault.udp.is_some());
        let wrong = Vec::from_iter(excused.filter(is_seen).map(|fault| &fault.name));
        assert!(wrong.is_empty(), "remove the field `udp` of {wrong:#?}");
    }

    #[test]
    fn every_check_that_can_fail_a_run_has_a_fault_that_makes_it_fire() {
        let (_, rows) = table();
        let fired = Vec::from_iter(rows.iter().filter_map(Row::checks).flatten());
        let idle =
            Vec::from_iter(VETTED.iter().filter(|check| !fired.iter().any(|name| name == *check)));
        assert!(idle.is_empty(), "{ADVICE}: {idle:#?}");
    }
}
