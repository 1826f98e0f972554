//! The report in a terminal: most problems in brief, the matrix, the verdicts, the groups of
//! failures, the first problem of each implementation, and a last line of totals.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use console::Style;

use super::block::block;
use super::crash::{self, CrashKind};
use super::description::{describe, describe_on, heading};
use super::facts::{self, Depth};
use super::groups::{self, Group};
use super::standing::{ProfileRow, Standing, further_not_run};
use super::{Screen, adapter, in_order, matrix, printable, shorten, trace};
use crate::run::{
    Conformance, Mode, NotRun, Outcome, OutcomeStatus, Part, Results, Retry, StatusCounts,
};
use crate::verdict::Verdict;

pub use super::progress::Ticker;

/// The number of problems that a terminal or a summary describes. Hundreds of problems can have one
/// cause, which is among the first.
pub(super) const MAX_SHOWN: usize = 10;

/// The number of problems that a terminal describes however large its groups are. If many failures
/// have one difference, the others often come from the same bug.
const MIN_SHOWN: usize = 3;

/// The number of test cases that a note names.
const MAX_NAMED: usize = 2;

/// The number of characters in a line of a note.
const NOTE_WIDTH: usize = 600;
/// The number of lines in the note about a stale known failure.
const STALE_LINES: usize = 5;
/// The number of lines with details below the reason for a skip.
const SKIP_DETAIL_LINES: usize = 12;

// The number of characters to which a terminal shortens other texts.
const MAX_KNOWN_REASON: usize = 150;
/// A datagram of the usual 1,400 bytes fits into a step of a pass.
const MAX_STEP: usize = 1_500;
const MAX_UNCONFIRMED: usize = 300;

/// Describes an outcome in full. Returns `None` if the test case passed or was skipped.
pub fn problem(outcome: &Outcome) -> Option<String> {
    outcome.is_problem().then(|| describe(outcome, Depth::Full))
}

/// Describes the first problem, and then lists the groups of failures.
pub fn first_problem(results: &Results) -> Option<String> {
    let first = describe(problems_of(results).first()?, Depth::Normal);
    Some(first + &Screen::default().fill("", &groups::lines(results).join("\n")))
}

/// Renders the whole report for a file or a pipe, without colors.
pub fn render(results: &Results) -> String {
    let screen = Screen { width: None, has_colors: false };
    Layout { screen, ..Layout::default() }.render(results)
}

/// Which test cases the reader is interested in.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Focus {
    /// The whole run. Problems come with the matrix.
    #[default]
    WholeRun,
    /// The test cases that the reader named. There is no matrix.
    NamedCases,
}

/// How to render the report.
#[derive(Debug, Clone, Copy, Default)]
pub struct Layout {
    /// Where the report goes.
    pub screen: Screen,
    /// What the reader is interested in.
    pub focus: Focus,
    /// Whether the run saves the datagrams and logs that the report leaves out.
    pub saves_evidence: bool,
    /// Whether the report follows the progress in the same stream, and so need not repeat it.
    pub follows_progress: bool,
}

/// The sections about the problems of a run.
struct Descriptions {
    /// The first problem of each implementation, at length.
    leading: Vec<String>,
    /// The mistakes in adapters, and the problems that are neither first nor in a group.
    others: Vec<String>,
}

impl Layout {
    /// Renders the whole report. The last line counts the test cases, and is green only if the exit
    /// status is 0.
    pub fn render(self, results: &Results) -> String {
        let Self { screen, .. } = self;
        let problems = problems_of(results);
        let is_green = results.exit_status() == 0;
        // Only a few lines follow the description of a sole problem among named cases.
        let is_short = self.focus == Focus::NamedCases && problems.len() == 1;

        let Descriptions { others, leading } = self.descriptions(results, &problems);
        let mut sections = self.passes(results);
        sections.extend(others);
        let (early, late) = if is_short { (leading, Vec::new()) } else { (Vec::new(), leading) };
        sections.extend(early);

        let mut notes = remarks(results, screen);
        match results.mode {
            // The matrix is the verdict of `interop`, and has the reasons for skipped scenarios.
            Mode::Interop => sections.push(matrix::of_scenarios(results, screen)),
            Mode::Run => {
                if !is_green {
                    sections.push(self.overview(results));
                }
                notes += &skipped(results, screen);
            }
        }
        sections.push(screen.fill("", &notes));

        let verdicts = verdicts(results, screen) + &unchecked_clauses(results);
        // The replay command of a sole test case does the same.
        let is_sole_case = is_short && results.outcomes.len() == 1;
        let reruns = if is_green || is_sole_case { String::new() } else { reruns(results) };
        let ending = reruns + &self.last_line(results);
        if late.is_empty() {
            sections.push(verdicts + &ending);
        } else {
            // What the reader needs first belongs on the last screen.
            sections.extend([verdicts, self.groups(results)]);
            sections.extend(late);
            sections.push(ending);
        }

        sections.retain(|section| !section.is_empty());
        sections.join("\n")
    }

