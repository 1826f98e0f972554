//! What a harness has done in one test case. It is put into words only if a report shows it.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use super::IS_UNLISTED;
use super::inputs::{Input, Senders};
use super::participants::{Node, Participants, Peer};
use super::wording::{abbreviate, list};
use crate::notation::{self, Mark, Step};
use crate::spec::message::wall_ms;
use crate::spec::requirements::RequirementId;
use crate::verdict::Violation;

/// The actions that are kept from the beginning of a case, where its situation is set up.
const FIRST_ACTIONS: usize = 100;
/// The actions that are kept from the end of a case. A flood has thousands.
const LAST_ACTIONS: usize = 300;
/// The expectations that are kept of those that held, because loops evaluate thousands.
const LAST_EXPECTATIONS: usize = 10;
/// The actions beyond which a report shortens a case. It keeps the last lines, which are then needed
/// for inputs, so such a case shows fewer expectations that held.
const LONG_CASE: usize = 18;
const EXPECTATIONS_OF_LONG_CASE: usize = 2;
/// How many different reads can take turns in a loop that still gets one step for each of them.
const READS_IN_A_LOOP: usize = 4;
/// The last entries of a long case among which its read-backs are shown, because the expectation
/// that failed is about their responses.
const ENTRIES_WITH_READ_BACKS: usize = 4;
/// The most actions in a round of a waiting loop that is folded. A longer round does more than poll.
const MAX_ROUND: usize = 20;
/// How far a timestamp may lag behind a real clock and still count as the time of sending. A peer
/// builds a message just before it sends it.
const SENDING_TIME_MS: u64 = 20;

/// How far apart the actions of several peers may be to share a step in real time. This is half of
/// the shortest usual `gossipInterval`, and time enough for a few peers to join.
const SAME_TIME_MS: u64 = 50;

