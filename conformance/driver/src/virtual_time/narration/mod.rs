//! Puts a timeline into the [notation](crate::notation), as it is planned or as it was played.
//!
//! The lines must be enough to rebuild the timeline from the specification alone, so they also say
//! what the players do by themselves. `start` introduces the node and its peers, `inputs` has the
//! actions of a step, `expectations` has its claims, `changes` has the node's events, and `rows`
//! holds the lines.

pub(super) mod changes;
mod expectations;
mod inputs;
mod patterns;
mod ranges;
mod rows;
mod start;
#[cfg(test)]
mod tests;
mod unscripted;

use std::net::SocketAddr;

use serde_json::Value;

use self::rows::{Period, Row};
pub use self::start::key_file;
pub(super) use self::unscripted::{note_changes, note_peers};
use super::{Change, Claim, Miss, Playback, PlayedStep};
use crate::notation::values;
use crate::spec::fixtures::{Timeline, TimelineStep};
use crate::trace::{Mark, Moment, Step, Trace};
use crate::verdict::Violation;

/// An id that is longer than this is harder to read than an address.
const MAX_NAME: usize = 24;

/// How the player reaches the node.
#[derive(Debug, Clone)]
pub enum Medium {
    /// In virtual time. A plan has no random seed.
    Adapter { random_seed: Option<u64> },
    /// In real time, with a node that needs these further profiles. A plan has no process.
    Udp { profiles: Vec<&'static str>, process: Option<Process> },
}

/// The node of one play over UDP.
#[derive(Debug, Clone, Copy)]
pub struct Process {
    pub address: SocketAddr,
    /// The `timestamp` of its first datagram, with which the script begins.
    pub first_timestamp: u64,
    /// Whether the peers send their first answers twice, in case a busy node has dropped them.
    pub gets_answers_twice: bool,
}

/// Puts one script into words.
pub struct Narrator<'a> {
    /// The requirement that the script tests, unless a step names another.
    pub rule: &'a str,
    pub script: &'a Timeline,
    pub medium: Medium,
}

/// When one step happens, and how much of it.
struct Visit<'a> {
    at: Moment,
    /// When its expectations are checked, if the play got that far.
    checked: Option<Moment>,
    /// What the player has noted, unless this is a plan.
    played: Option<&'a PlayedStep>,
    /// The index of the claim that has ended the play.
    failed_claim: Option<usize>,
}

