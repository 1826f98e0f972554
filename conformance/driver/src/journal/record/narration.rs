//! Puts a [`Record`] into words, and chooses what a long case shows.

use super::{
    CLOSING, Clock, Conclusion, Entry, Event, LAST_EXPECTATIONS, Miss, ReadKind, Record,
    SAME_TIME_MS,
};
use crate::journal::inputs::Senders;
use crate::journal::participants::Participants;
use crate::journal::wording::{abbreviate, list};
use crate::trace::{Brief, Mark, Step, Trace};
use crate::verdict::Violation;

/// The actions beyond which a report shortens a case. It keeps the last lines, which are then
/// needed for inputs, so such a case shows fewer expectations that held.
pub(super) const LONG_CASE: usize = 18;
const EXPECTATIONS_OF_LONG_CASE: usize = 2;
/// The last entries of a long case among which its read-backs are shown, because the expectation
/// that failed is about their responses.
const ENTRIES_WITH_READ_BACKS: usize = 4;
/// The changes of a peer that a long case repeats before its failure, such as joining and falling
/// silent.
const REPEATED_CHANGES: usize = 2;
/// How far a timestamp may lag behind a real clock and still count as the time of sending. A peer
/// builds a message just before it sends it.
const SENDING_TIME_MS: u64 = 20;

impl Record {
    /// Returns the steps that led to a violation, its notes as remarks, and its expectation.
    pub(super) fn trace_to(&self, violation: &Violation) -> Trace {
        let miss = self.run.miss.filter(|miss| miss.requirement == violation.requirement);
        let concluded_at = self.run.conclusion.as_ref().map(|end| end.at_ms);
        let at_ms = concluded_at.or(miss.map_or(self.now(), |miss| miss.at_ms));

        let mut trace = self.trace(miss);
        let note = |text: &String| Step::remark(format!("note: {text}"));
        let reminder = self.reminder(violation, miss, at_ms);
        trace.steps.extend(reminder.map(|text| Step { brief: Brief::IfShortened, ..note(&text) }));
        trace.steps.extend(violation.trace.notes.iter().map(note));

        let text = abbreviate(&format!("expect {}", violation.expected), self.run.epoch);
        // The same words for another peer or key would seem to contradict the failure.
        trace.steps.retain(|step| !step.is(Mark::Held) || step.text != text);
        trace.steps.push(Step::check(Mark::Failed, text).at_ms(at_ms));
        trace
    }

    /// Puts the steps into words, up to the expectation that has failed, if that is known.
    pub(super) fn trace(&self, miss: Option<Miss>) -> Trace {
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
            timed.retain(|step| step.ms() <= Some(*at_ms));
            timed.sort_by_key(Step::ms);
        }

        let mut steps = Vec::from_iter(self.earlier_runs().map(|text| Step::setup(text).usual()));
        steps.extend_from_slice(&run.settings);
        steps.extend(run.participants.introduction(senders.has_shown_updated()));
        steps.extend(senders.convention().map(|text| Step::setup(text).usual()));
        steps.extend(read_backs.map(|text| Step::setup(text).usual()));
        if tolerance > 0 && timed.iter().any(|step| step.is(Mark::Held)) {
            let text = "ok means that a check held at that time, with a tolerance for delays";
            steps.push(Step::setup(text).usual());
        }
        steps.extend(timed);
        for step in &mut steps {
            step.text = abbreviate(&step.text, run.epoch);
            if let Brief::As(text) = &mut step.brief {
                *text = abbreviate(text, run.epoch);
            }
        }

