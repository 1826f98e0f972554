//! Shortens a long list of steps, so that a failure fits on a screen.

use std::collections::BTreeMap;

use crate::trace::{Mark, Moment, Step, StepKind};
use crate::verdict::Topic;

/// The steps that a list may have without being shortened. Together with the rest of a failure,
/// they fill about one screen.
const MAX_STEPS: usize = 24;
/// The steps at the end that always remain.
const LAST_STEPS: usize = 10;
/// The earlier steps that remain because they are about the failure's topic. More would leave too
/// little room for the steps that set the situation up.
const STEPS_OF_TOPIC: usize = 2;
/// The fewest similar groups of steps that are folded. Folding three would save no line.
const MIN_REPEATS: usize = 4;
/// The most steps in a group that repeats, such as a round of messages from several peers.
const MAX_GROUP: usize = 8;

/// What a gap stands for if it replaces steps from several places.
const EARLIER: &str = "more steps up to here";

/// Shortens the steps that follow the setup. `whole` completes the sentence "… 9 more steps, which
/// …", for example with "`--verbose` shows".
///
/// As long as there are too many steps, similar ones become the first, a count and the last, then
/// earlier expectations are dropped, and then the earlier steps of the most common kinds
/// are.
pub(super) fn shorten(steps: &[Step], topic: Option<&Topic>, whole: &str) -> Vec<Step> {
    let mut rows = Vec::from_iter(steps.iter().map(Row::Step));
    if rows.len() > MAX_STEPS {
        rows = fold(steps);
    }
    if rows.len() > MAX_STEPS {
        rows = without_earlier_expectations(rows);
    }
    if rows.len() > MAX_STEPS {
        rows = without_common_steps(rows, steps, topic);
    }

    let runs = rows.chunk_by(|one, next| one.step().is_none() && next.step().is_none());
    let merged = runs.map(|run| if let [row] = run { *row } else { Row::gap(run, EARLIER) });
    merged.map(|row| row.to_step(whole)).collect()
}

/// Of many expectations that did not fail and read alike, keeps the first and the last, and counts
/// the rest.
pub(super) fn without_repeated_checks(steps: Vec<Step>) -> Vec<Step> {
    let mut counts: BTreeMap<Shape, usize> = BTreeMap::new();
    for step in steps.iter().filter(|step| step.is(Mark::Held) || step.is(Mark::NotJudged)) {
        *counts.entry(Shape::of(step)).or_default() += 1;
    }

    let mut seen: BTreeMap<Shape, usize> = BTreeMap::new();
    let mut kept = Vec::new();
    for mut step in steps {
        let Some(count @ MIN_REPEATS..) = counts.get(&Shape::of(&step)).copied() else {
            kept.push(step);
            continue;
        };
        let number = seen.entry(Shape::of(&step)).or_default();
        *number += 1;
        if *number == count {
            step.text += &format!(" (and {} similar checks in between)", count - 2);
        }
        if [1, count].contains(number) {
            kept.push(step);
        }
    }
    kept
}

/// Returns whether [`shorten`] leaves any of these steps out.
pub(super) fn is_long(steps: &[Step]) -> bool {
    steps.len() > MAX_STEPS
}

/// Returns whether folding similar steps is not enough for [`shorten`].
pub(super) fn drops_unlike_steps(steps: &[Step]) -> bool {
    is_long(steps) && fold(steps).len() > MAX_STEPS
}

#[derive(Clone, Copy)]
enum Row<'a> {
    Step(&'a Step),
    /// Stands for `count` steps.
    Gap {
        count: usize,
        what: &'static str,
        /// The time of the last of those steps, if they are in a row and take time.
        until: Option<Moment>,
    },
}

impl<'a> Row<'a> {
    /// Returns the row that replaces `rows`.
    fn gap(rows: &[Self], what: &'static str) -> Self {
        let size = |row: &Self| if let Self::Gap { count, .. } = row { *count } else { 1 };
        Self::Gap { count: rows.iter().map(size).sum(), what, until: None }
    }

    fn step(self) -> Option<&'a Step> {
        if let Self::Step(step) = self { Some(step) } else { None }
    }

    fn to_step(self, whole: &str) -> Step {
        match self {
            Self::Step(step) => step.clone(),
            Self::Gap { count, what, until } => {
                let until = until.map(|last| format!(" until {last}")).unwrap_or_default();
                Step::remark(format!("… {count} {what}{until}, which {whole}"))
            }
        }
    }
}

