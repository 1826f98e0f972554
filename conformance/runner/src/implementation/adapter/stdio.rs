//! An adapter in a child process that reads and writes one JSON text per line
//! (`conformance/ADAPTER.md`, "stdio").
//!
//! Every request ends with an answer or an error, also if the process hangs. After an error other
//! than a refusal, the process is ended, and the next request starts a new one.

use std::io::Write;
use std::process::{ChildStdin, Stdio};
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};

use super::lines::{Line, Lines, MAX_LINE};
use super::{Adapter, AdapterError, TimeLimit, envelope};
use crate::implementation::command::process_group::{Group, NO_TERMINAL};
use crate::implementation::command::tail::Tail;
use crate::implementation::command::template::{TemplateError, Values};
use crate::implementation::command::{CommandLine, show};
use crate::implementation::{Limits, Shutdown};
use crate::oracle::pattern::excerpt;
use crate::text::{ascii_json, printable};

/// Maximum number of JSON values in a line. Each parsed value takes about a hundred bytes.
const MAX_VALUES: usize = 1_000_000;
/// A line that fits into an empty pipe on every system.
const SHORT_LINE: usize = 4096;
/// How long the process may take to exit after the end of its input, or after SIGTERM.
const END_WITHIN: Duration = Duration::from_secs(5);
/// How many times `--answer-timeout` a long request may take. By default that is four minutes, so a
/// node that hangs in one such request does not use up the time after which a run gives up.
const LONG_REQUEST: u32 = 24;

/// An adapter whose process starts with the first request, and again after an error.
pub struct StdioAdapter {
    command: CommandLine,
    limits: Limits,
    time_limit: TimeLimit,
    running: Option<RunningAdapter>,
    next_id: u64,
    /// Whether any of its processes has answered, which shows that the adapter flushes its output.
    has_answered: bool,
}

impl StdioAdapter {
    /// An adapter with that command. Starts nothing yet.
    ///
    /// # Errors
    /// The command has a placeholder; an adapter has none.
    pub fn new(command: CommandLine, limits: Limits) -> Result<Self, TemplateError> {
        command.fill(&Values::new())?;
        Ok(Self {
            command,
            limits,
            time_limit: TimeLimit::Normal,
            running: None,
            next_id: 1,
            has_answered: false,
        })
    }

    /// Ends its input, and waits for the process to end.
    ///
    /// # Errors
    /// What it did instead. The process is killed.
    pub fn finish(&mut self) -> Result<(), String> {
        self.running.take().map_or(Ok(()), RunningAdapter::finish)
    }

    fn start(&mut self) -> Result<RunningAdapter, AdapterError> {
        let broken = AdapterError::NotStarted;
        let words = self.command.fill(&Values::new()).map_err(|error| broken(error.to_string()))?;
        let mut running = RunningAdapter::spawn(&self.command, &words).map_err(broken)?;

        let hello = json!({"id": 0, "op": "hello", "adapter": 1});
        let greeted = running
            .exchange("hello", &hello, self.limits.start)
            .and_then(|answer| envelope::unwrap("hello", 0, answer));

        match greeted {
            // The process works, and the caller's own `hello` will get the same refusal.
            Ok(_) | Err(AdapterError::Refused { .. }) => {
                self.has_answered = true;
                Ok(running)
            }
            Err(AdapterError::Died { why, .. }) => Err(broken(format!(
                "`{}` {why}\n  try: run it in a terminal and type {hello}",
                show(&words)
            ))),
            Err(other) if self.has_answered => Err(other.after_earlier_answers("--start-timeout")),
            Err(other) => Err(other),
        }
    }
}

impl Drop for StdioAdapter {
    fn drop(&mut self) {
        if self.limits.shutdown == Shutdown::Graceful
            && let Err(why) = self.finish()
        {
            eprintln!(
                "warning: --graceful-stop: an adapter must exit with status 0 when its input ends, \
                 but {}",
                printable(&why)
            );
        }
    }
}

impl Adapter for StdioAdapter {
    fn request(&mut self, body: Value) -> Result<Value, AdapterError> {
        let id = self.next_id;
        let (op, request) = envelope::wrap(body, id)?;
        self.next_id += 1;

        let mut running = match self.running.take() {
            Some(running) => running,
            None => self.start()?,
        };
        let factor = if self.time_limit == TimeLimit::LongRequests { LONG_REQUEST } else { 1 };
        let answered = running
            .exchange(&op, &request, self.limits.answer_time().saturating_mul(factor))
            // Every running process has answered `hello`.
            .map_err(|error| error.after_earlier_answers("--answer-timeout"))
            .and_then(|answer| envelope::unwrap(&op, id, answer));

        // After an error the process is dropped here, which ends it.
        if matches!(answered, Ok(_) | Err(AdapterError::Refused { .. })) {
            self.running = Some(running);
        }
        answered
    }

