//! The lines of a script before they are printed, and the times that they name.

use std::fmt;

use crate::notation::{self, Mark, Step};

/// The fewest equal groups of rows that become one group and a sentence.
const MIN_REPEATS: usize = 4;
/// The most rows in a group that repeats.
const MAX_GROUP: usize = 4;
/// The names of the ends of waits. T is taken.
const WAIT_NAMES: &str = "ABCDEFGHIJKLMNOPQRS";

/// A time in a script.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Moment {
    /// The index of the wait from whose end `ms` counts, unless it counts from the start.
    pub(super) after_wait: Option<usize>,
    pub(super) ms: u64,
}

impl Moment {
    pub(super) fn at(ms: u64) -> Self {
        Self { after_wait: None, ms }
    }

    pub(super) fn end_of_next_wait(self) -> Self {
        Self { after_wait: Some(self.after_wait.map_or(0, |wait| wait + 1)), ms: 0 }
    }

    pub(super) fn is_relative(self) -> bool {
        self.after_wait.is_some()
    }

    fn plus(self, ms: u64) -> Self {
        Self { ms: self.ms + ms, ..self }
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(wait) = self.after_wait else { return write!(f, "{} ms", self.ms) };
        match WAIT_NAMES.get(wait..=wait) {
            Some(name) => f.write_str(name)?,
            None => write!(f, "W{wait}")?,
        }
        if self.ms == 0 { Ok(()) } else { write!(f, "+{} ms", self.ms) }
    }
}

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

/// One line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Row {
    pub(super) mark: Mark,
    pub(super) at: Option<Moment>,
    /// If there is a period, `text` is only what must have happened in it.
    pub(super) period: Option<Period>,
    pub(super) text: String,
}

impl Row {
    pub(super) fn new(mark: Mark, at: Option<Moment>, text: String) -> Self {
        Self { mark, at, period: None, text }
    }

    fn sentence(&self) -> String {
        let since = match self.period {
            None => return self.text.clone(),
            Some(Period::SinceStart) => "its start".to_owned(),
            Some(Period::SinceCheck(start)) => format!("the check at {start}"),
            Some(Period::Since(start)) => start.to_string(),
        };
        format!("expect that since {since}, {}", self.text)
    }

    fn plus(&self, ms: u64) -> Self {
        let at = self.at.map(|at| at.plus(ms));
        Self { at, period: self.period.map(|period| period.plus(ms)), ..self.clone() }
    }
}

/// Returns the steps of a play, whose times all count from the start.
pub(super) fn steps(rows: Vec<Row>) -> Vec<Step> {
    let step =
        |row: Row| Step { mark: row.mark, at_ms: row.at.map(|at| at.ms), sentence: row.sentence() };
    rows.into_iter().map(step).collect()
}

/// Works like [`notation::lines`], for times that can be relative to a wait.
pub(super) fn lines(rows: &[Row]) -> Vec<String> {
    let mut lines = Vec::new();
    let mut shown_time = None;
    for row in rows {
        let new_time = if row.at == shown_time { None } else { row.at };
        shown_time = row.at.or(shown_time);

        let time = new_time.map(|at| at.to_string()).unwrap_or_default();
        lines.push(notation::line(row.mark, &time, &row.sentence()));
    }
    lines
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
        let first = group[0].at?;
        let interval = rows.get(size)?.at?.ms.checked_sub(first.ms).filter(|ms| *ms > 0)?;

        let is_repeat = |(other, number): &(&[Row], u64)| {
            group.iter().map(|row| row.plus(number * interval)).eq(other.iter().cloned())
        };
        let count = rows.chunks(size).zip(0..).take_while(is_repeat).count();
        (count >= MIN_REPEATS).then_some(Self { size, count, first, interval })
    }

    fn row(&self) -> Row {
        let Self { size, count, first, interval } = *self;
        let subject = match size {
            1 => "the last line repeats".to_owned(),
            _ => format!("the last {size} lines repeat"),
        };
        let second = first.plus(interval);
        let last = first.plus(interval * (count as u64 - 1));
        let sentence = format!("{subject} every {interval} ms from {second} to {last}");
        Row::new(Mark::None, Some(second), sentence)
    }
}