/// What steps have in common if they read alike: their mark, and their words without numbers and
/// strings.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Shape {
    has_held: bool,
    words: String,
}

impl Shape {
    fn of(step: &Step) -> Self {
        let mut words = String::new();
        let mut previous = "";
        for (index, part) in step.text.split('"').enumerate() {
            let is_string = index % 2 == 1 && previous.trim_end().ends_with([':', '=']);
            if !is_string {
                words.extend(part.chars().filter(|character| !character.is_ascii_digit()));
            }
            previous = part;
        }
        Self { has_held: step.is(Mark::Held), words }
    }
}

/// Keeps only the first and the last of many similar steps, or of many similar groups of steps.
fn fold(steps: &[Step]) -> Vec<Row<'_>> {
    let shapes = Vec::from_iter(steps.iter().map(Shape::of));
    let mut folded = Vec::new();
    let mut next = 0;
    while next < steps.len() {
        let repetition = (1..=MAX_GROUP).find_map(|size| {
            let group = shapes.get(next..next + size)?;
            let repeats = shapes[next..].chunks(size).take_while(|other| *other == group).count();
            (repeats >= MIN_REPEATS).then_some((size, repeats))
        });
        let Some((size, repeats)) = repetition else {
            folded.push(Row::Step(&steps[next]));
            next += 1;
            continue;
        };

        let run = &steps[next..next + size * repeats];
        folded.extend(run[..size].iter().map(Row::Step));
        // A datagram or a log line can follow the gap, although it happened before the gap's end.
        let until = run[run.len() - size - 1].at.filter(|last| Some(*last) != run[size - 1].at);
        folded.push(Row::Gap { count: size * (repeats - 2), what: "similar steps", until });
        folded.extend(run[run.len() - size..].iter().map(Row::Step));
        next += run.len();
    }
    folded
}

/// Drops the expectations before the last steps, because only inputs are needed to rebuild a
/// situation.
fn without_earlier_expectations(mut rows: Vec<Row<'_>>) -> Vec<Row<'_>> {
    let last = rows.split_off(rows.len() - LAST_STEPS);
    let is_check = |row: &Row<'_>| {
        row.step().is_some_and(|step| step.is(Mark::Held) || step.is(Mark::NotJudged))
    };
    let (checks, mut kept): (Vec<_>, Vec<_>) = rows.iter().copied().partition(is_check);
    if checks.len() < 2 {
        return [rows, last].concat();
    }

    kept.push(Row::gap(&checks, "expectations up to here that did not fail"));
    [kept, last].concat()
}

/// Of the rows before the last steps, keeps the latest about the failure's topic, the first of each
/// shape, and then those whose shape is rarest in `all`, because a rare step is more likely to
/// matter than routine.
fn without_common_steps<'a>(
    mut rows: Vec<Row<'a>>,
    all: &[Step],
    topic: Option<&Topic>,
) -> Vec<Row<'a>> {
    let last = rows.split_off(rows.len() - LAST_STEPS);
    let mut frequencies: BTreeMap<Shape, usize> = BTreeMap::new();
    for step in all {
        *frequencies.entry(Shape::of(step)).or_default() += 1;
    }

    let steps = rows.iter().enumerate().filter_map(|(index, row)| Some((index, row.step()?)));
    let mut chosen = Vec::from_iter(steps);
    let on_topic =
        chosen.iter().rev().filter(|(_, step)| topic.is_some_and(|it| is_about(step, it)));
    let on_topic = Vec::from_iter(on_topic.take(STEPS_OF_TOPIC).map(|(index, _)| *index));
    let shapes = Vec::from_iter(rows.iter().map(|row| row.step().map(Shape::of)));
    chosen.sort_by_cached_key(|(index, step)| {
        let is_repeat = shapes[..*index].contains(&shapes[*index]);
        (!on_topic.contains(index), is_repeat.then(|| frequencies[&Shape::of(step)]))
    });
    chosen.truncate(MAX_STEPS - LAST_STEPS - 1);

    let mut kept = Vec::new();
    let mut dropped = Vec::new();
    for (index, row) in rows.into_iter().enumerate() {
        let is_chosen = chosen.iter().any(|(chosen, _)| *chosen == index);
        if is_chosen { kept.push(row) } else { dropped.push(row) }
    }
    kept.push(Row::gap(&dropped, EARLIER));
    [kept, last].concat()
}

