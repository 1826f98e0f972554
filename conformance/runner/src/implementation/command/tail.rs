//! Reads a process's output. Checks see every line, and reports get the first and last lines.
//!
//! The kept lines are shown in three forms. A *log* is long, and goes into a report. A
//! *description* is short, and goes into an error message. A *crash message* comes from the last
//! *burst* of lines, which the process wrote just before it exited.

use std::collections::VecDeque;
use std::io::{BufRead, BufReader, Read};
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use super::excerpt::Excerpt;
use crate::implementation::shortage;
use crate::lock;
use crate::oracle::sealed::without_keys;
use crate::spec::limits::KEY_DIGITS;

/// How many lines are kept of each stream. A case can go on long after its failure.
const KEPT_LINES: usize = 10_000;
/// The last lines in a log.
const LINES: usize = 40;
/// The lines in a log before the moment of a failure. Other cases may share the node.
const LINES_BEFORE_MOMENT: usize = 20;
/// The lines in a log from that moment on.
const LINES_FROM_MOMENT: usize = 100;
/// How many of the first lines are kept, because some programs print an error above their usage.
const FIRST_LINES: usize = 3;
/// The last lines in a description.
const LAST_LINES: usize = 5;
/// The time within which a crashing process writes its error and its stack trace.
const BURST: Duration = Duration::from_millis(50);
/// How many lines from the start of that burst explain a crash.
const CRASH_FIRST_LINES: usize = 5;
/// How many of the last lines explain a crash.
const CRASH_LAST_LINES: usize = 9;
/// How many messages explain a crash, because routine lines can fill the start of that burst.
const CRASH_MESSAGES: usize = 4;
/// Standard error does not explain a crash if standard output has gone on for this long after it.
const STALE_ERRORS: Duration = Duration::from_secs(1);
/// A longer line becomes several lines.
const LINE_BYTES: usize = 400;
/// How long to wait for the last lines of an ended process. Its own child processes can keep the
/// stream open.
const END_TIMEOUT: Duration = Duration::from_millis(300);

/// Counts the matching lines of the streams that report to it. Clones share the count.
#[derive(Clone)]
pub struct LineCounter {
    is_match: fn(&str) -> bool,
    count: Arc<AtomicUsize>,
}

impl LineCounter {
    pub(crate) fn new(is_match: fn(&str) -> bool) -> Self {
        Self { is_match, count: Arc::default() }
    }

    pub(crate) fn count(&self) -> usize {
        self.count.load(Ordering::Relaxed)
    }
}

/// The last lines of an output stream. Clones read the same stream.
#[derive(Clone, Default)]
pub struct Tail(Arc<Mutex<KeptLines>>);

#[derive(Default)]
struct KeptLines {
    /// The first [`FIRST_LINES`] lines, which are never dropped.
    first: Vec<(Instant, String)>,
    /// The last lines, which come after `first`, each with the time at which it was read.
    lines: VecDeque<(Instant, String)>,
    /// The number of lines so far, including those that were dropped.
    count: u64,
    /// Whether a thread is still reading the stream.
    is_open: bool,
    has_had_key: bool,
    counters: Vec<LineCounter>,
}

impl KeptLines {
    fn last_time(&self) -> Option<Instant> {
        self.lines.back().or(self.first.last()).map(|(at, _)| *at)
    }

    fn all(&self) -> impl Iterator<Item = &(Instant, String)> {
        self.first.iter().chain(&self.lines)
    }

