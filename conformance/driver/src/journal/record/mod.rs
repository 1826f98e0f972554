//! What a harness has done in one test case. [`narration`] puts it into words, but only if a
//! report shows it.

mod narration;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use super::IS_UNLISTED;
use super::inputs::Input;
use super::participants::{Node, Participants, Peer};
use crate::spec::message::wall_ms;
use crate::spec::requirements::RequirementId;
use crate::trace::{Step, Trace};
use crate::verdict::Violation;

/// The actions that are kept from the beginning of a case, where its situation is set up.
const FIRST_ACTIONS: usize = 100;
/// The actions that are kept from the end of a case. A flood has thousands.
const LAST_ACTIONS: usize = 300;
/// The expectations that are kept of those that held, because loops evaluate thousands.
const LAST_EXPECTATIONS: usize = 10;
/// How many different reads can take turns in a loop that still gets one step for each of them.
const READS_IN_A_LOOP: usize = 4;
/// The most actions in a folded round of a waiting loop. A longer round does more than poll.
const MAX_ROUND: usize = 20;
/// How far apart the actions of several peers may be to share a step in real time. This is half of
/// the shortest usual `gossipInterval`, and time enough for a few peers to join.
const SAME_TIME_MS: u64 = 50;

/// What a peer does when the case no longer needs it.
const CLOSING: &str = "closes its socket";

/// The steps of one test case. Clones write into the same journal.
#[derive(Clone)]
pub struct Journal(Arc<Mutex<Record>>);

enum Clock {
    Virtual(u64),
    Real(Instant),
    /// Real time, which had reached this many milliseconds when the case returned.
    Stopped(u64),
    /// The codec has no time.
    Absent,
}