    /// Renders the problems and the notes, without verdicts and totals.
    pub(crate) fn render_problems(self, results: &Results) -> String {
        let Descriptions { others, leading } = self.descriptions(results, &problems_of(results));
        let mut sections = [leading, others, vec![self.groups(results)]].concat();
        let notes = remarks(results, self.screen) + &skipped(results, self.screen);
        sections.push(self.screen.fill("", &notes));
        sections
            .into_iter()
            .filter(|section| !section.is_empty())
            .map(|section| section + "\n")
            .collect()
    }

    /// Renders the totals. Scripts read this line, so it is never wrapped.
    pub(crate) fn last_line(self, results: &Results) -> String {
        let style =
            if results.exit_status() == 0 { Style::new().green() } else { Style::new().red() };
        format!("{}\n", style.force_styling(self.screen.has_colors).apply_to(totals(results)))
    }

    /// Shows the steps of each test case that has passed, if the run has kept them.
    fn passes(self, results: &Results) -> Vec<String> {
        let kept = |outcome: &&Outcome| {
            outcome.script.is_some() && outcome.status() == OutcomeStatus::Pass
        };
        let describe = |outcome: &Outcome| {
            let lines = trace::lines_of_pass(outcome).join("\n");
            let facts = [("steps", self.screen.clip(&lines, usize::MAX, MAX_STEP))];
            block(self.screen, &heading(outcome), if lines.is_empty() { &[] } else { &facts })
        };
        results.outcomes.iter().filter(kept).map(describe).collect()
    }

    fn descriptions(self, results: &Results, problems: &[&Outcome]) -> Descriptions {
        let leading = self.leading(results, problems);
        let groups = Group::all(results);
        let is_elsewhere = |outcome: &Outcome| {
            leading.iter().any(|first| std::ptr::eq(*first, outcome))
                || groups.iter().any(|group| group.contains(outcome))
        };
        let others = Vec::from_iter(problems.iter().copied().filter(|it| !is_elsewhere(it)));
        let grouped = groups.iter().map(Group::size).sum();
        let most = MAX_SHOWN.saturating_sub(grouped).max(MIN_SHOWN);
        let room = most.saturating_sub(leading.len()).min(others.len());
        let (shown, counted) = others.split_at(room);

        let mut sections = self.diagnoses(results, problems.len());
        let mut rest = String::new();
        for outcome in shown {
            if !is_described(outcome) {
                let reason = outcome.known_failure.as_deref().unwrap_or_default();
                let reason = self.screen.clip(reason, 1, MAX_KNOWN_REASON);
                rest += &block(self.screen, &heading(outcome), &[("known", reason)]);
            } else if CrashKind::of(outcome).is_some() {
                sections.push(self.describe(outcome, results, Depth::Normal));
            } else {
                sections.push(self.describe(outcome, results, Depth::Brief));
            }
        }

        rest += &self.screen.fill("", &self.screen.clip(&self::others(counted), 1, NOTE_WIDTH));
        let described = problems.iter().filter(|outcome| is_described(outcome)).count();
        if described > 1 && !self.saves_evidence {
            rest += "For all datagrams and logs, add --html FILE or --bundle DIR.\n";
        }
        sections.push(rest);

        let at_length = |outcome: &&Outcome| self.describe(outcome, results, Depth::Normal);
        Descriptions { leading: leading.iter().map(at_length).collect(), others: sections }
    }

