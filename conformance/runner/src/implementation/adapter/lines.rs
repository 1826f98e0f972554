//! Reads the lines that an adapter writes, with limits on their length and on the wait for them.

use std::io::{self, BufRead, BufReader, ErrorKind, Read};
use std::process::ChildStdout;
use std::time::{Duration, Instant};

/// Maximum length of a line in bytes; many times the largest state in a case.
pub(super) const MAX_LINE: usize = 16 * 1024 * 1024;

/// The result of waiting for a line.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Line {
    /// A line that is not blank, without its trailing whitespace.
    Text(Vec<u8>),
    TooLong,
    TimedOut,
    Closed,
}

/// The standard output of a process.
pub(super) struct Lines {
    reader: BufReader<TimedOutput>,
    /// The beginning of a line whose end has not arrived yet.
    partial: Vec<u8>,
}

impl Lines {
    pub fn new(stdout: ChildStdout) -> io::Result<Self> {
        let pipe = Pipe::new(stdout)?;
        let began = Instant::now();
        let output = TimedOutput { pipe, began, within: Duration::ZERO, late_bytes: 0 };
        Ok(Self { reader: BufReader::new(output), partial: Vec::new() })
    }

    /// Waits for the next line. A line that has already arrived is returned even without a wait.
    pub fn next(&mut self, within: Duration) -> Line {
        self.reader.get_mut().set_limit(within);
        loop {
            let room = (MAX_LINE + 1).saturating_sub(self.partial.len());
            match self.reader.by_ref().take(room as u64).read_until(b'\n', &mut self.partial) {
                Err(error) if error.kind() == ErrorKind::TimedOut => return Line::TimedOut,
                Err(_) => return Line::Closed,
                Ok(_) if self.partial.is_empty() => return Line::Closed,
                Ok(_) if self.partial.len() > MAX_LINE => return Line::TooLong,
                Ok(_) => {}
            }

            let mut line = std::mem::take(&mut self.partial);
            line.truncate(line.trim_ascii_end().len());
            if !line.is_empty() {
                return Line::Text(line);
            }
        }
    }

    /// Drops all further output, so that a full pipe cannot keep the process from exiting.
    pub fn discard(self) {
        let mut output = self.reader.into_inner();
        output.set_limit(Duration::MAX);
        std::thread::spawn(move || io::copy(&mut output, &mut io::sink()));
    }
}

/// A pipe whose reads fail with [`ErrorKind::TimedOut`] instead of waiting beyond a time limit.
struct TimedOutput {
    pipe: Pipe,
    began: Instant,
    within: Duration,
    /// How much has been read since the time ran out.
    late_bytes: usize,
}

impl TimedOutput {
    fn set_limit(&mut self, within: Duration) {
        self.began = Instant::now();
        self.within = within;
        self.late_bytes = 0;
    }
}

impl Read for TimedOutput {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        /// Some systems refuse a very long timeout.
        const LONGEST_WAIT: Duration = Duration::from_secs(3_600);
        /// Output that is already in the pipe was not late, but a process can keep the pipe full.
        const PIPE_CAPACITY: usize = 64 * 1024;

        while self.late_bytes <= PIPE_CAPACITY {
            let left = self.within.saturating_sub(self.began.elapsed());
            match self.pipe.try_read(buffer) {
                Ok(length) => {
                    if left.is_zero() {
                        self.late_bytes += length;
                    }
                    return Ok(length);
                }
                Err(error) if error.kind() != ErrorKind::WouldBlock => return Err(error),
                Err(_) if left.is_zero() => break,
                Err(_) => self.pipe.wait(left.min(LONGEST_WAIT))?,
            }
        }
        Err(ErrorKind::TimedOut.into())
    }
}

/// A pipe that the caller's thread reads. A run has very many responses, and passing
/// each from another thread would cost a noticeable part of its CPU time.
#[cfg(unix)]
struct Pipe {
    receiver: mio::unix::pipe::Receiver,
    poll: mio::Poll,
    events: mio::Events,
}

#[cfg(unix)]
impl Pipe {
    fn new(stdout: ChildStdout) -> io::Result<Self> {
        let mut receiver = mio::unix::pipe::Receiver::from(stdout);
        let poll = mio::Poll::new()?;
        receiver.set_nonblocking(true)?;
        poll.registry().register(&mut receiver, mio::Token(0), mio::Interest::READABLE)?;
        Ok(Self { receiver, poll, events: mio::Events::with_capacity(1) })
    }