impl Narrator<'_> {
    /// Returns the whole script. The times after a wait are relative to its end.
    pub fn plan(&self) -> Trace {
        let mut visits = Vec::new();
        let mut anchor = Moment::at(0);
        let mut anchor_ms = 0;
        for step in self.steps() {
            let at = Moment { ms: step.at.saturating_sub(anchor_ms), ..anchor };
            let mut checked = at;
            if step.within > 0 {
                anchor = anchor.end_of_next_wait();
                anchor_ms = step.at;
                checked = anchor;
            }
            visits.push(Visit { at, checked: Some(checked), played: None, failed_claim: None });
        }

        let mut rows = self.start(None);
        rows.extend(self.rows(&visits, &[]));
        self.trace(rows)
    }

    /// Returns the steps of a play that has passed.
    pub fn pass(&self, playback: &Playback) -> Trace {
        self.trace(self.played_rows(playback, None))
    }

    /// Returns the steps of a play up to its violation.
    pub fn failure(&self, playback: &Playback, violation: &Violation) -> Trace {
        let miss = playback.miss_of(violation);
        let mut rows = self.played_rows(playback, miss);
        if miss.is_none() {
            let mut sentence = format!("expect {}", violation.expected);
            if violation.requirement != self.rule {
                sentence += &format!(" ({})", violation.requirement);
            }
            let at = playback.ended_ms.map(Moment::at);
            rows.push(Row::new(at, Step::check(Mark::Failed, sentence)));
        }

        let shown = miss.map_or(playback.steps.len(), |miss| miss.step + 1);
        let later = self.steps().len().saturating_sub(shown);
        if later > 0 {
            let steps = if later == 1 { "step" } else { "steps" };
            let note = format!("(the script has {later} more {steps})");
            rows.push(Row::new(None, Step::remark(note).usual()));
        }
        if playback.left_out > 0 {
            let note =
                format!("(`datagrams` omits {} more of the counted datagrams)", playback.left_out);
            rows.push(Row::new(None, Step::remark(note).usual()));
        }
        self.trace(rows)
    }

    fn trace(&self, rows: Vec<Row>) -> Trace {
        let steps = rows.into_iter().map(Row::into_step).collect();
        Trace { epoch: Some(self.script.wall), names: self.named_peers(), ..Trace::of(steps) }
    }

    fn played_rows(&self, playback: &Playback, miss: Option<&Miss>) -> Vec<Row> {
        let shown = miss.map_or(playback.steps.len(), |miss| miss.step + 1);
        let mut visits = Vec::new();
        // In real time, an input can be a little later than the planned time of what follows it.
        let mut latest = playback.first_probes.as_ref().map_or(0, |probes| probes.at_ms);
        let mut in_order = |ms: u64| {
            latest = latest.max(ms);
            Moment::at(latest)
        };
        for (index, played) in playback.steps.iter().enumerate().take(shown) {
            let miss = miss.filter(|miss| miss.step == index);
            let at = in_order(played.at_ms);
            let checked = miss.map(|miss| miss.at_ms).or(played.checked_ms).map(&mut in_order);
            let failed_claim = miss.map(|miss| miss.claim);
            visits.push(Visit { at, checked, played: Some(played), failed_claim });
        }

        let claim = miss.and_then(|miss| self.claim_of(miss));
        let changes = claim.map(|claim| changes::behind(claim, &playback.changes));

        let mut rows = self.start(Some(playback));
        rows.extend(self.rows(&visits, &changes.unwrap_or_default()));
        for check in &playback.further_checks {
            rows.push(Row::new(None, Step::check(Mark::Held, format!("expect that {check}"))));
        }
        rows
    }

    fn claim_of(&self, miss: &Miss) -> Option<Claim<'_>> {
        let expect = self.steps().get(miss.step)?.expect.as_ref()?;
        Claim::all(expect).get(miss.claim).copied()
    }

    /// Returns the rows of the steps that have a visit, with these changes among them.
    fn rows(&self, visits: &[Visit<'_>], changes: &[&Change]) -> Vec<Row> {
        let mut rows: Vec<Row> = Vec::new();
        let mut period = Period::SinceStart;
        let mut changes = changes.iter().peekable();
        for (index, (step, visit)) in self.steps().iter().zip(visits).enumerate() {
            while let Some(change) = changes.next_if(|change| change.steps <= index) {
                rows.push(self.change(change));
            }

            let previous = index.checked_sub(1).map_or(Moment::at(0), |before| visits[before].at);
            let calls = visit.played.map_or(usize::MAX, |played| played.calls);
            let action = |step| Row::new(Some(visit.at), step);
            rows.extend(self.inputs(index, previous, calls).into_iter().map(action));

            let (Some(expect), Some(checked)) = (&step.expect, visit.checked) else { continue };
            let claims = Claim::all(expect);
            if step.within > 0 {
                rows.push(action(Step::action(wait(step.within, checked)).usual()));
            }
            let is_checked =
                |change: &&&Change| change.steps == index + 1 && change.at_ms <= checked.ms;
            while let Some(change) = changes.next_if(is_checked) {
                rows.push(self.change(change));
            }

            if !claims.is_empty() {
                rows.extend(self.expectations(step, &claims, visit, period));
                period = Period::SinceCheck(checked);
                continue;
            }
            // An empty `expect` only begins a period, which is clear unless inputs have its time.
            if rows.last().is_some_and(|row| row.step.at == Some(checked)) {
                let sentence =
                    "the next expectations count only datagrams and events after this line";
                let remark = Step::remark(sentence);
                let is_needed = self.counts_after(index);
                let step =
                    if is_needed { remark.in_brief("counting begins") } else { remark.usual() };
                rows.push(Row::new(Some(checked), step));
            }
            period = Period::Since(checked);
        }
        rows::fold_repeats(rows)
    }

    /// Returns whether the next `expect` after a step is about datagrams or events.
    fn counts_after(&self, index: usize) -> bool {
        let next = self.steps()[index + 1..].iter().find_map(|step| step.expect.as_ref());
        next.is_some_and(|expect| Claim::all(expect).iter().any(Claim::has_period))
    }

    fn steps(&self) -> &[TimelineStep] {
        &self.script.steps
    }

    fn is_over_udp(&self) -> bool {
        matches!(self.medium, Medium::Udp { .. })
    }

    /// Returns a value as JSON, with timestamps relative to T.
    fn json(&self, value: &Value) -> String {
        values::json(value, Some(self.script.wall))
    }

    fn node_id(&self) -> &str {
        self.script.config.get("nodeId").and_then(Value::as_str).unwrap_or("iut")
    }

    /// Returns the peers that have a [name](Self::name) other than their address.
    fn named_peers(&self) -> Vec<(SocketAddr, String)> {
        let addresses = self.script.peers.iter().map(|peer| peer.address);
        let names = addresses.map(|address| (address, self.name(&address.to_string())));
        names.filter(|(address, name)| address.to_string() != *name).collect()
    }

    /// Returns the id of the peer at an address if that id names only this peer throughout the
    /// script, and otherwise the address.
    fn name(&self, address: &str) -> String {
        let peers = &self.script.peers;
        let Some(peer) = peers.iter().find(|peer| peer.address.to_string() == address) else {
            return address.to_owned();
        };

        let is_shared = peer.id == self.node_id()
            || peers.iter().any(|other| other.id == peer.id && other.address != peer.address);
        let mut changes = self.steps().iter().flat_map(|step| &step.change);
        let is_reassigned = changes.any(|(changed, fields)| {
            fields.get("id").is_some_and(|id| *changed == peer.address || *id == *peer.id)
        });
        let is_word = peer.id.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '-');
        let is_name = is_word && peer.id.len() <= MAX_NAME && !is_shared && !is_reassigned;
        if is_name { peer.id.clone() } else { address.to_owned() }
    }
}

fn wait(within: u64, end: Moment) -> String {
    let sentence = format!("wait until the next expectations hold, for at most {within} ms");
    if end.is_relative() { format!("{sentence}; {end} is the end of this wait") } else { sentence }
}
