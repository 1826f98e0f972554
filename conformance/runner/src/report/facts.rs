//! What a report says about one outcome, as labeled texts. The terminal, Markdown, JUnit, HTML and
//! bundles all show these facts, and differ only in their [`Depth`].

use std::collections::BTreeSet;

use super::trace::{self, ShortFailure};
use super::{Screen, adapter, datagram, shorten};
use crate::cases::Needs;
use crate::implementation::cargo;
use crate::implementation::command::excerpt::Excerpt;
use crate::implementation::command::quote;
use crate::interop::ClusterEvidence;
use crate::notation;
use crate::oracle::{decode, sealed};
use crate::run::{Coverage, Crash, Outcome};
use crate::text::counted;
use crate::trace::{Step, Trace};
use crate::verdict::{Direction, LoggedDatagram, MessageKind, Verdict, Violation};

/// A label and its text, which can have several lines.
pub type Fact = (&'static str, String);

/// The label of the requirements that have a clause without a test case.
pub(super) const NOT_CHECKED: &str = "not checked";

/// The number of characters to which the summary of another attempt is shortened.
const MAX_SUMMARY: usize = 300;

/// The datagrams that a short report shows of one failure.
const SHOWN_DATAGRAMS: usize = 4;

/// How much room a report has for one outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Depth {
    /// About six lines: the rule, the difference and the most telling datagram.
    Brief,
    /// At most about one screen, with the short form of the steps and the replay command.
    Normal,
    /// Everything except the whole transcript.
    Full,
}

impl Depth {
    /// Picks the value for this depth from those for `Brief`, `Normal` and `Full`.
    fn pick(self, limits: [usize; 3]) -> usize {
        limits[self as usize]
    }
}

/// Returns the facts about an outcome.
pub fn of(outcome: &Outcome, depth: Depth, screen: Screen) -> Vec<Fact> {
    let mut facts = of_verdict(outcome, depth, screen);
    if let Some(suspicion) = adapter::suspicion(outcome) {
        facts.insert(0, ("adapter", suspicion));
    }
    if let Some(cluster) = &outcome.cluster
        && outcome.is_problem()
    {
        facts.extend(of_cluster(cluster, outcome.verdict(), depth));
    }
    facts.extend(outcome.known_failure.clone().map(|reason| ("known", reason)));
    facts.extend(outcome.depends_on.explanation().map(|note| ("note", note)));
    facts.extend(outcome.notes().map(|note| ("note", note)));
    facts.extend(of_model(outcome, depth, screen));

    for (label, text) in &mut facts {
        let height = depth.pick([2, 30, usize::MAX]);
        let widths = match *label {
            // They are already shortened, by a rule that keeps the line that failed.
            "steps" | "trace" => continue,
            // Each line is already shortened, by a rule that keeps the type of its message.
            "datagrams" | "about" | "setup" => [usize::MAX; 3],
            _ => [150, 600, usize::MAX],
        };
        *text = screen.clip(text, height, depth.pick(widths));
    }

    facts.extend(logs(outcome, depth, screen));
    if let Some(retry) = &outcome.retry {
        let how = match retry.slowdown {
            1 => "in a later attempt".to_owned(),
            slowdown => format!("with timers {slowdown} times as long"),
        };
        facts.push(("retry", format!("passed {how}")));
    }
    if depth != Depth::Brief {
        facts.extend(of_other_attempts(outcome, screen));
        facts.push(("replay", replay_command(outcome)));
    }

    facts.retain(|(_, text)| !text.is_empty());
    facts
}