    fn excerpt(&self) -> Excerpt<'_> {
        Excerpt::of(self.all().map(|(_, line)| line.as_str()))
    }

    /// Returns both ends of the last burst, because some runtimes write an error below its stack
    /// trace, and some above it.
    fn last_burst(&self) -> Option<String> {
        let last = self.last_time()?;
        let start = self.all().take_while(|(at, _)| *at + BURST < last).count();
        let end = self.all().count();

        let excerpt = self
            .excerpt()
            .with_lines(start..start + CRASH_FIRST_LINES)
            .with_lines(end.saturating_sub(CRASH_LAST_LINES)..end)
            .with_messages_before(end, CRASH_MESSAGES);
        Some(excerpt.lines().join("\n"))
    }

    /// The first lines, those around `moment` and the last `count`, with `…` for each gap.
    fn lines(&self, count: usize, moment: Option<Instant>) -> Vec<String> {
        let mut excerpt = self.excerpt().with_lines(0..FIRST_LINES).with_last(count);
        if let Some(moment) = moment {
            let place = self.all().take_while(|(at, _)| *at < moment).count();
            excerpt = excerpt
                .with_last_before(place, LINES_BEFORE_MOMENT)
                .with_lines(place..place + LINES_FROM_MOMENT);
        }
        excerpt.lines().into_iter().map(str::to_owned).collect()
    }
}

impl Tail {
    /// Reads the stream in another thread, so that the process never blocks.
    pub fn follow(&self, stream: Option<impl Read + Send + 'static>) {
        let Some(stream) = stream else { return };
        let tail = self.clone();
        tail.kept().is_open = true;

        let reader = std::thread::Builder::new().spawn(move || {
            tail.read_to_end(stream);
            tail.kept().is_open = false;
        });
        if let Err(error) = reader {
            shortage::note(&error);
            self.kept().is_open = false;
        }
    }

    /// Keeps the lines of a stream, with the suite's encryption keys hidden.
    fn read_to_end(&self, stream: impl Read) {
        let mut reader = BufReader::new(stream);
        let mut line = Vec::new();
        while let Ok(read) = reader.by_ref().take(LINE_BYTES as u64).read_until(b'\n', &mut line)
            && !line.is_empty()
        {
            let whole = String::from_utf8_lossy(&line).into_owned();
            let mut text = without_keys(&whole);
            self.kept().has_had_key |= text != whole;

            // The digits before a cut can be the start of a key, so they go into the next part.
            let is_cut = read == LINE_BYTES;
            let most = if is_cut { KEY_DIGITS.size() } else { 0 };
            let digits = text.bytes().rev().take(most).take_while(u8::is_ascii_hexdigit).count();
            line = text.split_off(text.len() - digits).into_bytes();
            self.push(text.trim_end().to_owned());
        }
    }

    fn push(&self, line: String) {
        let mut kept = self.kept();
        kept.count += 1;
        for counter in kept.counters.iter().filter(|counter| (counter.is_match)(&line)) {
            counter.count.fetch_add(1, Ordering::Relaxed);
        }

        if kept.first.len() < FIRST_LINES {
            kept.first.push((Instant::now(), line));
            return;
        }
        if kept.lines.len() == KEPT_LINES {
            kept.lines.pop_front();
        }
        kept.lines.push_back((Instant::now(), line));
    }

    /// Shows each further line to the counter.
    pub(crate) fn report_to(&self, counter: &LineCounter) {
        self.kept().counters.push(counter.clone());
    }

    /// Returns whether any line so far has had one of the suite's encryption keys.
    pub(crate) fn has_had_key(&self) -> bool {
        self.kept().has_had_key
    }