/// The changes of a peer that a long case repeats before its failure, such as joining and falling
/// silent.
const REPEATED_CHANGES: usize = 2;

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
    settings: Vec<String>,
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

    /// Adds a sentence that is true from the start. A shortened script keeps it.
    pub fn note_setting(&self, sentence: String) {
        self.change(|record| record.run.settings.push(sentence));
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

    /// Adds an action.
    pub fn note(&self, sentence: String) {
        self.change(|record| record.push(Event::Action(sentence)));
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
    pub fn steps(&self) -> Vec<Step> {
        self.lock().steps(None)
    }

    /// Gives a violation the steps that led to it, unless it has a whole script. Any other steps that
    /// it has become notes.
    pub fn explain(&self, violation: &mut Violation) {
        let failed = notation::line(Mark::Failed, "", "");
        if violation.steps.iter().any(|line| line.starts_with(failed.trim_end())) {
            return;
        }

        let record = self.lock();
        let miss = record.run.miss.filter(|miss| miss.requirement == violation.requirement);
        let concluded_at = record.run.conclusion.as_ref().map(|end| end.at_ms);
        let at_ms = concluded_at.or(miss.map_or(record.now(), |miss| miss.at_ms));

        let mut steps = record.steps(miss);
        let note = |text| Step { mark: Mark::None, at_ms: None, sentence: format!("note: {text}") };
        steps.extend(record.reminder(violation, miss).iter().chain(&violation.steps).map(note));
        let sentence = abbreviate(&format!("expect {}", violation.expected), record.run.epoch);
        // The same words for another peer or key would seem to contradict the failure.
        steps.retain(|step| step.mark != Mark::Held || step.sentence != sentence);
        steps.push(Step { mark: Mark::Failed, at_ms, sentence });
        violation.steps = notation::lines(&steps);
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

    /// Puts the steps into words, up to the expectation that has failed, if that is known.
    fn steps(&self, miss: Option<Miss>) -> Vec<Step> {
        let run = &self.run;
        let tolerance = match self.clock {
            Clock::Virtual(_) | Clock::Absent => 0,
            Clock::Real(_) | Clock::Stopped(_) => SENDING_TIME_MS,
        };
        let mut senders = Senders::new(&run.participants, run.epoch, tolerance);
        let mut entries = self.shown_entries(miss);
        let read_backs = drop_early_read_backs(&mut entries);
        let mut timed = self.timed_steps(&entries, &mut senders);
        if let Some(Conclusion { at_ms, reports }) = &run.conclusion {
            timed.extend_from_slice(reports);
            timed.retain(|step| step.at_ms <= Some(*at_ms));
            timed.sort_by_key(|step| step.at_ms);
        }

        let mut start = Vec::from_iter(self.earlier_runs());
        start.extend_from_slice(&run.settings);
        start.extend(run.participants.introduction());
        start.extend(senders.convention());
        start.extend(read_backs);
        if tolerance > 0 && timed.iter().any(|step| step.mark == Mark::Held) {
            start.push(
                "ok means that a check held at that time, with a tolerance for delays".to_owned(),
            );
        }
        let untimed = |sentence| Step { mark: Mark::None, at_ms: None, sentence };
        let mut steps = Vec::from_iter(start.into_iter().map(untimed).chain(timed));
        for step in &mut steps {
            step.sentence = abbreviate(&step.sentence, run.epoch);
        }

        if let Some(epoch) = run.epoch {
            steps.insert(0, untimed(format!("T = {epoch} is the wall clock at 0 ms")));
        }
        steps
    }

    /// Repeats how the peer that a violation is about last changed, because a report may drop those
    /// steps from a long case.
    fn reminder(&self, violation: &Violation, miss: Option<Miss>) -> Option<String> {
        let entries = self.shown_entries(miss);
        if entries.len() <= LONG_CASE {
            return None;
        }

        let (name, peer) = self.run.participants.peer_of(violation)?;
        let mut changes = Vec::from_iter(entries.iter().filter_map(|entry| {
            let Event::Shared { subjects, predicate } = &entry.event else { return None };
            let (_, at_ms) = subjects.iter().find(|(subject, _)| subject == name)?;
            Some(format!("at {} ms, it {predicate}", (*at_ms)?))
        }));
        let last = changes.split_off(changes.len().saturating_sub(REPEATED_CHANGES));
        (!last.is_empty()).then(|| {
            format!("among the earlier steps of {name} at {}: {}", peer.address, last.join("; "))
        })
    }

    /// Says what the steps leave out, if the case has begun anew.
    fn earlier_runs(&self) -> Option<String> {
        let sentence = match self.clock {
            Clock::Absent => {
                "earlier requests to the codec are not shown, and do not affect this one"
            }
            _ => "the case has used other nodes before, whose steps are not shown",
        };
        (self.runs > 1).then(|| sentence.to_owned())
    }

    /// Returns the actions and the last expectations that held, in their order.
    fn shown_entries(&self, miss: Option<Miss>) -> Vec<&Entry> {
        let run = &self.run;
        let mut entries = Vec::from_iter(run.first.iter().chain(&run.last));
        let is_long = entries.len() > LONG_CASE;
        let shown = if is_long { EXPECTATIONS_OF_LONG_CASE } else { LAST_EXPECTATIONS };
        entries.extend(run.held.iter().rev().take(shown));
        entries.sort_by_key(|entry| entry.number);
        if let Some(miss) = miss {
            entries.retain(|entry| entry.number <= miss.entries);
        } else {
            entries.pop_if(|entry| matches!(entry.event, Event::Shared { predicate: CLOSING, .. }));
        }
        entries
    }

    fn timed_steps(&self, entries: &[&Entry], senders: &mut Senders<'_>) -> Vec<Step> {
        let run = &self.run;
        let mut after_gap = run.last.front().filter(|_| run.omitted > 0).map(|entry| entry.number);

        let mut steps: Vec<Step> = Vec::new();
        for Entry { number, at_ms, event } in entries {
            if after_gap.take_if(|first| *first <= *number).is_some() {
                let sentence = format!("… {} more actions, which were not recorded", run.omitted);
                steps.push(Step { mark: Mark::None, at_ms: *at_ms, sentence });
            }
            let mark = if matches!(event, Event::Held(_)) { Mark::Held } else { Mark::None };
            let sentence = event.sentence(&run.participants, senders);
            let sentences = sentence.into_iter().chain(senders.take_details());
            steps.extend(sentences.map(|sentence| Step { mark, at_ms: *at_ms, sentence }));
        }

        // A loop checks the same expectation many times.
        steps.dedup_by(|later, earlier| {
            later.mark == Mark::Held && later.sentence == earlier.sentence
        });
        steps
    }
}

impl Event {
    fn sentence(&self, participants: &Participants, senders: &mut Senders<'_>) -> Option<String> {
        Some(match self {
            Self::Action(sentence) => sentence.clone(),
            Self::Deferred(sentence) => sentence(),
            Self::Read { sentence, count: count @ 2.., until_ms: Some(until), .. } => {
                format!("{sentence} ({count} times until {until} ms)")
            }
            Self::Read { sentence, .. } => sentence.clone(),
            Self::Rounds { since_ms, count, until_ms } => format!(
                "while it waits, the suite repeats steps like those since {since_ms} ms, {} until \
                 {until_ms} ms",
                if *count == 1 { "once".to_owned() } else { format!("{count} times") }
            ),
            Self::Shared { subjects, predicate } => {
                let names = list(&Vec::from_iter(subjects.iter().map(|(name, _)| name.clone())));
                match &subjects[..] {
                    [(_, first), .., (_, Some(last))] if *first != Some(*last) => {
                        format!("in turn until {last} ms, each of {names} {predicate}")
                    }
                    [_, _, ..] => format!("each of {names} {predicate}"),
                    _ => format!("{names} {predicate}"),
                }
            }
            Self::Input(input) => senders.sentence(input),
            Self::Start(index) => participants.start_of(*index)?,
            Self::Held(expected) => format!("expect {expected}"),
        })
    }
}

/// Makes room for the inputs of a long case. Returns a sentence that says what is missing.
fn drop_early_read_backs(entries: &mut Vec<&Entry>) -> Option<String> {
    let length = entries.len();
    if length <= LONG_CASE {
        return None;
    }

    let first_kept = entries[length - ENTRIES_WITH_READ_BACKS].number;
    entries.retain(|entry| {
        entry.number >= first_kept
            || !matches!(entry.event, Event::Read { kind: ReadKind::ReadBack, .. })
    });
    (entries.len() < length).then(|| {
        "peers read entries back with SYNC requests with empty digests, which are shown only in \
         the last steps"
            .to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::journal::{keep, note, unlisted};

    /// Returns the steps of a case that fails after `case`, without the line that defines `T`.
    fn failure_after(case: impl FnOnce(&Journal)) -> Vec<String> {
        let journal = Journal::in_virtual_time();
        journal.begin_anew(Some(1));
        keep(&journal, || case(&journal));

        let mut violation = Violation::new("MGP1-LIV-001", "a PONG", "none");
        journal.explain(&mut violation);
        let words = |line: &String| Vec::from_iter(line.split_whitespace()).join(" ");
        violation.steps[1..].iter().map(words).collect()
    }

    #[test]
    fn a_failure_shows_the_actions_and_the_expectations_in_their_order() {
        let steps = failure_after(|journal| {
            note(|| "the node starts".to_owned());
            journal.set_time(5);
            journal.note_held("a probe".to_owned());
            journal.note_held("a PONG".to_owned());
            unlisted(|| note(|| "a peer answers".to_owned()));
            note(|| "the node writes".to_owned());
            journal.set_time(9);
        });
        let expected = [
            "0 ms the node starts",
            "ok 5 ms expect a probe",
            "the node writes",
            "FAIL 9 ms expect a PONG",
        ];
        assert_eq!(steps, expected);
    }

    #[test]
    fn a_loop_of_reads_is_one_step_until_an_action_interrupts_it() {
        let steps = failure_after(|journal| {
            for at_ms in 0..1_000 {
                journal.set_time(at_ms);
                journal.note_read("a reads".to_owned());
                journal.note_read("b reads".to_owned());
            }
            journal.note("a writes".to_owned());
            journal.note_read("a reads".to_owned());
        });
        assert_eq!(steps[0], "0 ms a reads (1000 times until 999 ms)");
        assert_eq!(steps[2..4], ["999 ms a writes", "a reads"]);
    }

    #[test]
    fn peers_share_a_step_only_if_they_act_at_the_same_time() {
        let steps = failure_after(|journal| {
            for (at_ms, peer) in [(0, "a"), (0, "b"), (0, "a"), (1_000, "c")] {
                journal.set_time(at_ms);
                journal.note_shared(peer, "joins");
            }
        });
        assert_eq!(steps[..3], ["0 ms each of a and b joins", "a joins", "1000 ms c joins"]);
    }

    #[test]
    fn a_long_case_repeats_the_changes_of_the_peer_that_its_failure_names() {
        let journal = Journal::in_virtual_time();
        journal.begin_anew(Some(1));
        for (id, port) in [("a", 1), ("b", 2)] {
            let address = ([127, 0, 0, 1], port).into();
            journal.note_peer(Peer { id: id.to_owned(), address, updated: 1, node: address });
            journal.note_shared(id, "joins");
            journal.set_time(5);
        }
        (0..LONG_CASE).for_each(|n| journal.note(n.to_string()));

        let mut violation = Violation::new("MGP1-LIV-001", "a PONG to 127.0.0.1:1", "none");
        journal.explain(&mut violation);
        let note = &violation.steps[violation.steps.len() - 2];
        assert!(note.ends_with("of a at 127.0.0.1:1: at 0 ms, it joins"), "{note}");
    }

    #[test]
    fn a_waiting_loop_keeps_its_first_and_last_round_and_any_round_that_changes_something() {
        let steps = failure_after(|journal| {
            let mut waiting = journal.begin_loop();
            for round in 0..1_000 {
                journal.set_time(round);
                journal.note_read(format!("read {round}"));
                if round == 500 {
                    journal.note("a change".to_owned());
                }
                journal.end_round(&mut waiting);
            }
            journal.note_read("the last read".to_owned());
        });
        assert_eq!(steps[0], "0 ms read 0");
        assert!(steps[1].ends_with("since 0 ms, 499 times until 499 ms"), "{steps:#?}");
        assert_eq!(steps[2..4], ["500 ms read 500", "a change"]);
        assert_eq!(steps[5], "999 ms the last read");
    }

    #[test]
    fn a_long_case_shows_only_its_last_read_backs_and_says_so() {
        let steps = failure_after(|journal| {
            for key in 0..10 {
                journal.note(format!("write {key}"));
                journal.note_read_back(format!("read {key}"));
            }
        });
        assert!(steps[0].contains("with empty digests"), "{steps:#?}");
        assert_eq!(steps[8..13], ["write 7", "write 8", "read 8", "write 9", "read 9"]);
    }

    #[test]
    fn a_flood_keeps_both_ends_and_counts_the_rest() {
        let steps = failure_after(|journal| (0..1_000).for_each(|n| journal.note(n.to_string())));
        assert_eq!(steps[99..102], ["99", "… 600 more actions, which were not recorded", "700"]);
    }

    #[test]
    fn a_violation_keeps_its_own_script_and_its_notes() {
        let journal = Journal::in_virtual_time();
        journal.note("an action".to_owned());
        let explained = |step: &str| {
            let steps = vec![step.to_owned()];
            let mut violation = Violation { steps, ..Violation::new("MGP1-LIV-001", "x", "y") };
            journal.explain(&mut violation);
            violation.steps
        };

        let script = notation::line(Mark::Failed, "", "expect x");
        assert_eq!(explained(&script), [&*script]);
        assert_eq!(explained("a remark")[1].trim(), "note: a remark");
    }

    #[test]
    fn the_cleanup_after_a_failed_expectation_is_no_step() {
        let steps = failure_after(|journal| {
            journal.note_closing("a");
            journal.set_time(5);
            journal.note_miss(RequirementId::new("MGP1-LIV-001"));
            journal.set_time(9);
            journal.note("the node gets SIGCONT".to_owned());
        });
        assert_eq!(steps, ["0 ms a closes its socket", "FAIL 5 ms expect a PONG"]);
    }

    #[test]
    fn the_steps_end_at_the_violation_even_if_the_case_has_gone_on() {
        let steps = failure_after(|journal| {
            journal.note("before".to_owned());
            journal.set_time(9);
            journal.note("after".to_owned());
            journal.conclude(5, Vec::new());
        });
        assert_eq!(steps, ["0 ms before", "FAIL 5 ms expect a PONG"]);
    }
}