/// Returns the facts for a page, which shows the short form of a failure and folds the rest.
pub(super) fn of_page(outcome: &Outcome) -> Vec<Fact> {
    let full = of(outcome, Depth::Full, Screen::default());
    let Verdict::Fail(violation) = outcome.verdict() else { return full };

    let short = of_violation(violation, outcome, Depth::Normal, Screen::PAGE).into_iter();
    let mut facts = Vec::from_iter(adapter::suspicion(outcome).map(|text| ("adapter", text)));
    facts.extend(short.map(|(label, text)| (if label == "trace" { "steps" } else { label }, text)));
    facts.push(("all steps", notation::lines(&violation.trace).join("\n")));

    let own = of_violation(violation, outcome, Depth::Full, Screen::default());
    facts.extend(full.into_iter().filter(|fact| fact.0 != "adapter" && !own.contains(fact)));
    facts.retain(|(_, text)| !text.is_empty());
    facts
}

fn of_verdict(outcome: &Outcome, depth: Depth, screen: Screen) -> Vec<Fact> {
    match outcome.verdict() {
        Verdict::Pass => Vec::new(),
        Verdict::Fail(violation) => of_violation(violation, outcome, depth, screen),
        Verdict::ClusterFailed(summary) => vec![("problem", summary.clone())],
        Verdict::Inconclusive(gap) => {
            vec![
                ("missing", gap.missing.clone()),
                ("waited", gap.waited.clone()),
                ("to do", gap.advice.clone()),
            ]
        }
        Verdict::Error(why) => {
            let datagrams = last(&outcome.datagrams, depth.pick([0, 1, 1]));
            vec![("error", why.clone()), ("datagrams", lines_of(datagrams, depth, screen))]
        }
        Verdict::Skipped(why) => vec![("skipped", why.clone())],
    }
}

/// Returns what the first attempt and the unconfirmed attempts saw, unless the outcome says so too.
fn of_other_attempts(outcome: &Outcome, screen: Screen) -> Vec<Fact> {
    let first = outcome.first_attempt.as_deref();
    let mut facts = Vec::new();
    if let Some(first) = first
        && !is_same_failure(first, outcome)
    {
        facts.push(("first try", shorten(&first.summary(), screen.limit(MAX_SUMMARY))));
    }
    for other in outcome.unconfirmed() {
        if first.is_none_or(|first| *first.verdict() != *other.verdict()) {
            facts.push(("also seen", shorten(&other.summary(), screen.limit(MAX_SUMMARY))));
        }
    }
    facts
}

/// Two attempts that fail in the same way still have other times and ports.
fn is_same_failure(one: &Outcome, other: &Outcome) -> bool {
    match (one.verdict(), other.verdict()) {
        (Verdict::Fail(one), Verdict::Fail(other)) => {
            (one.requirement, &one.difference) == (other.requirement, &other.difference)
        }
        (one, other) => one == other,
    }
}

/// Returns what the totals do not say about the test cases of one implementation.
pub(super) fn of_coverage(coverage: &Coverage) -> Vec<Fact> {
    let Coverage { timelines, timelines_played, rest, .. } = coverage;
    let absent = [
        (coverage.need_adapter, "that only an adapter can run (`--adapter`)"),
        (coverage.need_node, "that only a node command can run (`--wire`)"),
        (coverage.not_started, "that the run did not reach"),
    ];
    let absent = absent.into_iter().filter(|(count, _)| *count > 0);
    let describe = |(count, why)| ("left out", format!("{} {why}", counted(count, "test case")));
    let mut facts = Vec::from_iter(absent.map(describe));

    if let Some(related) = &coverage.related {
        let cases = counted(related.count, "related test case");
        facts.push(("left out", format!("{cases} for the same requirements")));
        facts.push(("to add them", format!("{} {}", program(), related.command)));
    }
    if *timelines > 0 {
        facts.push(("timelines", format!("{timelines_played} of {timelines} played over UDP")));
    }
    let ids = partly_checked(coverage).join(", ");
    if !ids.is_empty() {
        facts.push((NOT_CHECKED, format!("parts of {ids}; `list --unchecked` names the clauses")));
    }
    facts.extend(rest.as_ref().map(|rest| ("the rest", format!("{} {rest}", program()))));
    facts
}

/// Returns the requirements that a report must not present as wholly checked.
pub(super) fn partly_checked(coverage: &Coverage) -> &[&'static str] {
    // After a failure, nobody takes the run for a complete check.
    if coverage.counts.fail == 0 { &coverage.partly_checked } else { &[] }
}