    fn try_read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.receiver.read(buffer)
    }

    fn wait(&mut self, limit: Duration) -> io::Result<()> {
        match self.poll.poll(&mut self.events, Some(limit)) {
            // The exit of any child process can interrupt the wait.
            Err(error) if error.kind() == ErrorKind::Interrupted => Ok(()),
            result => result,
        }
    }
}

/// A pipe that another thread reads, because an anonymous pipe on Windows cannot be polled.
#[cfg(not(unix))]
struct Pipe {
    chunks: std::sync::mpsc::Receiver<Vec<u8>>,
    unread: std::collections::VecDeque<u8>,
    is_closed: bool,
}

#[cfg(not(unix))]
impl Pipe {
    fn new(mut stdout: ChildStdout) -> io::Result<Self> {
        let (sender, chunks) = std::sync::mpsc::sync_channel(1);
        std::thread::Builder::new().spawn(move || {
            let mut buffer = [0; 8_192];
            while let Ok(length @ 1..) = stdout.read(&mut buffer)
                && sender.send(buffer[..length].to_vec()).is_ok()
            {}
        })?;
        Ok(Self { chunks, unread: Default::default(), is_closed: false })
    }

    fn try_read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.unread.is_empty() {
            self.wait(Duration::ZERO)?;
        }
        if self.unread.is_empty() && !self.is_closed {
            return Err(ErrorKind::WouldBlock.into());
        }
        self.unread.read(buffer)
    }

    fn wait(&mut self, limit: Duration) -> io::Result<()> {
        match self.chunks.recv_timeout(limit) {
            Ok(chunk) => self.unread.extend(chunk),
            Err(error) => self.is_closed = error == std::sync::mpsc::RecvTimeoutError::Disconnected,
        }
        Ok(())
    }
}

#[cfg(all(test, unix))]
mod tests {
    use std::io::Write;
    use std::process::{Child, Command, Stdio};

    use super::*;

    const PATIENCE: Duration = Duration::from_secs(60);
    const BRIEF: Duration = Duration::from_millis(20);

    fn run(script: &str) -> (Child, Lines) {
        let mut command = Command::new("sh");
        command.args(["-c", script]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let lines = Lines::new(child.stdout.take().unwrap()).unwrap();
        (child, lines)
    }

    fn text(line: &str) -> Line {
        Line::Text(line.into())
    }

    #[test]
    fn blank_lines_are_skipped_and_the_last_line_needs_no_line_feed() {
        let (mut child, mut lines) = run(r"printf '\n \na \r\n\nb'");
        assert_eq!(lines.next(PATIENCE), text("a"));
        assert_eq!(lines.next(PATIENCE), text("b"));
        assert_eq!(lines.next(PATIENCE), Line::Closed);
        child.wait().unwrap();
    }

    #[test]
    fn a_timeout_loses_no_part_of_a_line() {
        let (mut child, mut lines) = run(r"printf 'a\nfirst '; read -r rest; echo $rest");
        assert_eq!(lines.next(PATIENCE), text("a"));
        assert_eq!(lines.next(BRIEF), Line::TimedOut);

        child.stdin.as_mut().unwrap().write_all(b"half\n").unwrap();
        assert_eq!(lines.next(PATIENCE), text("first half"));
        child.wait().unwrap();
    }

    #[test]
    fn endless_output_is_not_waited_for() {
        for (script, within, expected) in [
            ("exec yes ''", BRIEF, Line::TimedOut),
            ("exec cat /dev/zero", PATIENCE, Line::TooLong),
        ] {
            let (mut child, mut lines) = run(script);
            assert_eq!(lines.next(within), expected);
            child.kill().and_then(|()| child.wait()).unwrap();
        }
    }

    #[test]
    fn a_read_fails_soon_after_the_time_limit_even_if_more_output_is_ready() {
        let (mut child, lines) = run("exec cat /dev/zero");
        let mut output = lines.reader.into_inner();
        let mut read_what_is_ready = || {
            output.pipe.wait(BRIEF).unwrap();
            output.read(&mut [0; 4_096]).unwrap_or(0)
        };

        let late_bytes: usize = (0..50).map(|_| read_what_is_ready()).sum();
        assert!(late_bytes < 100_000, "{late_bytes}");
        child.kill().and_then(|()| child.wait()).unwrap();
    }

    #[test]
    fn a_process_whose_output_is_discarded_can_write_more_than_a_pipe_holds() {
        let (mut child, lines) = run("head -c 1000000 /dev/zero");
        lines.discard();
        assert!(child.wait().unwrap().success());
    }
}