        if let Some(epoch) = run.epoch {
            steps.insert(0, Step::setup(format!("T = {epoch} is the wall clock at 0 ms")).usual());
        }
        let names = run.names.iter().cloned().chain(run.participants.names()).collect();
        Trace { epoch: run.epoch, names, ..Trace::of(steps) }
    }

    /// Repeats how the peer that a violation is about last changed, because a report may drop those
    /// steps from a long case.
    fn reminder(
        &self,
        violation: &Violation,
        miss: Option<Miss>,
        until_ms: Option<u64>,
    ) -> Option<String> {
        let entries = self.shown_entries(miss);
        if entries.len() <= LONG_CASE {
            return None;
        }

        let (name, peer) = self.run.participants.peer_of(violation)?;
        let mut changes = Vec::from_iter(entries.iter().filter_map(|entry| {
            let Event::Shared { subjects, predicate } = &entry.event else { return None };
            let (_, at_ms) = subjects.iter().find(|(subject, _)| subject == name)?;
            let at_ms = at_ms.filter(|_| *at_ms <= until_ms)?;
            Some(format!("at {at_ms} ms, it {predicate}"))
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
        }

        // A peer that closes just as the case fails or ends is no part of the situation.
        let concluded_at = run.conclusion.as_ref().map(|end| end.at_ms);
        let failed_at = concluded_at.or(miss.and_then(|miss| miss.at_ms));
        let is_cleanup = |entry: &Entry| {
            let soon = entry.at_ms.map(|at_ms| at_ms + SAME_TIME_MS);
            matches!(entry.event, Event::Shared { predicate: CLOSING, .. }) && failed_at <= soon
        };
        let last = entries.iter().rposition(|it| failed_at.is_none() || it.at_ms <= failed_at);
        if let Some(last) = last.filter(|last| is_cleanup(entries[*last])) {
            entries.remove(last);
        }
        entries
    }

    fn timed_steps(&self, entries: &[&Entry], senders: &mut Senders<'_>) -> Vec<Step> {
        let run = &self.run;
        let mut after_gap =
            if run.omitted > 0 { run.last.front().map(|entry| entry.number) } else { None };

        let mut steps: Vec<Step> = Vec::new();
        for Entry { number, at_ms, event } in entries {
            if after_gap.take_if(|first| *first <= *number).is_some() {
                let text = format!("… {} more actions, which were not recorded", run.omitted);
                steps.push(Step::remark(text).at_ms(*at_ms));
            }
            let Some(step) = event.step(&run.participants, senders) else { continue };
            let step = step.at_ms(*at_ms);
            let details = senders.take_details().into_iter();
            let details = Vec::from_iter(details.map(|detail| detail.at_ms(*at_ms)));
            steps.push(step);
            steps.extend(details);
        }

        // A loop checks the same expectation many times.
        steps.dedup_by(|later, earlier| later.is(Mark::Held) && later.text == earlier.text);
        steps
    }
}

impl Event {
    fn step(&self, participants: &Participants, senders: &mut Senders<'_>) -> Option<Step> {
        let sentence = match self {
            Self::Action(sentence) => sentence.clone(),
            Self::Deferred(sentence) => sentence(),
            Self::Read { sentence, count: count @ 2.., until_ms: Some(until), .. } => {
                format!("{sentence} ({count} times until {until} ms)")
            }
            Self::Read { sentence, .. } => sentence.clone(),
            Self::Rounds { since_ms, count, until_ms } => format!(
                "while it waits, the suite repeats steps like those since about {since_ms} ms, {} \
                 until {until_ms} ms",
                if *count == 1 { "once".to_owned() } else { format!("{count} times") }
            ),
            Self::Shared { subjects, predicate } => {
                let names = Vec::from_iter(subjects.iter().map(|(name, _)| name.clone()));
                let names = list(&participants.in_ranges(&names));
                match &subjects[..] {
                    [(_, first), .., (_, Some(last))] if *first != Some(*last) => {
                        format!("in turn until {last} ms, each of {names} {predicate}")
                    }
                    [_, _, ..] => format!("each of {names} {predicate}"),
                    _ => format!("{names} {predicate}"),
                }
            }
            Self::Usual(sentence) => return Some(Step::action(*sentence).usual()),
            Self::Input(input) => return Some(senders.step(input)),
            Self::Start(index) => return participants.start_of(*index),
            Self::Held(expected) => {
                return Some(Step::check(Mark::Held, format!("expect {expected}")));
            }
        };
        Some(Step::action(sentence))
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