    /// Returns the first problem of each implementation, and of all clusters together. A problem
    /// that fails the run comes before a warning.
    fn leading<'a>(self, results: &Results, problems: &[&'a Outcome]) -> Vec<&'a Outcome> {
        let mut leading = Vec::from_iter(problems.iter().copied().filter(|it| is_described(it)));
        leading
            .sort_by_key(|it| matches!(it.status(), OutcomeStatus::Warning | OutcomeStatus::Known));
        keep_first_of_each(&mut leading, |it| it.cluster.is_none().then_some(&it.implementation));

        // A second description under the same rule would tell the reader little.
        for first in &mut leading {
            let is_alike = |other: &&&Outcome| {
                other.implementation == first.implementation
                    && other.violated().first() == first.violated().first()
                    && self.was_described(other, results)
            };
            *first = problems.iter().find(is_alike).unwrap_or(first);
        }
        leading
    }

    /// Returns whether the progress has described a problem where the reader sees it.
    fn was_described(self, outcome: &Outcome, results: &Results) -> bool {
        self.follows_progress
            && results.announced.contains(&describe_on(self.screen, outcome, Depth::Normal))
    }

    /// Describes a problem, unless the progress has done so.
    fn describe(self, outcome: &Outcome, results: &Results, depth: Depth) -> String {
        let is_sole = results.outcomes.iter().filter(|other| other.is_problem()).count() == 1;

        let text = if !self.was_described(outcome, results) {
            describe_on(self.screen, outcome, depth)
        } else if is_sole && self.focus == Focus::NamedCases {
            String::new()
        } else {
            // The description may have scrolled away.
            let heading = format!("{} is described above", heading(outcome));
            block(self.screen, &heading, &[("replay", facts::replay_command(outcome))])
        };
        text + &self.same_crash(outcome, results)
    }

    fn groups(self, results: &Results) -> String {
        let leading = self.leading(results, &problems_of(results));
        let line = |group: &Group<'_>| self.screen.fill("", &group.line(&leading, self.screen));
        Group::all(results).iter().map(line).collect()
    }

    /// Describes the mistakes in adapters, unless the progress has just shown them.
    fn diagnoses(self, results: &Results, problems: usize) -> Vec<String> {
        if self.follows_progress && problems == 1 && !results.announced.is_empty() {
            return Vec::new();
        }
        adapter::diagnoses(results, self.screen)
    }

    /// Counts the other test cases that ended with the crash of this outcome, if there are any.
    fn same_crash(self, outcome: &Outcome, results: &Results) -> String {
        let others = crash::other_cases(outcome, &results.outcomes);
        if others.is_empty() {
            return String::new();
        }
        let names = name_some(others.into_iter().map(str::to_owned));
        self.screen
            .fill("", &format!("{} crashed in the same way in {names}.", outcome.implementation))
    }

    /// Says what each adapter calls itself, and in which requirement groups the problems are.
    fn overview(self, results: &Results) -> String {
        let descriptions = results.descriptions.iter();
        let mut text: String = descriptions
            .map(|(name, says)| self.screen.fill("", &format!("{name}: {says}")))
            .collect();
        if self.focus == Focus::WholeRun {
            text += &matrix::of_problems(results, self.screen);
        }
        text
    }
}

/// Returns whether a problem is described, and not only named.
fn is_described(outcome: &Outcome) -> bool {
    outcome.status() != OutcomeStatus::Known || outcome.invocation.options.is_verbose
}

/// Removes each item that has the same key as an earlier item.
fn keep_first_of_each<T: Copy, K: Ord>(items: &mut Vec<T>, key: impl Fn(T) -> K) {
    let mut seen = BTreeSet::new();
    items.retain(|item| seen.insert(key(*item)));
}

/// Offers the commands that rerun the recorded failures.
fn reruns(results: &Results) -> String {
    let offer = |rerun| printable(&format!("To rerun what failed: {} {rerun}\n", facts::program()));
    results.reruns.iter().map(offer).collect()
}

/// Returns the problems in the order of the report, with one outcome for each crash.
fn problems_of(results: &Results) -> Vec<&Outcome> {
    let mut crashes = Vec::new();
    let mut problems = Vec::new();
    for outcome in in_order(results).into_iter().filter(|outcome| outcome.is_problem()) {
        let crash = CrashKind::of(outcome);
        if crash.as_ref().is_none_or(|crash| !crashes.contains(crash)) {
            crashes.extend(crash);
            problems.push(outcome);
        }
    }
    problems
}

/// Returns the [`remarks`], what the generated sequences exercised, and the skipped test cases.
pub(super) fn notes(results: &Results) -> String {
    let file = Screen::default();
    printable(&(remarks(results, file) + &exercised(results) + &skipped(results, file)))
}