enum Event {
    Action(String),
    /// An action that happens in most cases.
    Usual(&'static str),
    /// An action whose words cost more than its data.
    Deferred(Box<dyn Fn() -> String + Send>),
    /// A request that changes nothing, with how often it was made, and when for the last time.
    Read {
        sentence: String,
        count: usize,
        until_ms: Option<u64>,
        kind: ReadKind,
    },
    /// Stands for the rounds of a waiting loop between its first and its last.
    Rounds {
        since_ms: u64,
        count: usize,
        until_ms: u64,
    },
    /// The same action of one or several subjects, each with its own time.
    Shared {
        subjects: Vec<(String, Option<u64>)>,
        predicate: &'static str,
    },
    Input(Input),
    /// The case gets the node with this index.
    Start(usize),
    Held(String),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ReadKind {
    /// A request for an entry, with which a case checks the effect of its inputs.
    ReadBack,
    /// Any other request. It can be the input under test, as the probe of a stranger is.
    Other,
}

/// A loop that repeats the same requests while it waits. See [`Journal::end_round`].
pub struct WaitingLoop {
    since_ms: u64,
    /// The number of entries before the current round, unless that round is the first.
    round_start: Option<usize>,
}

struct Entry {
    /// The place among all entries of the journal.
    number: usize,
    at_ms: Option<u64>,
    event: Event,
}

/// The steps since the case last began anew.
#[derive(Default)]
struct Run {
    /// The wall clock at 0 ms, for which the steps say `T`.
    epoch: Option<u64>,
    settings: Vec<Step>,
    /// The names of addresses that are not among the participants.
    names: Vec<(SocketAddr, String)>,
    participants: Participants,
    first: Vec<Entry>,
    omitted: usize,
    last: VecDeque<Entry>,
    held: VecDeque<Entry>,
    conclusion: Option<Conclusion>,
    /// The last expectation, if it did not hold.
    miss: Option<Miss>,
}

/// An expectation that did not hold. A case may try again, or go on to clean up.
#[derive(Clone, Copy)]
struct Miss {
    requirement: RequirementId,
    /// The number of entries before it.
    entries: usize,
    at_ms: Option<u64>,
}

/// When a violation occurred, and what the nodes had reported until then.
struct Conclusion {
    at_ms: u64,
    reports: Vec<Step>,
}

struct Record {
    clock: Clock,
    entries: usize,
    /// How often the case has begun anew with other nodes or another request to the codec.
    runs: usize,
    run: Run,
}

impl Journal {
    /// Creates the journal of a case that uses an adapter.
    pub fn in_virtual_time() -> Self {
        Self::new(Clock::Absent, None)
    }

    /// Creates the journal of a case over UDP that has just begun, at this instant.
    pub fn in_real_time(began: Instant) -> Self {
        Self::new(Clock::Real(began), Some(wall_ms()))
    }

    fn new(clock: Clock, epoch: Option<u64>) -> Self {
        let run = Run { epoch, ..Run::default() };
        Self(Arc::new(Mutex::new(Record { clock, entries: 0, runs: 0, run })))
    }

    fn lock(&self) -> MutexGuard<'_, Record> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change(&self, change: impl FnOnce(&mut Record)) {
        if !IS_UNLISTED.get() {
            change(&mut self.lock());
        }
    }

    /// Forgets the steps so far, because the case goes on with new nodes whose wall clock shows
    /// `epoch` at 0 ms, or with an independent request to the codec.
    pub fn begin_anew(&self, epoch: Option<u64>) {
        self.change(|record| {
            record.runs += 1;
            record.clock = if epoch.is_some() { Clock::Virtual(0) } else { Clock::Absent };
            record.run = Run { epoch, ..Run::default() };
        });
    }

    /// Advances virtual time.
    pub fn set_time(&self, at_ms: u64) {
        if let Clock::Virtual(now) = &mut self.lock().clock {
            *now = at_ms.max(*now);
        }
    }

    /// Ends real time, because the case has returned and only its cleanup follows.
    pub fn stop_clock(&self) {
        let mut record = self.lock();
        if let (Clock::Real(_), Some(now)) = (&record.clock, record.now()) {
            record.clock = Clock::Stopped(now);
        }
    }

    /// Adds a step of the setup.
    pub fn note_setting(&self, step: Step) {
        self.change(|record| record.run.settings.push(step));
    }

    /// Adds the names by which other steps call these addresses.
    pub fn note_names(&self, names: Vec<(SocketAddr, String)>) {
        self.change(|record| record.run.names.extend(names));
    }

    /// Introduces a peer, and returns its name in the steps.
    pub fn note_peer(&self, peer: Peer) -> String {
        self.lock().run.participants.add_peer(peer)
    }

    /// Adds that the case has got a node process.
    pub fn note_node(&self, node: Node) {
        self.change(|record| {
            let index = record.run.participants.add_node(node);
            record.push(Event::Start(index));
        });
    }

    /// Adds that a node process has not come up.
    pub fn note_failed_start(&self, sentence: String) {
        self.change(|record| {
            record.run.participants.add_failed_start();
            record.push(Event::Action(sentence));
        });
    }

    /// Returns whether the steps leave out the node at this address, because it does not matter.
    pub fn omits_node(&self, address: SocketAddr) -> bool {
        self.lock().run.participants.omits(address)
    }

    /// Adds an action.
    pub fn note(&self, sentence: String) {
        self.change(|record| record.push(Event::Action(sentence)));
    }

    /// Adds an action that happens in most cases, so a short report leaves it out.
    pub fn note_usual(&self, sentence: &'static str) {
        self.change(|record| record.push(Event::Usual(sentence)));
    }

    /// Adds an action that is put into words only if a report shows it.
    pub fn defer(&self, sentence: impl Fn() -> String + Send + 'static) {
        self.change(|record| record.push(Event::Deferred(Box::new(sentence))));
    }

    /// Adds an action that replaces the last one, for example because it continues that action.
    pub fn amend(&self, sentence: String) {
        self.change(|record| {
            if let Some(entry) = record.run.latest().next() {
                entry.event = Event::Action(sentence);
            }
        });
    }

    /// Adds an action of one subject. If other subjects have just done the same, they share a step.
    /// `predicate` must read well after one subject and after several.
    pub fn note_shared(&self, subject: &str, predicate: &'static str) {
        self.change(|record| {
            // The steps of a failure end at its expectation, so later subjects need their own step.
            let is_after_miss = record.run.miss.is_some_and(|miss| miss.entries == record.entries);
            let spread = if matches!(record.clock, Clock::Virtual(_)) { 0 } else { SAME_TIME_MS };
            let now = record.now();
            let earliest = now.map(|now| now.saturating_sub(spread));
            if let Some(Entry { event: Event::Shared { subjects, predicate: last }, at_ms, .. }) =
                record.run.latest().next()
                && *last == predicate
                && *at_ms >= earliest
                && !is_after_miss
                && subjects.iter().all(|(other, _)| other != subject)
            {
                return subjects.push((subject.to_owned(), now));
            }
            record.push(Event::Shared { subjects: vec![(subject.to_owned(), now)], predicate });
        });
    }

    /// Adds that a peer has closed its socket. This is no step if nothing follows it.
    pub fn note_closing(&self, peer: &str) {
        self.note_shared(peer, CLOSING);
    }

    /// Adds a request that only reads a node's state. A loop of equal reads becomes one step.
    pub fn note_read(&self, sentence: String) {
        self.note_read_of_kind(sentence, ReadKind::Other);
    }

    /// Works like [`Self::note_read`], for a request for an entry. A long case shows only its last.
    pub fn note_read_back(&self, sentence: String) {
        self.note_read_of_kind(sentence, ReadKind::ReadBack);
    }

    fn note_read_of_kind(&self, sentence: String, kind: ReadKind) {
        self.change(|record| {
            let now = record.now();
            for entry in record.run.latest().take(READS_IN_A_LOOP) {
                let Event::Read { sentence: earlier, count, until_ms, .. } = &mut entry.event
                else {
                    break;
                };
                if *earlier == sentence {
                    *count += 1;
                    *until_ms = now;
                    return;
                }
            }
            record.push(Event::Read { sentence, count: 1, until_ms: now, kind });
        });
    }

    /// Begins a loop that repeats the same requests while it waits.
    pub fn begin_loop(&self) -> WaitingLoop {
        WaitingLoop { since_ms: self.lock().now().unwrap_or_default(), round_start: None }
    }

    /// Ends a round of a loop that will have another round. Only the first and the last round keep
    /// their steps, so that polling does not crowd out the steps that change the situation.
    pub fn end_round(&self, waiting: &mut WaitingLoop) {
        self.change(|record| {
            if let Some(start) = waiting.round_start {
                record.fold_round(start, waiting.since_ms);
            }
            waiting.round_start = Some(record.entries);
        });
    }

    /// Adds a datagram that the case sends to a node.
    pub fn note_input(&self, input: impl FnOnce() -> Input) {
        self.change(|record| record.push(Event::Input(input())));
    }

    /// Adds an expectation that held.
    pub(crate) fn note_held(&self, expected: String) {
        self.change(|record| {
            record.run.conclusion = None;
            record.run.miss = None;
            // A comparison that finds no mismatch has no words for what it expected.
            if expected.is_empty() {
                return;
            }

            let entry = record.entry(Event::Held(expected));
            record.run.held.push_back(entry);
            if record.run.held.len() > LAST_EXPECTATIONS {
                record.run.held.pop_front();
            }
        });
    }

    /// Notes that an expectation about this requirement did not hold.
    pub(crate) fn note_miss(&self, requirement: RequirementId) {
        let mut record = self.lock();
        record.run.miss = Some(Miss { requirement, entries: record.entries, at_ms: record.now() });
    }

    /// Dates the violation that the case is about to return, and adds what the nodes reported.
    /// Later steps are left out.
    pub fn conclude(&self, at_ms: u64, reports: Vec<Step>) {
        self.lock().run.conclusion = Some(Conclusion { at_ms, reports });
    }

    /// Returns whether [`Self::conclude`] has dated a violation.
    pub fn is_concluded(&self) -> bool {
        self.lock().run.conclusion.is_some()
    }

    /// Puts the steps into words.
    pub fn trace(&self) -> Trace {
        self.lock().trace(None)
    }

    /// Gives a violation the steps that led to it, unless its trace is complete. Its notes become
    /// remarks before the failure.
    pub fn explain(&self, violation: &mut Violation) {
        if violation.trace.failure().is_none() {
            violation.trace = self.lock().trace_to(violation);
        }
    }
}

impl Run {
    /// Returns the actions, the latest first.
    fn latest(&mut self) -> impl Iterator<Item = &mut Entry> {
        self.last.iter_mut().rev().chain(self.first.iter_mut().rev())
    }
}

impl Record {
    fn now(&self) -> Option<u64> {
        match self.clock {
            Clock::Virtual(now) | Clock::Stopped(now) => Some(now),
            Clock::Real(began) => u64::try_from(began.elapsed().as_millis()).ok(),
            Clock::Absent => None,
        }
    }