/// Returns the transcript, without the suite's futile attempts to reach a node that has crashed.
fn until_crash(outcome: &Outcome, depth: Depth) -> &[LoggedDatagram] {
    let all = &outcome.datagrams[..];
    if !outcome.has_crashed() {
        return all;
    }

    // The datagram that killed the node is usually among the first that it did not answer.
    let unanswered = depth.pick([1, 2, 3]);
    let last_answer = all.iter().rposition(|datagram| datagram.direction == Direction::Sent);
    let answered = last_answer.map_or(0, |index| index + 1);
    let end = all.len().min(answered + unanswered);
    let shown = if depth == Depth::Full { unanswered + 1 } else { unanswered };
    last(&all[..end], shown)
}

fn of_violation(
    violation: &Violation,
    outcome: &Outcome,
    depth: Depth,
    screen: Screen,
) -> Vec<Fact> {
    let requirement = violation.requirement;
    let mut facts = vec![("rule", format!("{requirement} {}", requirement.requirement().sentence))];
    let datagrams = shown_datagrams(violation, outcome, depth);

    if depth == Depth::Normal {
        // Steps cannot tell the datagrams of several nodes apart, and a crash needs exact bytes.
        let has_own_list = violation.trace.steps.is_empty()
            || outcome.needs == Needs::Cluster
            || outcome.has_crashed();
        let (among_steps, apart) =
            if has_own_list { (&[][..], &datagrams[..]) } else { (&datagrams[..], &[][..]) };
        let ShortFailure { expected, actual, why, setup, steps } =
            ShortFailure::of(violation, among_steps, &outcome.datagrams, screen);

        facts.extend([("expected", expected), ("actual", actual), ("why", why)]);
        // All generated sequences have one description, which says nothing about this one.
        if outcome.checked.model.findings.is_empty() {
            facts.extend(of_case(violation, outcome, depth));
        }
        facts.extend([("setup", setup), ("trace", steps)]);
        facts.push(("datagrams", lines_of(apart, depth, screen)));
        return facts;
    }

    facts.push(("expected", violation.expected.clone()));
    facts.push(("actual", violation.actual.clone()));
    facts.extend(violation.why.clone().map(|why| ("why", why)));
    facts.extend(of_case(violation, outcome, depth));
    if depth == Depth::Full {
        facts.push(("steps", notation::lines(&violation.trace).join("\n")));
    }
    facts.push(("datagrams", lines_of(&datagrams, depth, screen)));
    facts
}

/// Returns the datagrams that a report shows of a violation, in the order of time.
fn shown_datagrams(violation: &Violation, outcome: &Outcome, depth: Depth) -> Vec<LoggedDatagram> {
    let transcript = until_crash(outcome, depth);
    let Violation { trace, evidence, deciding, .. } = violation;
    let has_inputs_as_steps = trace.steps.iter().any(Step::is_action) && !outcome.has_crashed();
    match &evidence[..] {
        // In a cluster, the last datagrams are usually idle heartbeats, and the steps explain more.
        [] if !trace.is_empty() && outcome.needs == Needs::Cluster => Vec::new(),
        // The steps have the input of a decoder already.
        inputs if depth == Depth::Normal && repeats_steps(inputs, trace, outcome) => Vec::new(),
        // The last datagrams are those of another generated sequence.
        [] if !outcome.checked.model.findings.is_empty() => Vec::new(),
        [] if transcript.len() == 1 => transcript.to_vec(),
        [] if depth == Depth::Normal && has_inputs_as_steps => {
            before_failure(transcript, violation)
        }
        [] if depth == Depth::Normal && violation.topic.is_some() => Vec::new(),
        [] => last(transcript, depth.pick([0, SHOWN_DATAGRAMS, 12])).to_vec(),
        // A single datagram would pass for the deciding one.
        _ if depth == Depth::Brief && !trace.is_empty() => Vec::from_iter(deciding.clone()),
        culprits => {
            let count = depth.pick([1, SHOWN_DATAGRAMS, usize::MAX]);
            let others = culprits.iter().filter(|culprit| Some(*culprit) != deciding.as_ref());
            let shown = deciding.iter().chain(others).take(count).cloned();
            in_real_order(&Vec::from_iter(shown), &outcome.datagrams)
        }
    }
}

