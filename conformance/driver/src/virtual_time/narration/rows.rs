//! The steps of a script while their periods are still data, so that repeats can be folded.

use crate::trace::{Mark, Moment, Step, StepKind};

/// The fewest equal groups of rows that become one group and a sentence.
const MIN_REPEATS: usize = 4;
/// The most rows in a group that repeats.
const MAX_GROUP: usize = 4;

/// The time in which datagrams and events count for an expectation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Period {
    SinceStart,
    /// It begins after the last expectation, which has this time.
    SinceCheck(Moment),
    Since(Moment),
}

impl Period {
    fn plus(self, ms: u64) -> Self {
        match self {
            Self::SinceStart => self,
            Self::SinceCheck(start) => Self::SinceCheck(start.plus(ms)),
            Self::Since(start) => Self::Since(start.plus(ms)),
        }
    }
}

/// One step.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Row {
    pub(super) step: Step,
    /// If there is a period, the step's text is only what must have happened in it.
    pub(super) period: Option<Period>,
}

impl Row {
    pub(super) fn new(at: Option<Moment>, step: Step) -> Self {
        Self { step: Step { at, ..step }, period: None }
    }

    pub(super) fn into_step(self) -> Step {
        let since = match self.period {
            None => return self.step,
            Some(Period::SinceStart) => "its start".to_owned(),
            Some(Period::SinceCheck(start)) => format!("the check at {start}"),
            Some(Period::Since(start)) => start.to_string(),
        };
        let brief = format!("since {since}, {}", self.step.text);
        let step = Step { text: format!("expect that {brief}"), ..self.step };
        match step.kind {
            // The mark of a check that held says enough.
            StepKind::Check(Mark::Held) => step.in_brief(brief),
            // Readers take such a step for a fact about what the node has sent.
            StepKind::Check(Mark::NotJudged) => step.usual(),
            _ => step,
        }
    }

    fn plus(&self, ms: u64) -> Self {
        let step = Step { at: self.step.at.map(|at| at.plus(ms)), ..self.step.clone() };
        Self { step, period: self.period.map(|period| period.plus(ms)) }
    }
}

/// Replaces rows that repeat exactly, at a fixed interval, with a sentence that says so.
pub(super) fn fold_repeats(rows: Vec<Row>) -> Vec<Row> {
    let mut folded = Vec::new();
    let mut rest = &rows[..];
    while let [first, ..] = rest {
        let Some(run) = (1..=MAX_GROUP).find_map(|size| Repetition::at_start_of(rest, size)) else {
            folded.push(first.clone());
            rest = &rest[1..];
            continue;
        };

        folded.extend_from_slice(&rest[..run.size]);
        folded.push(run.row());
        rest = &rest[run.size * run.count..];
    }
    folded
}

/// A group of rows that occurs several times.
struct Repetition {
    /// The number of rows in the group.
    size: usize,
    count: usize,
    first: Moment,
    interval: u64,
}

impl Repetition {
    fn at_start_of(rows: &[Row], size: usize) -> Option<Self> {
        let group = rows.get(..size)?;
        let first = group[0].step.at?;
        let interval = rows.get(size)?.step.at?.ms.checked_sub(first.ms).filter(|ms| *ms > 0)?;

        let is_repeat = |(other, number): &(&[Row], u64)| {
            group.iter().map(|row| row.plus(number * interval)).eq(other.iter().cloned())
        };
        let count = rows.chunks(size).zip(0..).take_while(is_repeat).count();
        (count >= MIN_REPEATS).then_some(Self { size, count, first, interval })
    }

    fn row(&self) -> Row {
        let Self { size, count, first, interval } = *self;
        let subject = match size {
            1 => "the script repeats its last step".to_owned(),
            _ => format!("the script repeats its last {size} steps"),
        };
        let second = first.plus(interval);
        let last = first.plus(interval * (count as u64 - 1));
        let sentence = format!("{subject} every {interval} ms from {second} to {last}");
        Row::new(Some(second), Step::remark(sentence))
    }
}
