//! The short form of a failure: only the unusual setup, and one list of steps, datagrams and log
//! lines in which the deciding step is marked.

mod order;

use std::net::SocketAddr;

use self::order::{Order, inputs_at, insert, is_input};
use super::names::{self, mentions};
use super::observed::{self, Message};
use super::{cutting, shortening};
use crate::journal::wording::abbreviate;
use crate::report::Screen;
use crate::text::shorten;
use crate::trace::{Brief, Mark, Step, StepKind, Trace};
use crate::verdict::{Basis, Difference, Direction, LoggedDatagram, Topic, Violation};

/// The column at which the sentence of a step begins.
pub(in crate::report) const SENTENCE_COLUMN: usize = 14;

/// The rules about fields of the envelope. Their deciding datagram is shown whole, so that the
/// reader also sees which fields it lacks.
const ENVELOPE_RULES: [&str; 4] = ["MGP1-ENV-001", "MGP1-ENV-002", "MGP1-LEA-004", "MGP1-NET-001"];
/// The most lines of the node's log. The last ones before the failure are shown.
const MAX_LOG_LINES: usize = 4;
/// The characters that are shown of a log line.
const MAX_LOG_LINE: usize = 200;
/// The most peers whose addresses the setup gives. More peers than this are alike.
const MAX_LEGEND: usize = 8;
/// Simultaneous actions share a line up to this length, which fits into 120 columns.
const MAX_SHARED_LINE: usize = 120 - SENTENCE_COLUMN - 2;

/// What a short report says about a violation.
pub(in crate::report) struct ShortFailure {
    pub(in crate::report) expected: String,
    pub(in crate::report) actual: String,
    pub(in crate::report) why: String,
    pub(in crate::report) setup: String,
    /// One line for each step, followed by the notes.
    pub(in crate::report) steps: String,
}

struct Row {
    step: Step,
    role: Role,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    /// A step of the trace.
    Own,
    /// A datagram.
    Observed,
    /// A line of the node's log.
    Logged,
    /// What has decided the failure.
    Deciding,
}

impl ShortFailure {
    /// `datagrams` are those of the transcript that are worth showing, in the order of time.
    pub(in crate::report) fn of(
        violation: &Violation,
        datagrams: &[LoggedDatagram],
        transcript: &[LoggedDatagram],
        screen: Screen,
    ) -> Self {
        let Violation { trace, expected, actual, why, .. } = violation;
        let reword = |text: &String| reworded(text, trace);

        let mut lines = lines(&rows(violation, datagrams, transcript, screen));
        lines.extend(trace.notes.iter().map(|note| cutting::cut(&reword(note), screen)));
        let mut short = Self {
            // Only a wrong value needs every character of the right one.
            expected: match violation.difference {
                Some(Difference::Field { found: None, .. }) => {
                    cutting::cut(&reword(expected), screen)
                }
                _ => reword(expected),
            },
            // Several lines quote a command and its output, which must stay as they were.
            actual: if actual.contains('\n') { actual.clone() } else { reword(actual) },
            why: why.as_ref().map(reword).unwrap_or_default(),
            setup: String::new(),
            steps: lines.join("\n"),
        };
        short.setup = short.setup(trace, screen);
        short
    }

    /// Joins the unusual setup with what the reader needs to understand the other lines.
    fn setup(&self, trace: &Trace, screen: Screen) -> String {
        let steps = trace.steps.iter().filter(|step| step.kind == StepKind::Setup);
        let mut clauses = Vec::from_iter(
            steps
                .filter_map(brief)
                .map(|step| cutting::cut(&abbreviate(step.text.trim(), trace.epoch), screen)),
        );

        let is_unexplained = |(address, _): &&(SocketAddr, String)| {
            let texts = [&self.expected, &self.actual, &self.why, &self.steps];
            texts.iter().any(|text| names::quotes(text, *address))
                && !clauses.iter().any(|clause| names::has_bare(clause, *address))
        };
        let legend = trace.names.iter().filter(is_unexplained).take(MAX_LEGEND);
        let legend = Vec::from_iter(legend.map(|(address, name)| format!("{name} is {address}")));
        if !legend.is_empty() {
            clauses.push(legend.join(", "));
        }
        clauses.extend(trace.epoch.map(|epoch| format!("T = {epoch}")));
        clauses.join("; ")
    }
}

/// Writes timestamps relative to T, and calls peers by their names.
fn reworded(text: &str, trace: &Trace) -> String {
    let lines = text.split('\n').map(|line| abbreviate(line, trace.epoch));
    names::apply(&Vec::from_iter(lines).join("\n"), &trace.names)
}