/// Returns the node's last datagram of each kind between the last action and the check that has
/// failed, with the times of the trace. Probes and requests that only a timer explains say nothing
/// about a member or an entry, so they are left out for a check that has a topic.
fn before_failure(transcript: &[LoggedDatagram], violation: &Violation) -> Vec<LoggedDatagram> {
    let trace = &violation.trace;
    let end = trace.failure().and_then(Step::ms).unwrap_or(u64::MAX);
    let actions = trace.steps.iter().filter(|step| step.is_action());
    let start = actions.filter_map(Step::ms).filter(|at_ms| *at_ms <= end).max().unwrap_or(0);

    let mut kinds = BTreeSet::new();
    let mut shown = Vec::new();
    for datagram in transcript.iter().rev() {
        let at_ms = datagram.at_ms.checked_sub(trace.origin_ms);
        let Some(at_ms) = at_ms.filter(|at_ms| (start..=end).contains(at_ms)) else { continue };

        let decoded = decode(&sealed::readable(&datagram.bytes));
        let kind = decoded.message().map(MessageKind::of);
        if datagram.direction == Direction::Received {
            // In virtual time, the node's earlier datagrams can have the time of the last input.
            let is_reply = matches!(kind, Some(MessageKind::Pong | MessageKind::SyncResponse));
            if at_ms == start && !is_reply {
                break;
            }
            continue;
        }

        let is_routine = matches!(kind, Some(MessageKind::GossipProbe | MessageKind::SyncRequest));
        if !(is_routine && violation.topic.is_some()) && kinds.insert(kind) {
            shown.insert(0, LoggedDatagram { at_ms, ..datagram.clone() });
        }
    }
    last(&shown, SHOWN_DATAGRAMS).to_vec()
}

/// Returns whether the evidence is only what a vector has given to the codec.
fn repeats_steps(evidence: &[LoggedDatagram], trace: &Trace, outcome: &Outcome) -> bool {
    outcome.needs == Needs::Codec
        && !trace.is_empty()
        && !evidence.is_empty()
        && evidence.iter().all(|datagram| datagram.direction == Direction::Received)
}

/// Says what the test case is for, and what it does.
fn of_case(violation: &Violation, outcome: &Outcome, depth: Depth) -> Vec<Fact> {
    let mut facts = Vec::from_iter(purpose(violation, outcome, depth).map(|it| ("purpose", it)));
    if depth == Depth::Full || (depth == Depth::Normal && violation.why.is_none()) {
        facts.extend(outcome.description.clone().map(|about| ("about", about)));
    }
    facts
}

/// Names the bug that the case was written for, unless a crash or another rule has failed the case.
/// A brief failure has room for this only if the case is a single vector.
fn purpose(violation: &Violation, outcome: &Outcome, depth: Depth) -> Option<String> {
    let fault = if depth == Depth::Brief { &outcome.vector_detects } else { &outcome.detects };
    let fault = fault.as_ref().filter(|fault| !fault.is_empty())?;
    let is_own_rule = violation.symptom().is_none()
        && outcome.requirements.first().is_some_and(|id| violation.requirement == id.as_str());
    // Without the qualification, readers take this line for a diagnosis.
    let purpose = format!("to detect a node that {fault}, among other bugs");
    (is_own_rule && !outcome.has_crashed()).then_some(purpose)
}

