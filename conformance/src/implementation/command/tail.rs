//! Keeps the first and last lines of a process's output, for reports and error messages.

use std::collections::VecDeque;
use std::io::{BufRead, BufReader, Read};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use crate::implementation::shortage;
use crate::lock;
use crate::oracle::sealed::without_keys;

/// Lines that are kept per stream, and bytes per line.
const LINES: usize = 40;
/// The first lines are kept too: some programs say there what is wrong, and their usage below.
const FIRST_LINES: usize = 3;
/// The last lines in a description.
const LAST_LINES: usize = 5;
const LINE_BYTES: usize = 400;
/// How long to wait for the last lines of an ended process. Its own child processes can keep the
/// stream open.
const END_TIMEOUT: Duration = Duration::from_millis(300);

/// The last lines of an output stream. Clones read the same stream.
#[derive(Clone, Default)]
pub struct Tail(Arc<Mutex<KeptLines>>);

#[derive(Default)]
struct KeptLines {
    first: Vec<String>,
    /// The last lines, which come after `first`.
    lines: VecDeque<String>,
    /// The number of lines so far, including those that were dropped.
    count: u64,
    is_open: bool,
}

impl Tail {
    /// Reads the stream in another thread, so that the process never blocks.
    pub fn follow(&self, stream: Option<impl Read + Send + 'static>) {
        let Some(stream) = stream else { return };
        let tail = self.clone();
        tail.kept().is_open = true;
        let reader = std::thread::Builder::new().spawn(move || {
            let mut reader = BufReader::new(stream);
            let mut line = Vec::new();
            // A longer line becomes several lines.
            while let Ok(1..) = {
                line.clear();
                reader.by_ref().take(LINE_BYTES as u64).read_until(b'\n', &mut line)
            } {
                tail.push(without_keys(String::from_utf8_lossy(&line).trim_end()));
            }
            tail.kept().is_open = false;
        });
        if let Err(error) = reader {
            shortage::note(&error);
            self.kept().is_open = false;
        }
    }

    fn push(&self, line: String) {
        let mut kept = self.kept();
        kept.count += 1;
        if kept.first.len() < FIRST_LINES {
            return kept.first.push(line);
        }
        if kept.lines.len() == LINES {
            kept.lines.pop_front();
        }
        kept.lines.push_back(line);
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

    /// Returns all kept lines.
    pub fn text(&self) -> String {
        self.lines(LINES).join("\n")
    }

    /// Returns all kept lines and forgets them. Returns `None` if there are none.
    pub fn take(&self) -> Option<String> {
        let mut kept = self.kept();
        let first = std::mem::take(&mut kept.first);
        let lines: Vec<String> = first.into_iter().chain(kept.lines.drain(..)).collect();
        (!lines.is_empty()).then(|| lines.join("\n"))
    }

    /// Returns the name of the stream, with its first and last lines.
    pub fn describe(&self, stream: &str) -> String {
        match &*self.lines(LAST_LINES) {
            [] => format!("{stream}: nothing"),
            [line] => format!("{stream}: {line}"),
            lines => format!("{stream}:\n  {}", lines.join("\n  ")),
        }
    }

    /// Returns whether the process wrote nothing.
    pub fn is_empty(&self) -> bool {
        self.kept().first.is_empty()
    }

    /// The first lines and the last `count`, with `…` for those between.
    fn lines(&self, count: usize) -> Vec<String> {
        let kept = self.kept();
        let skip = kept.lines.len().saturating_sub(count);
        let gap = (skip > 0).then(|| "…".to_owned());
        kept.first.iter().cloned().chain(gap).chain(kept.lines.iter().skip(skip).cloned()).collect()
    }

    fn kept(&self) -> MutexGuard<'_, KeptLines> {
        lock(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_and_the_last_lines_are_shown() {
        let tail = Tail::default();
        (0..100).for_each(|number| tail.push(number.to_string()));
        assert_eq!(
            tail.describe("output"),
            "output:\n  0\n  1\n  2\n  …\n  95\n  96\n  97\n  98\n  99"
        );
    }
}