/// Lists what did not run, outdated known failures, warnings and retries.
fn remarks(results: &Results, screen: Screen) -> String {
    let mut notes = not_run(results);
    for stale in results.stale.iter().take(MAX_SHOWN) {
        let _ = writeln!(notes, "{}", screen.clip(&stale.to_string(), STALE_LINES, NOTE_WIDTH));
    }
    if let more @ 1.. = results.stale.len().saturating_sub(MAX_SHOWN) {
        let _ =
            writeln!(notes, "{more} more known failures are out of date; --json FILE lists them");
    }

    for warning in results.warnings() {
        let _ = writeln!(notes, "warning: {warning}");
    }
    for (outcome, retry) in results.retried() {
        let _ = writeln!(notes, "passed after a retry: {}", retried(outcome, retry));
    }
    for (outcome, first) in results.unconfirmed().filter(|(outcome, _)| !outcome.is_blocked()) {
        let title = outcome.title();
        let summary = shorten(&first.summary(), screen.limit(MAX_UNCONFIRMED));
        let _ = writeln!(notes, "not confirmed: {title}. One attempt ended with: {summary}.");
    }
    notes
}

/// Says for each implementation how many requirements the generated sequences exercised.
fn exercised(results: &Results) -> String {
    let mut counts: BTreeMap<&str, BTreeMap<&str, u64>> = BTreeMap::new();
    for outcome in &results.outcomes {
        for (requirement, count) in &outcome.checked.sequences {
            let counts = counts.entry(&outcome.implementation).or_default();
            *counts.entry(requirement.as_str()).or_default() += count;
        }
    }

    let describe = |(name, counts): (&&str, &BTreeMap<&str, u64>)| {
        let all = counts.len();
        let often = counts.values().filter(|count| **count >= 10).count();
        format!(
            "{name}: generated sequences exercised {all} requirements, {often} of them at least \
             ten times; --json FILE has the counts\n"
        )
    };
    counts.iter().map(describe).collect()
}

/// Describes a pass after a retry in one line.
pub(super) fn retried(outcome: &Outcome, retry: &Retry) -> String {
    format!("{}. The first attempt {}.", outcome.title(), retry.first_failure.trim_end_matches('.'))
}

/// Says where each implementation stands, lists the verdicts of its profiles, and accounts for its
/// test cases.
fn verdicts(results: &Results, screen: Screen) -> String {
    let covered = results.coverage.iter().map(|coverage| &coverage.implementation);
    let assessed = results.profiles.iter().map(|profile| &profile.implementation);
    let mut names = Vec::from_iter(covered.chain(assessed));
    keep_first_of_each(&mut names, |name| name);

    let mut text = String::new();
    for name in names {
        let Standing { summary, profiles, facts } = Standing::of(name, results);
        text += &screen.fill("", summary.unwrap_or(name));
        let (untested, profiles): (Vec<_>, Vec<_>) = profiles
            .into_iter()
            .partition(|row| row.verdict == Conformance::NotTested && row.explanation.is_empty());
        for ProfileRow { profile, verdict, explanation } in profiles {
            let style = match verdict {
                Conformance::Conformant => Style::new().green(),
                Conformance::Partial | Conformance::NotTested => Style::new().yellow(),
                Conformance::Failed => Style::new().red(),
            };
            let verdict = style.force_styling(screen.has_colors).apply_to(verdict.name());
            let row = screen.fill(&format!("  {profile:<14}{verdict:<13}"), &explanation);
            let _ = writeln!(text, "{}", row.trim_end());
        }
        if !untested.is_empty() {
            let names = Vec::from_iter(untested.iter().map(|row| row.profile)).join(", ");
            text += &screen.fill(&format!("  {:<14}", Conformance::NotTested.name()), &names);
        }
        for (label, content) in facts {
            let head = format!("  {label:<14}");
            text += &match label {
                "the rest" | "to add them" => Screen::verbatim(&head, &content),
                // `unchecked_clauses` counts them for all implementations together.
                facts::NOT_CHECKED => continue,
                _ => screen.fill(&head, &content),
            };
        }
    }
    text
}

/// Counts the requirements that have passed only in part, and offers the command that lists them.
fn unchecked_clauses(results: &Results) -> String {
    let ids = BTreeSet::from_iter(results.coverage.iter().flat_map(facts::partly_checked));
    let subject = match ids.len() {
        0 => return String::new(),
        1 => "1 requirement has".to_owned(),
        count => format!("{count} requirements have"),
    };
    let command = format!("{} list --unchecked", facts::program());
    printable(&format!("{subject} a clause that no test case checks; see: {command}\n"))
}