/// Returns whether a step is an input from the peer, or changes the key.
fn is_about(step: &Step, topic: &Topic) -> bool {
    match topic {
        Topic::Peer(peer) => {
            matches!(step.kind, StepKind::Input { from, .. } if from == Some(*peer))
        }
        Topic::Key(key) => step.keys.contains(key),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::notation::step_lines;

    fn action(at_ms: u64, text: impl Into<String>) -> Step {
        Step::action(text).at_ms(at_ms)
    }

    fn held(at_ms: u64, text: impl Into<String>) -> Step {
        Step::check(Mark::Held, text).at_ms(at_ms)
    }

    /// Shortens these steps and a failure after them.
    fn shortened(steps: impl IntoIterator<Item = Step>) -> Vec<String> {
        let mut steps = Vec::from_iter(steps);
        steps.push(Step::check(Mark::Failed, "expect more").at_ms(9_000));
        step_lines(&shorten(&steps, None, "`explain` shows"))
    }

    /// Returns a sentence that is unlike that of any other number.
    fn unique(number: u64) -> String {
        "x".repeat(usize::try_from(number).unwrap())
    }

    #[test]
    fn the_last_step_that_names_the_key_of_the_failure_remains() {
        let keys = ('a'..='z').chain('A'..='Z');
        let write = |key: String| Step::action(format!("p1 writes \"{key}\"")).with_keys([&key]);
        let steps = Vec::from_iter(keys.map(String::from).map(write));

        let topic = Topic::Key("z".to_owned());
        let text = step_lines(&shorten(&steps, Some(&topic), "`explain` shows")).join("\n");
        assert!(text.contains("p1 writes \"z\""), "{text}");
        assert!(!text.contains("p1 writes \"y\""), "{text}");
    }

    #[test]
    fn repeated_checks_become_the_first_and_the_last_but_their_inputs_remain() {
        let pair = |at| [action(at, format!("p{at} sends")), held(at, format!("PONG {at}"))];
        let steps = without_repeated_checks((1..=4).flat_map(pair).collect());

        let last = "PONG 4 (and 2 similar checks in between)";
        let expected = ["p1 sends", "PONG 1", "p2 sends", "p3 sends", "p4 sends", last];
        assert_eq!(Vec::from_iter(steps.into_iter().map(|step| step.text)), expected);
    }

    #[test]
    fn a_short_list_keeps_its_similar_steps() {
        let writes = (1..=19).map(|at| action(at, "the node writes"));
        assert_eq!(shortened(writes).len(), 20);
    }

    #[test]
    fn similar_groups_become_the_first_a_count_and_the_last() {
        let pair = |at| [action(at, format!("p{at} sends")), held(at, "expect")];
        let expected = [
            "          1 ms  p1 sends",
            "ok              expect",
            "                … 56 similar steps until 29 ms, which `explain` shows",
            "         30 ms  p30 sends",
            "ok              expect",
            "FAIL   9000 ms  expect more",
        ];
        assert_eq!(shortened((1..=30).flat_map(pair)), expected);
    }

    #[test]
    fn inputs_outlast_the_expectations_that_held_and_keep_their_times() {
        let pair = |at| [held(at, unique(at)), action(at, unique(at))];
        let lines = shortened((1..=12).flat_map(pair));
        assert_eq!(lines[..2], ["          1 ms  x", "          2 ms  xx"]);
        assert!(
            lines[7]
                .ends_with("… 8 expectations up to here that did not fail, which `explain` shows")
        );
    }

    #[test]
    fn a_list_of_many_different_inputs_loses_its_middle() {
        let lines = shortened((1..=30).map(|at| action(at, unique(at))));
        assert_eq!(lines.len(), MAX_STEPS);
        assert_eq!(lines[13].trim(), "… 8 more steps up to here, which `explain` shows");
    }

    #[test]
    fn rare_steps_outlast_common_ones_and_no_two_gaps_are_neighbors() {
        let sentence = |at| match at {
            20 | 27 | 38 => "the keys change".to_owned(),
            _ => unique(1 + at % 9),
        };
        let lines = shortened((1..=60).map(|at| action(at, sentence(at))));
        assert_eq!(lines.iter().filter(|line| line.ends_with("the keys change")).count(), 3);
        assert_eq!(lines.iter().filter(|line| line.contains('…')).count(), 1);
    }
}
