//! Chooses the datagrams that the report of a failed timeline shows, and names the failed period.

use std::ops::Range;

use super::narration::changes;
use super::sent_patterns::last_match;
use super::{Claim, FirstProbes, SentDatagram, TimelineRunner};
use crate::accepted_input::blame_acceptance;
use crate::checks::Evidence;
use crate::spec::fixtures::{Expect, TimelineStep};
use crate::verdict::{Basis, CaseError, Direction, LoggedDatagram, Topic, Violation};

/// As many datagrams as the console shows of one failure.
const SHOWN: usize = 4;
/// The places that inputs leave to the datagrams that were checked. Two of those show an interval.
const RESERVED: usize = 2;
/// The number of delivered datagrams, and of sent ones, that a violation shows by default.
const EVIDENCE_EACH_WAY: usize = 2;

/// Puts the last inputs that can have caused the datagrams in `evidence` among them, in the order
/// of time. Returns how many datagrams of `evidence` had to go.
pub fn add_triggers(evidence: &mut Vec<LoggedDatagram>, inputs: &[LoggedDatagram]) -> usize {
    let is_sent = |datagram: &LoggedDatagram| datagram.direction == Direction::Sent;
    let last_sent =
        evidence.iter().take(RESERVED).filter(|it| is_sent(it)).map(|it| it.at_ms).max();
    let causes = inputs.iter().filter(|input| last_sent.is_none_or(|at| input.at_ms <= at));
    let causes = Vec::from_iter(causes.filter(|input| !evidence.contains(input)));
    let triggers = &causes[causes.len().saturating_sub(SHOWN - evidence.len().min(RESERVED))..];

    let room = SHOWN - triggers.len();
    let left_out = evidence.len().saturating_sub(room);
    evidence.truncate(room);
    evidence.splice(0..0, triggers.iter().copied().cloned());
    evidence.sort_by_key(|datagram| (datagram.at_ms, is_sent(datagram)));
    left_out
}

/// Returns an expectation with the times between which datagrams or events have counted for it.
pub fn with_period(expected: &str, Range { start, end }: &Range<u64>) -> String {
    if start < end {
        format!("{expected} (between {start} and {end} ms)")
    } else if *end > 0 {
        format!("{expected} (at {end} ms, after the previous check)")
    } else {
        format!("{expected} (at 0 ms)")
    }
}