    fn entry(&mut self, event: Event) -> Entry {
        self.entries += 1;
        Entry { number: self.entries, at_ms: self.now(), event }
    }

    fn push(&mut self, event: Event) {
        let entry = self.entry(event);
        let run = &mut self.run;
        if run.first.len() < FIRST_ACTIONS {
            return run.first.push(entry);
        }

        run.last.push_back(entry);
        if run.last.len() > LAST_ACTIONS {
            run.last.pop_front();
            run.omitted += 1;
        }
    }

    /// Replaces the entries after the first `start` with a count, if they are only datagrams.
    fn fold_round(&mut self, start: usize, since_ms: u64) {
        let now = self.now().unwrap_or_default();
        let run = &mut self.run;
        let mut length = 0;
        for entry in run.latest().take_while(|entry| entry.number > start) {
            length += 1;
            if length > MAX_ROUND || !matches!(entry.event, Event::Input(_) | Event::Read { .. }) {
                return;
            }
        }
        if length == 0 {
            return;
        }

        run.first.retain(|entry| entry.number <= start);
        run.last.retain(|entry| entry.number <= start);
        run.held.retain(|entry| entry.number <= start);
        if let Some(Event::Rounds { since_ms: since, count, until_ms }) =
            run.latest().next().map(|entry| &mut entry.event)
            && *since == since_ms
        {
            *count += 1;
            *until_ms = now;
            return;
        }
        self.push(Event::Rounds { since_ms, count: 1, until_ms: now });
    }
}