    fn take_log(&mut self) -> Option<String> {
        self.running.as_ref()?.errors.take()
    }

    fn set_time_limit(&mut self, limit: TimeLimit) {
        self.time_limit = limit;
    }
}

/// A running process. Dropping it ends it.
struct RunningAdapter {
    child: Group,
    input: Option<Arc<ChildStdin>>,
    /// `None` once no further response is expected.
    lines: Option<Lines>,
    errors: Tail,
}

impl RunningAdapter {
    fn spawn(command: &CommandLine, words: &[String]) -> Result<Self, String> {
        let mut child = command.spawn(words, Stdio::piped())?;
        let errors = Tail::default();
        errors.follow(child.stderr.take());

        let input = child.stdin.take().map(Arc::new);
        let lines = child.stdout.take().map(Lines::new).transpose();
        let lines = lines.map_err(|why| format!("cannot read from `{}`: {why}", show(words)))?;
        Ok(Self { child, input, lines, errors })
    }

    /// Sends one request, and returns the line that answers it.
    fn exchange(
        &mut self,
        op: &str,
        request: &Value,
        within: Duration,
    ) -> Result<Value, AdapterError> {
        if let Line::Text(line) = self.next_line(Duration::ZERO) {
            return Err(no_answer(op, &line, "one answer for each request, and no other lines"));
        }

        let mut line = ascii_json(request).into_bytes();
        line.push(b'\n');
        self.send(line);

        match self.next_line(within) {
            Line::Text(line) if line.len() > MAX_VALUES && count_values(&line) > MAX_VALUES => {
                Err(no_answer(op, &line, &format!("a line with at most {MAX_VALUES} JSON values")))
            }
            Line::Text(line) => envelope::parse(&line).map_err(|why| not_json(op, &line, &why)),
            Line::TooLong => Err(no_answer(
                op,
                b"(too much)",
                &format!("a line of at most {MAX_LINE} bytes, then a line feed"),
            )),
            Line::TimedOut if self.child.waits_for_terminal() => {
                Err(AdapterError::NotStarted(format!("it {NO_TERMINAL}")))
            }
            Line::TimedOut => Err(AdapterError::TimedOut {
                op: op.to_owned(),
                within,
                last_words: self.errors.describe("standard error"),
            }),
            Line::Closed => Err(AdapterError::Died { op: op.to_owned(), why: self.end() }),
        }
    }

    fn next_line(&mut self, within: Duration) -> Line {
        self.lines.as_mut().map_or(Line::Closed, |lines| lines.next(within))
    }

    fn discard_output(&mut self) {
        if let Some(lines) = self.lines.take() {
            lines.discard();
        }
    }

    /// Sends a line. A write error is ignored, because the missing response shows that the process
    /// has exited.
    fn send(&self, line: Vec<u8>) {
        let Some(input) = self.input.clone() else { return };
        let is_short = line.len() <= SHORT_LINE;
        let write = move || (&*input).write_all(&line);
        // The pipe is empty, because the last answer has come. A longer line could block the suite
        // if the process does not read.
        if is_short {
            let _ = write();
        } else {
            std::thread::spawn(write);
        }
    }

    /// Describes the end of a process that closed its standard output.
    fn end(&mut self) -> String {
        let status = match self.child.wait_within(Duration::from_secs(1)) {
            Some(status) => format!("ended ({status})"),
            None => "closed its standard output and runs on".to_owned(),
        };
        self.errors.settle();
        format!("{status}; {}", self.errors.describe("standard error"))
    }

    fn finish(mut self) -> Result<(), String> {
        self.discard_output();
        self.input = None;
        match self.child.wait_within(END_WITHIN) {
            Some(status) if status.success() => Ok(()),
            Some(status) => {
                self.errors.settle();
                Err(format!("it ended ({status}); {}", self.errors.describe("standard error")))
            }
            None => Err(format!("it ran on for {} s and was killed", END_WITHIN.as_secs())),
        }
    }
}