impl TimelineRunner<'_> {
    /// Gives a violation without evidence the last datagrams that the script delivered and that the
    /// node sent. The node's last datagrams rarely concern one peer or key, and the setup mentions
    /// its first probes.
    pub(super) fn with_evidence(&self, error: CaseError) -> CaseError {
        let CaseError::Violated(violation) = error else { return error };
        let mut violation = blame_acceptance(*violation, &self.delivered);
        if violation.evidence.is_empty() {
            let delivered = self.delivered.iter().rev().take(EVIDENCE_EACH_WAY).rev().cloned();
            let shown = if violation.topic.is_some() { 0 } else { EVIDENCE_EACH_WAY };
            let sent = self.sent.iter().rev().take(shown).rev();
            let sent = sent.filter(|sent| !self.is_first_probe(sent)).flat_map(Evidence::datagrams);
            violation.evidence = delivered.chain(sent).collect();
            violation.evidence.sort_by_key(|datagram| datagram.at_ms);
        }
        violation.into()
    }

    fn is_first_probe(&self, sent: &SentDatagram) -> bool {
        let Some(FirstProbes { at_ms, to }) = &self.playback.first_probes else { return false };
        sent.kind().is_ping() && sent.at <= *at_ms && to.contains(&sent.to)
    }

    /// Completes the violation with which a step of a vector has ended.
    pub(super) fn explain(&mut self, step: &TimelineStep, error: CaseError) -> CaseError {
        let CaseError::Violated(mut violation) = error else { return error };
        let claims = step.expect.as_ref().map_or_default(Claim::all);
        let index = self.playback.steps.len().checked_sub(1);
        let miss = self.playback.miss_of(&violation).filter(|miss| Some(miss.step) == index);

        match miss.and_then(|miss| claims.get(miss.claim)) {
            Some(claim) => self.explain_claim(*claim, &mut violation),
            None if violation.basis == Basis::Rate => self.add_previous_probe(&mut violation),
            // An invalid datagram speaks for itself.
            None => return CaseError::Violated(violation),
        }
        self.playback.left_out = add_triggers(&mut violation.evidence, &self.delivered);
        CaseError::Violated(violation)
    }

    fn explain_claim(&mut self, claim: Claim<'_>, violation: &mut Violation) {
        if claim.has_period() {
            let start = self.playback.steps.iter().rev().find_map(|step| step.checked_ms);
            let period = start.unwrap_or_default()..self.now().mono;
            violation.expected = with_period(&violation.expected, &period);
        }

        if let Claim::Entry(key, _) | Claim::Read(key, _) = claim {
            violation.evidence.extend(self.first_with_last_entry(key).datagrams());
        }
        match claim {
            Claim::Sent(wanted) if violation.evidence.len() < RESERVED => {
                if let Some(last) = last_match(wanted, &self.checked) {
                    violation.actual +=
                        &format!("; the last match before that period was at {} ms", last.at);
                    violation.evidence.extend(last.datagrams());
                }
            }
            Claim::Member(address, _) => {
                let reply = address.parse().ok().and_then(|peer| self.last_replies.get(&peer));
                violation.evidence.extend(reply.filter(|it| self.is_last_of_peer(it)).cloned());
            }
            Claim::NoEvent(unwanted) if violation.topic.is_some() => {
                let Some(Topic::Peer(peer)) = violation.topic else { return };
                let at_ms = self.events.find(unwanted).map_or(0, |(_, at_ms)| at_ms);
                let mut sent = self.checked.iter().chain(&self.sent);
                let probe = sent.rfind(|it| it.is_probe() && it.to == peer && it.at <= at_ms);
                violation.evidence.extend(probe.datagrams());
                let reply = self.last_replies.get(&peer).filter(|reply| reply.at_ms <= at_ms);
                violation.evidence.extend(reply.cloned());
            }
            // These depend on what the answers of the peers say, such as an id or a time.
            Claim::Event(_) | Claim::NoEvent(_) => {
                violation.evidence.extend(self.last_replies.values().take(RESERVED).cloned());
            }
            _ => {}
        }
    }

    /// Adds the changes behind a failed claim as notes, for a case without a script. A script shows
    /// them among its steps instead.
    pub(super) fn add_changes(&self, expect: &Expect, error: CaseError) -> CaseError {
        let CaseError::Violated(mut violation) = error else { return error };
        let miss = self.playback.misses.last();
        if let Some(claim) = miss.and_then(|miss| Claim::all(expect).get(miss.claim).copied()) {
            for change in changes::behind(claim, &self.playback.changes) {
                let sentence = changes::describe(change, str::to_owned);
                violation.trace.notes.push(format!("at {} ms, {sentence}", change.at_ms));
            }
        }
        CaseError::Violated(violation)
    }

    /// Returns whether the script has delivered nothing from a reply's peer since that reply.
    fn is_last_of_peer(&self, reply: &LoggedDatagram) -> bool {
        !self.delivered.iter().any(|input| input.peer == reply.peer && input.at_ms >= reply.at_ms)
    }

    /// Returns the datagram in which the node first sent the entry that it last sent for a key.
    /// That datagram dates the entry's last visible change.
    fn first_with_last_entry(&self, key: &str) -> Option<&SentDatagram> {
        let entry = |sent: &SentDatagram| sent.message["data"]["localData"].get(key).cloned();
        let mut all = self.checked.iter().chain(&self.sent);
        let last = all.clone().rev().find_map(entry)?;
        all.find(|sent| entry(sent).as_ref() == Some(&last))
    }

    /// A probe that is too early needs the probe before it to the same host.
    fn add_previous_probe(&self, violation: &mut Violation) {
        let Some(to) = violation.evidence.first().and_then(|probe| probe.peer) else { return };
        let mut sent = self.checked.iter().chain(&self.sent).rev().filter(|sent| sent.is_probe());
        let same_address = sent.clone().find(|probe| probe.to == to);
        let previous = same_address.or_else(|| sent.find(|probe| probe.to.ip() == to.ip()));
        violation.evidence.splice(0..0, previous.datagrams());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn datagrams(direction: Direction, times: &[u64]) -> Vec<LoggedDatagram> {
        let logged = |at: &u64| LoggedDatagram { at_ms: *at, direction, peer: None, bytes: vec![] };
        times.iter().map(logged).collect()
    }

    #[test]
    fn the_inputs_before_the_checked_datagrams_are_shown_with_them_in_the_order_of_time() {
        let inputs = datagrams(Direction::Received, &[1, 5, 6, 7]);
        let mut evidence = datagrams(Direction::Sent, &[5, 6, 7]);

        assert_eq!(add_triggers(&mut evidence, &inputs), 1);
        let shown = Vec::from_iter(evidence.iter().map(|it| (it.at_ms, it.direction)));
        let got = Direction::Received;
        let sent = Direction::Sent;
        assert_eq!(shown, [(5, got), (5, sent), (6, got), (6, sent)]);
    }
}