    /// Waits a short time for the end of the stream, after the process has ended.
    pub fn settle(&self) {
        let began = Instant::now();
        while self.kept().is_open && began.elapsed() < END_TIMEOUT {
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    /// Returns the number of lines that the process has written.
    pub fn line_count(&self) -> u64 {
        self.kept().count
    }

    /// Returns the first and the last lines.
    pub fn text(&self) -> String {
        self.text_around(None)
    }

    /// Returns the first and the last lines, and the lines around a moment.
    pub(crate) fn text_around(&self, moment: Option<Instant>) -> String {
        self.kept().lines(LINES, moment).join("\n")
    }

    /// Returns the lines that were read in a period, each with its time.
    pub(crate) fn lines_during(&self, period: &Range<Instant>) -> Vec<(Instant, String)> {
        self.kept().all().filter(|(at, _)| period.contains(at)).cloned().collect()
    }

    /// Returns the first and the last lines, and forgets all lines. Returns `None` if there are
    /// none.
    pub fn take(&self) -> Option<String> {
        let mut kept = self.kept();
        let lines = kept.lines(LINES, None);
        kept.first = Vec::new();
        kept.lines = VecDeque::new();
        (!lines.is_empty()).then(|| lines.join("\n"))
    }

    /// Returns the name of the stream, with its first and last lines.
    pub fn describe(&self, stream: &str) -> String {
        match &*self.kept().lines(LAST_LINES, None) {
            [] => format!("{stream}: nothing"),
            [line] => format!("{stream}: {line}"),
            lines => format!("{stream}:\n  {}", lines.join("\n  ")),
        }
    }

    /// Returns whether the process wrote nothing.
    pub fn is_empty(&self) -> bool {
        self.kept().first.is_empty()
    }

    fn kept(&self) -> MutexGuard<'_, KeptLines> {
        lock(&self.0)
    }
}

/// Returns the few lines in which a process that has crashed most likely says why.
pub(crate) fn crash_message(output: &Tail, errors: &Tail) -> Option<String> {
    let output = output.kept();
    let errors = errors.kept();
    let is_stale = errors.last_time().map(|at| at + STALE_ERRORS) < output.last_time();
    if is_stale { output.last_burst() } else { errors.last_burst() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lines_from_the_moment_of_a_failure_survive_a_long_log() {
        let tail = Tail::default();
        (0..1_000).for_each(|_| tail.push("earlier".to_owned()));
        let moment = Instant::now();
        (0..5_000).for_each(|number| tail.push(number.to_string()));

        let text = tail.text_around(Some(moment));
        assert!(text.contains("earlier\n0\n1\n"), "{text}");
        assert!(text.lines().count() < 200, "{text}");
    }

    #[test]
    fn a_crash_message_has_both_ends_of_the_last_burst_in_either_stream() {
        let start = Instant::now();
        let quiet = Tail::default();
        let crashing = Tail::default();
        quiet.kept().lines.push_back((start, "listening".to_owned()));
        crashing.kept().lines.extend(vec![(start, "routine".to_owned()); 20]);
        let burst = (0..60).map(|number| (start + 2 * STALE_ERRORS, number.to_string()));
        crashing.kept().lines.extend(burst);

        for message in [crash_message(&quiet, &crashing), crash_message(&crashing, &quiet)] {
            assert_eq!(
                message.unwrap().replace('\n', " "),
                "0 1 2 3 4 … 51 52 53 54 55 56 57 58 59"
            );
        }
    }

    #[test]
    fn a_key_is_found_and_hidden_anywhere_in_a_long_log() {
        let key = crate::oracle::sealed::key_line(0);
        // The key has 64 digits. It lies in one piece of a line, or is cut after 63 digits or one.
        for indent in [0, LINE_BYTES - 64, LINE_BYTES - 63, LINE_BYTES - 1] {
            let tail = Tail::default();
            let hidden = LineCounter::new(|line| line.contains("[key]"));
            tail.report_to(&hidden);
            let log = format!("{0}{1}{key}{0}", "x\n".repeat(KEPT_LINES), "x".repeat(indent));

            tail.follow(Some(std::io::Cursor::new(log)));
            while tail.kept().is_open {
                tail.settle();
            }
            assert!(tail.has_had_key(), "{indent}");
            assert_eq!(hidden.count(), 1, "{indent}");
        }
    }

    #[test]
    fn the_first_and_the_last_lines_are_shown() {
        let tail = Tail::default();
        (0..100).for_each(|number| tail.push(number.to_string()));
        assert_eq!(
            tail.describe("output"),
            "output:\n  0\n  1\n  2\n  …\n  95\n  96\n  97\n  98\n  99"
        );
    }

    #[test]
    fn every_excerpt_has_the_error_above_a_long_stack_trace() {
        let tail = Tail::default();
        (0..20).for_each(|_| tail.push("routine".to_owned()));
        tail.push("boom".to_owned());
        (0..100).for_each(|_| tail.push("\tat Node.run".to_owned()));

        assert!(tail.describe("output").contains("boom"));
        assert!(tail.text().contains("boom"));
        assert!(crash_message(&Tail::default(), &tail).unwrap().contains("boom"));
        assert!(tail.take().unwrap().contains("boom"));
    }
}