/// Counts the outcomes in one line.
pub(super) fn totals(results: &Results) -> String {
    let StatusCounts { pass, fail, warning, inconclusive, error, known, skipped } =
        StatusCounts::of(results);
    let known = if known > 0 { format!("{known} known failures, ") } else { String::new() };
    let mut text = format!(
        "{pass} passed, {fail} failed, {warning} warnings, {inconclusive} inconclusive, \
         {error} errors, {known}{skipped} skipped, seed {}, {:.1} s",
        results.seed,
        results.took.as_secs_f64(),
    );
    // Without this, the counts of an unsuccessful run would read like a success, and those of an
    // interrupted run would seem complete.
    let hides_status = results.exit_status() != 0 && fail + inconclusive + error == 0;
    if hides_status || results.is_interrupted {
        text += &format!("; {}", results.headline());
    }
    text
}

/// Counts the problems that are not described, by requirement or by scenario, the most frequent
/// first.
pub(super) fn others(problems: &[&Outcome]) -> String {
    if problems.is_empty() {
        return String::new();
    }

    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for outcome in problems {
        let own = outcome.requirements.first().unwrap_or(&outcome.case);
        let scenario = outcome.cluster.as_ref().map(|cluster| cluster.scenario);
        let topic = scenario.or(outcome.violated().first().copied()).unwrap_or(own);
        *counts.entry(topic).or_default() += 1;
    }

    let mut counts = Vec::from_iter(counts);
    counts.sort_by_key(|(_, count)| Reverse(*count));
    let counts = Vec::from_iter(counts.iter().map(|(topic, count)| format!("{topic} ({count})")));
    format!("{} more: {}\n", problems.len(), counts.join(", "))
}

/// Lists the test cases that did not run. Those that the user's options leave out get only a hint.
pub fn not_run(results: &Results) -> String {
    let describe = |part: &NotRun| {
        let NotRun { implementation, what, why, asked, .. } = part;
        if results.mode == Mode::Interop && *what == Part::Everything {
            format!("{implementation} did not take part: {why}\n")
        } else if *asked {
            format!("hint: {implementation}: {why}\n")
        } else {
            format!("NOT RUN {implementation} {what}: {why}\n")
        }
    };
    printable(&further_not_run(results).map(describe).collect::<String>())
}

/// Lists the skipped test cases by reason, the most frequent first. Reasons that differ only in
/// their last word, such as the name of a placeholder, share a line. If a reason has further lines
/// with details, they are shown for one case only.
fn skipped(results: &Results, screen: Screen) -> String {
    #[derive(Default)]
    struct Group<'a> {
        last_words: BTreeSet<&'a str>,
        outcomes: Vec<&'a Outcome>,
    }

    let mut groups: BTreeMap<&str, Group<'_>> = BTreeMap::new();
    for outcome in &results.outcomes {
        if let Verdict::Skipped(why) = outcome.verdict() {
            let why = why.lines().next().unwrap_or_default();
            let (stem, last_word) =
                why.split_at(why.rfind(' ').map_or(why.len(), |space| space + 1));
            let group = groups.entry(stem).or_default();
            group.last_words.insert(last_word);
            group.outcomes.push(outcome);
        }
    }

    let mut groups = Vec::from_iter(groups);
    groups.sort_by_key(|(_, group)| Reverse(group.outcomes.len()));

    let mut text = String::new();
    for (stem, Group { last_words, outcomes }) in groups {
        let name = |outcome: &&Outcome| {
            if results.claims.len() > 1 { outcome.title() } else { outcome.case.clone() }
        };
        let why = list(&Vec::from_iter(last_words), "or");
        let names = name_some(outcomes.iter().map(name));
        let _ = writeln!(text, "{} skipped: {stem}{why} ({names})", outcomes.len());

        let details = |outcome: &&Outcome| {
            outcome.summary().split_once('\n').map(|(_, details)| details.to_owned())
        };
        if let Some(details) = outcomes.iter().find_map(details) {
            let _ = writeln!(text, "{}", screen.clip(&details, SKIP_DETAIL_LINES, NOTE_WIDTH));
        }
    }
    text
}

/// Names the first test cases, and counts the rest.
fn name_some(mut cases: impl Iterator<Item = String>) -> String {
    let mut names = Vec::from_iter(cases.by_ref().take(MAX_NAMED));
    if let more @ 1.. = cases.count() {
        names.push(format!("{more} more"));
    }
    list(&names, "and")
}

/// Joins items as in `a, b or c`.
fn list<T: std::borrow::Borrow<str>>(items: &[T], conjunction: &str) -> String {
    match items {
        [rest @ .., last] if !rest.is_empty() => {
            format!("{} {conjunction} {}", rest.join(", "), last.borrow())
        }
        _ => items.concat(),
    }
}
