//! The log of the process, on standard error.

use std::io::{self, IsTerminal, Write};
use std::str::FromStr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use serde_json::{Value, json};
use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

use super::flag_names;

/// The number of lines that can wait to be written. Further lines are dropped.
const CAPACITY: usize = 10_000;
/// How long a flush waits for the queued lines to be written.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// The format of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Text,
    Json,
}

impl FromStr for Format {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        match name.to_ascii_lowercase().as_str() {
            "text" => Ok(Self::Text),
            "json" => Ok(Self::Json),
            _ => Err(format!("`log-format` must be text or json, not `{name}`")),
        }
    }
}

/// Queues lines for a writing thread, because standard error can block and the node must not.
#[derive(Debug, Clone)]
pub(super) struct Log {
    lines: SyncSender<Line>,
    /// The number of dropped lines that have not been reported yet.
    missed: Arc<AtomicU64>,
}

enum Line {
    Text(Vec<u8>),
    /// Gets a reply once all earlier lines are written.
    Flush(SyncSender<()>),
}

impl Log {
    /// Starts the log of this process.
    pub(super) fn start(level: LevelFilter, format: Format, node_id: &str) -> Self {
        let (lines, waiting) = sync_channel(CAPACITY);
        let log = Self { lines, missed: Arc::default() };
        let missed = Arc::clone(&log.missed);
        thread::spawn(move || write_lines(&waiting, &missed));

        let writer = log.clone();
        let formatter = tracing_subscriber::fmt()
            .with_max_level(level)
            .with_target(false)
            .with_ansi(io::stderr().is_terminal())
            .with_writer(move || writer.clone());
        match format {
            Format::Text => formatter.init(),
            Format::Json => {
                let json_lines = JsonLines { node: node_id.to_owned() };
                formatter.event_format(json_lines).init();
            }
        }
        log
    }

    /// Queues a line, or drops it if the queue is full.
    pub(super) fn add(&self, line: String) {
        if self.lines.try_send(Line::Text(line.into_bytes())).is_err() {
            self.missed.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Waits until all lines are written, for at most `FLUSH_TIMEOUT`.
    pub(super) fn flush(&self) {
        let (written, wait) = sync_channel(1);
        if self.lines.try_send(Line::Flush(written)).is_ok() {
            let _ = wait.recv_timeout(FLUSH_TIMEOUT);
        }
    }
}

pub(crate) fn warn(message: &str) {
    tracing::warn!("{message}");
}

impl Write for Log {
    /// Takes one line.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.add(flag_names::translate(&String::from_utf8_lossy(line)));
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn write_lines(waiting: &Receiver<Line>, missed: &AtomicU64) {
    while let Some(line) = next_line(waiting, missed) {
        match line {
            // Standard error may be closed.
            Line::Text(line) => drop(io::stderr().write_all(&line)),
            Line::Flush(written) => drop(written.send(())),
        }
    }
}

/// Waits for a line. Dropped lines are reported only when the queue is empty, so that the report
/// is not dropped too.
fn next_line(waiting: &Receiver<Line>, missed: &AtomicU64) -> Option<Line> {
    if let Ok(line) = waiting.try_recv() {
        return Some(line);
    }

    let missed = missed.swap(0, Ordering::Relaxed);
    if missed > 0 {
        tracing::warn!("dropped {missed} log lines because standard error was blocked");
    }
    waiting.recv().ok()
}

/// Each line is a JSON object with `time`, `level`, `node`, `message` and the fields of the event.
struct JsonLines {
    node: String,
}

impl<S, N> FormatEvent<S, N> for JsonLines
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        _: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> std::fmt::Result {
        let mut time = String::new();
        SystemTime.format_time(&mut Writer::new(&mut time))?;
        let level = event.metadata().level().as_str().to_lowercase();
        let mut fields = Fields(String::new());
        event.record(&mut fields);

        let time = json!(time);
        let level = json!(level);
        let node = json!(self.node);
        writeln!(writer, r#"{{"time":{time},"level":{level},"node":{node}{}}}"#, fields.0)
    }
}

/// The fields of an event as members of a JSON object, each after a comma.
struct Fields(String);

impl Fields {
    fn add(&mut self, field: &Field, value: impl Into<Value>) {
        self.0 += &format!(",{}:{}", json!(field.name()), value.into());
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
        self.add(field, format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.add(field, value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.add(field, value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add(field, value);
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add(field, value);
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.add(field, value);
    }
}