/// Returns a step in the words of a short report, unless such a report leaves it out.
fn brief(step: &Step) -> Option<Step> {
    match &step.brief {
        Brief::Same | Brief::IfShortened => Some(step.clone()),
        Brief::Omitted => None,
        Brief::As(text) => Some(Step { text: text.clone(), ..step.clone() }),
    }
}

fn rows(
    violation: &Violation,
    datagrams: &[LoggedDatagram],
    all: &[LoggedDatagram],
    screen: Screen,
) -> Vec<Row> {
    let trace = &violation.trace;
    let is_deciding = |datagram: &LoggedDatagram| {
        violation.deciding.as_ref().is_some_and(|it| is_same(it, datagram))
    };
    let deciding = datagrams.iter().find(|datagram| is_deciding(datagram));
    let OwnSteps { shown: steps, implied } =
        own_steps(violation, deciding.map(|it| it.at_ms), screen);
    let mut rows = Vec::from_iter(steps.iter().cloned().map(|step| Row { step, role: Role::Own }));

    let is_about_envelope = ENVELOPE_RULES.contains(&violation.requirement.as_str());
    for datagram in datagrams.iter().filter(|datagram| !is_among(datagram, &implied)) {
        let is_deciding = is_deciding(datagram);
        // If inputs of its time are left out, nothing shows which of them a datagram follows.
        let at_ms = datagram.at_ms;
        if !is_deciding && inputs_at(at_ms, &steps).len() < inputs_at(at_ms, &trace.steps).len() {
            continue;
        }

        // Where the bytes prove the violation, any field of the envelope can be the wrong one.
        let text = if is_deciding && (violation.basis == Basis::Proof || is_about_envelope) {
            observed::whole(datagram, trace, screen)
        } else {
            observed::brief(datagram, trace, is_deciding, screen)
        };
        let role = if is_deciding { Role::Deciding } else { Role::Observed };
        let row = Row { step: Step::action(text).at_ms(datagram.at_ms), role };
        insert(&mut rows, row, Order::of(datagram, all, &steps));
    }
    for step in log_lines(violation, screen) {
        insert(&mut rows, Row { step, role: Role::Logged }, Order::AfterActions);
    }

    // The check of a traced failure is not the one that `expected` describes.
    if violation.symptom().is_none() {
        replace_failed_check(&mut rows);
    }
    // The checks that held after the deciding step say nothing about that step.
    if let Some(deciding) = rows.iter().position(|row| row.role == Role::Deciding) {
        let later = rows.split_off(deciding);
        rows.extend(later.into_iter().filter(|row| !row.step.is(Mark::Held)));
    }
    rows
}

/// The steps after the setup.
struct OwnSteps {
    /// Shortened and reworded.
    shown: Vec<Step>,
    /// Also the steps that are folded, unless the report drops steps that a reader cannot infer.
    implied: Vec<Step>,
}

/// `decided_ms` is the time of the deciding datagram.
fn own_steps(violation: &Violation, decided_ms: Option<u64>, screen: Screen) -> OwnSteps {
    let trace = &violation.trace;
    let is_shown = |step: &&Step| {
        step.kind != StepKind::Setup && !(step.is(Mark::NotJudged) && violation.why.is_some())
    };
    let steps = trace.steps.iter().filter(is_shown).filter_map(brief).collect();
    let mut steps = shortening::without_repeated_checks(steps);
    // In a long case, later steps would crowd out the steps that led to a rejected datagram.
    let is_rejected = matches!(violation.difference, None | Some(Difference::TooMany(_)));
    if is_rejected && decided_ms.is_some() && shortening::is_long(&steps) {
        steps.retain(|step| step.ms() <= decided_ms || step.is(Mark::Failed));
    }

    let is_only_folded = !shortening::drops_unlike_steps(&steps);
    if is_only_folded {
        steps.retain(|step| step.brief != Brief::IfShortened);
    }

    let mut shown = shortening::shorten(&steps, violation.topic.as_ref(), "--verbose shows");
    for step in &mut shown {
        // The exact bytes of an input can be what a case is about.
        let shows_bytes = matches!(step.kind, StepKind::Input { message_type: None, .. });
        let text = if shows_bytes { &step.text } else { &reworded(&step.text, trace) };
        step.text = cutting::cut(text, screen);
    }
    let implied = if is_only_folded { steps } else { shown.clone() };
    OwnSteps { shown, implied }
}