impl Drop for RunningAdapter {
    fn drop(&mut self) {
        self.discard_output();
        // An adapter that ignores SIGTERM need not be waited for if it exits at the end of its input.
        self.child.end_with(END_WITHIN, || self.input = None);
    }
}

/// Estimates the number of values in a JSON text from its punctuation, without parsing the text.
fn count_values(text: &[u8]) -> usize {
    let mut count = 1;
    let mut is_in_string = false;
    let mut bytes = text.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' => drop(bytes.next()),
            b',' | b'[' | b'{' if !is_in_string => count += 1,
            _ => {}
        }
    }
    count
}

fn not_json(op: &str, line: &[u8], why: &serde_json::Error) -> AdapterError {
    let line = String::from_utf8_lossy(line);
    let mark = if line.starts_with('\u{feff}') { ", which is a byte-order mark" } else { "" };
    let expected =
        "one JSON object in one line, and nothing else on standard output (log to standard error)";
    AdapterError::NoAnswer {
        op: op.to_owned(),
        got: format!("`{}` (invalid JSON: {why}{mark})", excerpt(&line)),
        expected: expected.to_owned(),
    }
}

fn no_answer(op: &str, got: &[u8], expected: &str) -> AdapterError {
    AdapterError::NoAnswer {
        op: op.to_owned(),
        got: format!("`{}`", excerpt(&String::from_utf8_lossy(got))),
        expected: expected.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(unix)]
    #[test]
    fn an_adapter_sees_the_end_of_its_input_only_in_a_graceful_shutdown() {
        const SCRIPT: &str = r#"id=0
            while read -r line; do echo "{\"id\":$id,\"ok\":{}}"; id=1; done; : >finished"#;
        let finishes = |shutdown| {
            let directory = tempfile::tempdir().unwrap();
            std::fs::write(directory.path().join("adapter.sh"), SCRIPT).unwrap();
            let command = CommandLine::parse("sh adapter.sh").unwrap();
            let command = command.in_directory(directory.path().to_owned());
            let mut adapter =
                StdioAdapter::new(command, Limits { shutdown, ..Limits::default() }).unwrap();
            adapter.request(json!({"op": "hello"})).unwrap();
            drop(adapter);
            directory.path().join("finished").exists()
        };
        assert_eq!([Shutdown::Kill, Shutdown::Graceful].map(finishes), [false, true]);
    }

    #[cfg(unix)]
    #[test]
    fn only_an_adapter_that_has_never_answered_is_told_to_flush() {
        let error_of = |script: &str, limits| {
            let directory = tempfile::tempdir().unwrap();
            std::fs::write(directory.path().join("adapter.sh"), script).unwrap();
            let command = CommandLine::parse("sh adapter.sh").unwrap();
            let command = command.in_directory(directory.path().to_owned());
            let mut adapter = StdioAdapter::new(command, limits).unwrap();
            adapter.request(json!({"op": "tick"})).unwrap_err().to_string()
        };

        let brief = Duration::from_millis(10);
        let silent = error_of("sleep 60", Limits { start: brief, ..Limits::default() });
        assert!(silent.contains("flush"), "{silent}");
        assert!(silent.contains("--start-timeout"), "{silent}");

        let script = r#"read -r line; echo '{"id":0,"ok":{}}'; sleep 60"#;
        let slow = error_of(script, Limits { answer: Some(brief), ..Limits::default() });
        assert!(!slow.contains("flush"), "{slow}");
        assert!(slow.contains("raise --answer-timeout"), "{slow}");
    }

    #[cfg(unix)]
    #[test]
    fn an_adapter_that_ignores_sigterm_is_not_left_waiting_for_input() {
        const SCRIPT: &str = r#"trap '' TERM; id=0
            while read -r line; do echo "{\"id\":$id,\"ok\":{}}"; id=1; done; : >finished"#;
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("adapter.sh"), SCRIPT).unwrap();
        let command = CommandLine::parse("sh adapter.sh").unwrap();
        let command = command.in_directory(directory.path().to_owned());
        let mut adapter = StdioAdapter::new(command, Limits::default()).unwrap();

        adapter.request(json!({"op": "hello"})).unwrap();
        drop(adapter);
        assert!(directory.path().join("finished").exists());
    }

    #[test]
    fn punctuation_inside_a_string_counts_as_no_value() {
        assert_eq!(count_values(br#"{"a":[1,2,"\",[,{"]}"#), 5);
    }
}