/// Returns what the verdict of generated sequences leaves out: the other findings, and why the
/// sequences did not finish.
fn of_model(outcome: &Outcome, depth: Depth, screen: Screen) -> Vec<Fact> {
    let mut facts = Vec::new();
    for (finding, alone) in outcome.further_findings() {
        let status = alone.status().name().to_uppercase();
        let summary =
            format!("{status} {}, in another sequence: {}", finding.check, alone.summary());
        let steps = trace::shortened(&finding.violation.trace, "--json FILE has", screen);
        let steps = if depth == Depth::Full { &steps[..] } else { &[] };
        facts.push(("also", steps.iter().fold(summary, |text, step| text + "\n" + step)));
    }

    let shortfall = outcome.checked.model.shortfall.as_ref();
    if let (Some(shortfall), Verdict::Fail(_)) = (shortfall, outcome.verdict()) {
        facts.push(("cut short", shortfall.reason().to_owned()));
    }
    facts
}

fn of_cluster(cluster: &ClusterEvidence, verdict: &Verdict, depth: Depth) -> Vec<Fact> {
    let mut facts = vec![("state", cluster.differences.join("\n"))];
    for finding in cluster.findings.iter().take(depth.pick([1, 3, usize::MAX])) {
        let packet =
            finding.packet.map(|number| format!(" in packet {number}")).unwrap_or_default();
        let blame = format!("{} violates {}{packet}", finding.node, finding.requirement);
        facts.push(("at fault", blame));
        if depth != Depth::Brief {
            facts.push(("rule", finding.rule.to_owned()));
        }
        facts.extend([("expected", finding.expected.clone()), ("actual", finding.actual.clone())]);
    }

    if matches!(verdict, Verdict::ClusterFailed(_)) && cluster.findings.is_empty() {
        facts.push(("at fault", "unknown; the traffic proves no violation".to_owned()));
    }
    facts.extend(cluster.capture.as_ref().map(|path| ("capture", path.display().to_string())));
    facts
}

/// Returns the end of each node's output. After a crash, the last lines usually name the cause.
/// Otherwise many lines come from other test cases that share the node.
fn logs(outcome: &Outcome, depth: Depth, screen: Screen) -> Vec<Fact> {
    if let Some(Crash { message: Some(message), .. }) = &outcome.crash
        && depth != Depth::Full
    {
        return vec![("node log", message.clone())];
    }

    let count =
        depth.pick(if outcome.has_crashed() { [3, 10, usize::MAX] } else { [0, 4, usize::MAX] });
    let end = |log: &str| {
        let end = Excerpt::of(log.lines()).with_last(count).lines().join("\n");
        screen.clip(&end, usize::MAX, depth.pick([150, 400, usize::MAX]))
    };

    // A node keeps running after a failure, so the short form has the lines from before it.
    let is_among_steps = depth == Depth::Normal
        && outcome.needs == Needs::Wire
        && !outcome.has_crashed()
        && matches!(outcome.verdict(), Verdict::Fail(_));
    let own = outcome.log.as_deref().filter(|_| !is_among_steps).map(end).unwrap_or_default();

    let mut facts = vec![("node log", own)];
    if let Some(cluster) = &outcome.cluster
        && count > 0
    {
        for log in &cluster.logs {
            let text = format!("[{} at {}]\n{}", log.node, log.address, end(&log.text));
            facts.push(("node log", text));
        }
    }
    facts
}

fn last<T>(items: &[T], count: usize) -> &[T] {
    &items[items.len().saturating_sub(count)..]
}

fn lines_of(datagrams: &[LoggedDatagram], depth: Depth, screen: Screen) -> String {
    let width = screen.limit(depth.pick([230, 450, 1_500]));
    Vec::from_iter(datagrams.iter().map(|it| datagram::line_of_width(it, width))).join("\n")
}

/// Sorts evidence, which has the most telling datagram first, by time. Within one millisecond, the
/// transcript gives the order.
fn in_real_order(
    evidence: &[LoggedDatagram],
    transcript: &[LoggedDatagram],
) -> Vec<LoggedDatagram> {
    let places = evidence.iter().map(|datagram| {
        transcript.iter().rposition(|logged| {
            (logged.direction, logged.peer) == (datagram.direction, datagram.peer)
                && logged.bytes == datagram.bytes
        })
    });
    let mut placed = Vec::from_iter(evidence.iter().zip(places));
    placed.sort_by_key(|(datagram, place)| (datagram.at_ms, *place));
    placed.into_iter().map(|(datagram, _)| datagram.clone()).collect()
}