/// Removes the check that has failed, because `expected` says the same. Unless a datagram has
/// decided the failure, marks the message after which the check failed at once, unless that is one
/// of several simultaneous inputs. Otherwise says when the check failed.
fn replace_failed_check(rows: &mut Vec<Row>) {
    let Some(index) = rows.iter().rposition(|row| row.step.is(Mark::Failed)) else { return };
    let at = rows.remove(index).step.at;
    if rows.iter().any(|row| row.role == Role::Deciding) {
        return;
    }

    if at.is_none() {
        return mark_in_vector(&mut rows[..index]);
    }

    // In real time, the last reading can come a little after the planned time of its check.
    let readings = rows[index..].iter().filter(|row| row.role != Role::Logged);
    let latest = readings.filter_map(|row| row.step.at).next_back();
    let messages = rows[..index].iter().filter(|row| row.step.at == at && row.step.is_message());
    let is_sole_input = messages.filter(|row| row.step.kind != StepKind::Output).count() <= 1;
    match rows[..index].last_mut() {
        Some(Row { step, role: role @ Role::Own })
            if step.at == at
                && step.is_message()
                && (is_sole_input || step.kind == StepKind::Output)
                && latest.is_none() =>
        {
            *role = Role::Deciding;
        }
        _ => {
            let step = Step { at: latest.or(at), ..Step::remark("the check of `expected` fails") };
            let is_later = |row: &Row| row.role == Role::Logged && row.step.ms() > step.ms();
            let place = index + rows[index..].iter().take_while(|row| !is_later(row)).count();
            let place = if latest.is_some() { place } else { index };
            rows.insert(place, Row { step, role: Role::Deciding });
        }
    }
}

/// The steps of a vector have no times. Its last datagram has decided it, or else its last action.
fn mark_in_vector(rows: &mut [Row]) {
    let is_datagram = |row: &Row| row.step.is_message() || row.role == Role::Observed;
    let datagram = rows.iter().rposition(is_datagram);
    let is_own_action = |row: &Row| row.role == Role::Own && row.step.is_action();
    let place = datagram.or_else(|| rows.iter().rposition(is_own_action));
    if let Some(place) = place.filter(|place| rows[*place].step.at.is_none()) {
        rows[place].role = Role::Deciding;
    }
}

/// The same datagram can have two times, by the clock of a script and by that of its case.
fn is_same(one: &LoggedDatagram, other: &LoggedDatagram) -> bool {
    (one.direction, one.peer, &one.bytes) == (other.direction, other.peer, &other.bytes)
}

/// Returns whether the steps show a datagram already. They show all that a peer sends, apart from
/// its automatic replies, which are valid messages.
fn is_among(datagram: &LoggedDatagram, steps: &[Step]) -> bool {
    let is_no_reply = datagram.direction == Direction::Received
        && (datagram.peer.is_none()
            || Message::of(datagram).is_none_or(|message| message.is_request()));
    is_no_reply || steps.iter().any(|step| is_input(step, datagram))
}

/// Returns the last log lines before the failure. If the failure is about a peer, they name it.
fn log_lines(violation: &Violation, screen: Screen) -> Vec<Step> {
    let is_relevant = |line: &&Step| match violation.topic {
        Some(Topic::Peer(peer)) => mentions(&line.text, peer),
        _ => !line.text.trim().is_empty(),
    };
    let relevant = Vec::from_iter(violation.trace.log.iter().filter(is_relevant));
    let last = &relevant[relevant.len().saturating_sub(MAX_LOG_LINES)..];
    let show = |line: &&Step| Step {
        text: format!("log: {}", shorten(&line.text, screen.limit(MAX_LOG_LINE))),
        ..(*line).clone()
    };
    last.iter().map(show).collect()
}

/// Prints the rows. A time is shown only where it changes, and short actions of one time share a
/// line.
fn lines(rows: &[Row]) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    let mut shown_time = None;
    // The length of the last line's sentence, if another action may join it.
    let mut shared = None;
    for Row { step, role } in rows {
        let new_time = if step.at == shown_time { None } else { step.at };
        shown_time = step.at.or(shown_time);
        let may_share = step.is_action() && *role == Role::Own && step.at.is_some();
        let length = step.text.chars().count();

        let joined = shared.map(|used: usize| used + "; ".len() + length);
        let joined =
            joined.filter(|all| may_share && new_time.is_none() && *all <= MAX_SHARED_LINE);
        if let (Some(_), Some(line)) = (joined, lines.last_mut()) {
            *line += &format!("; {}", step.text);
            shared = joined;
            continue;
        }

        let mark = match step.kind {
            _ if *role == Role::Deciding => ">>",
            StepKind::Check(Mark::Failed) => ">>",
            StepKind::Check(Mark::Held) => "ok",
            _ => "",
        };
        let time = new_time.map(|at| at.to_string()).unwrap_or_default();
        lines.push(format!("{mark:<2} {time:>9}  {}", step.text));
        shared = may_share.then_some(length);
    }
    lines
}

#[cfg(test)]
mod tests;