/// Returns the command that repeats an outcome.
pub(super) fn replay_command(outcome: &Outcome) -> String {
    format!("{} {}", program(), outcome.replay())
}

/// Returns the command that started this suite.
pub(super) fn program() -> String {
    let Some(workspace) = cargo::running_workspace() else {
        let program = std::env::args_os().next().unwrap_or_else(|| "mumbai-conformance".into());
        return quote(&program.to_string_lossy());
    };
    match std::fs::canonicalize(".") {
        Ok(here) if !here.starts_with(&workspace) => format!(
            "cargo run --manifest-path {} -p conformance --",
            quote(&workspace.join("Cargo.toml").display().to_string())
        ),
        _ => "cargo run -p conformance --".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::implementation::Implementation;
    use crate::{cases, run};

    fn fact(outcome: &Outcome, wanted: &str) -> Option<String> {
        let mut facts = of(outcome, Depth::Normal, Screen::default()).into_iter();
        facts.find(|(label, _)| *label == wanted).map(|(_, text)| text)
    }

    #[test]
    fn the_node_log_has_the_error_above_its_last_frames() {
        let log = Some("boom\n 1\n 2\n 3\n 4\n 5\n 6\n 7".to_owned());
        let outcome = Outcome { log, ..Verdict::fail("MGP1-LIV-001", "x", "y").into() };
        let outcome = Outcome { needs: Needs::Core, ..outcome };
        assert_eq!(fact(&outcome, "node log").unwrap(), "boom\n 1\n…\n 4\n 5\n 6\n 7");
    }

    fn failure(id: &str, violation: Violation) -> Outcome {
        let suite = cases::quick(1);
        let case = suite.iter().find(|case| case.id == id).unwrap();
        let node = Implementation::named("node");
        run::run_case(&node, case, || Verdict::Fail(Box::new(violation)))
    }

    #[test]
    fn a_case_that_fails_its_own_rule_says_what_it_was_written_to_detect() {
        let purpose = |id, rule| {
            let why = Some("a reason".to_owned());
            fact(&failure(id, Violation { why, ..Violation::new(rule, "x", "y") }), "purpose")
        };

        for (id, rule) in [
            ("MGP1-SYN-003/string-forms", "MGP1-SYN-003"),
            ("MGP1-JSN-004/datagrams", "MGP1-JSN-004"),
        ] {
            let text = purpose(id, rule).unwrap();
            assert!(text.starts_with("to detect a node that "), "{text}");
        }
        assert_eq!(purpose("MGP1-SYN-003/string-forms", "MGP1-LIV-001"), None);
    }

    #[test]
    fn evidence_is_shown_in_the_order_in_which_it_occurred() {
        let logged = |at_ms, byte| LoggedDatagram {
            at_ms,
            direction: Direction::Sent,
            peer: None,
            bytes: vec![byte],
        };
        let transcript = [logged(0, 9), logged(0, 1), logged(5, 2)];
        let evidence = [logged(5, 2), logged(0, 1), logged(0, 9)];
        assert_eq!(in_real_order(&evidence, &transcript), transcript);
    }

    #[test]
    fn a_later_failure_has_no_steps_and_no_text_about_its_rust_case() {
        let trace = Trace::of(vec![crate::trace::Step::action("a step")]);
        let violation = Violation { trace, ..Violation::new("MGP1-JSN-004", "x", "y") };
        let facts =
            of(&failure("MGP1-JSN-004/datagrams", violation), Depth::Brief, Screen::default());
        let labels = Vec::from_iter(facts.into_iter().map(|(label, _)| label));
        assert_eq!(labels, ["rule", "expected", "actual"]);
    }
}
