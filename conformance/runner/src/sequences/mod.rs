//! Generates sequences of inputs, plays them on one node of an adapter, and lets the oracle's
//! [`model`](crate::oracle::model) check every step.
//!
//! A sequence is a configuration, some peers and a list of actions. Actions are symbolic, such as
//! "the peer answers its last probe", so any part of a sequence is a sequence too. That is why
//! shrinking needs only deletion, and does not use proptest.
//!
//! A [`Subject`] is the implementation under test. Playing a sequence on it is a *trial*. A
//! *candidate* is a set of profiles that the subject may implement: the profiles that it claims,
//! and possibly more. The model checks a trial under one candidate at a time.

mod edit;
mod generator;
mod peers;
mod player;
mod second_opinion;
mod selection;
mod sequence;
mod shrinking;
mod spelling;
mod tally;
mod transcript;

use std::cmp::Reverse;

pub use self::generator::generate;
pub use self::player::{Detail, End, Played, Trial};
pub(crate) use self::second_opinion::{ModelOpinion, replay_under_model};
pub(crate) use self::selection::Batch;
pub use self::selection::{fixed_small_sequences, fresh_sequence};
pub use self::sequence::Sequence;
pub(crate) use self::shrinking::MAX_ATTEMPTS;
pub use self::tally::{Counterexample, Tally};
use self::transcript::Transcript;
use crate::implementation::Adapter;
use crate::implementation::adapter::TimeLimit;
use crate::oracle::model::{BEHAVIOR_PROFILES, Finding, VETTED};
use crate::spec::requirements::RequirementId;
use crate::verdict::CaseError;

/// The id of the requirement behind the name of a check, such as `LIV-009/late`.
pub fn requirement_of(check: &str) -> String {
    format!("MGP1-{}", check.split('/').next().unwrap_or_default())
}

/// The requirements for which the model has a check that can fail a run.
fn modeled_requirements() -> impl Iterator<Item = RequirementId> {
    VETTED.iter().map(|check| RequirementId::new(&requirement_of(check)))
}

pub(crate) fn can_fail_profile(profile: &str) -> bool {
    modeled_requirements().any(|id| id.requirement().profile == profile)
}

pub fn can_fail_requirement(requirement: &str) -> bool {
    modeled_requirements().any(|id| id == requirement)
}

/// The nodes of an adapter, and what the adapter says about them.
pub struct Subject<'a> {
    adapter: &'a mut dyn Adapter,
    /// The profiles that the adapter claims.
    profiles: Vec<String>,
    /// All candidates, starting with the one that last explained the node's behavior.
    candidates: Vec<Vec<String>>,
    /// Whether a node can announce a lease.
    can_lease: bool,
}

impl<'a> Subject<'a> {
    /// Asks the adapter for its profiles and capabilities.
    pub fn new(adapter: &'a mut dyn Adapter) -> Result<Self, CaseError> {
        let hello = adapter.request(serde_json::json!({"op": "hello", "adapter": 1}))?;
        let names = |field: &str| -> Vec<String> {
            let names = hello[field].as_array().into_iter().flatten();
            names.filter_map(|name| Some(name.as_str()?.to_owned())).collect()
        };

        let profiles = names("profiles");
        let capabilities = names("capabilities");
        let has = |names: &[String], name: &str| names.iter().any(|it| it == name);
        let can_lease = has(&profiles, "leases") && has(&capabilities, "lease");

        let candidates = candidate_profiles(&profiles);
        Ok(Self { adapter, profiles, candidates, can_lease })
    }

    /// Returns the profiles that the adapter claims.
    pub fn profiles(&self) -> &[String] {
        &self.profiles
    }

    /// Plays a sequence on a new node.
    ///
    /// # Errors
    /// If the adapter refuses a request, hangs or does not follow its protocol.
    pub fn play(&mut self, sequence: &Sequence, detail: Detail) -> Result<Played, CaseError> {
        match self.trial(sequence, detail) {
            Trial { end: End::Failed(error), .. } => Err(error),
            Trial { played, .. } => Ok(played),
        }
    }

    /// Plays a sequence on a new node, as far as the adapter allows.
    ///
    /// If the trial ends with [`End::Failed`], its findings are undecided: the model has seen them,
    /// but a profile that the node does not claim may explain them.
    pub fn trial(&mut self, sequence: &Sequence, detail: Detail) -> Trial {
        let first = self.play_as(&self.candidates[0].clone(), sequence, detail);
        self.adapter.set_time_limit(TimeLimit::Extended);
        let trial = self.best_trial(first, sequence, detail);
        let trial = self.look_past_nat(trial, sequence, detail);
        self.adapter.set_time_limit(TimeLimit::Normal);
        trial
    }

    /// The model blames the profile `networks` for what goes wrong with a message through NAT. If
    /// the sequence fails at least as early without NAT, the bug is elsewhere, so this returns the
    /// trial without NAT.
    fn look_past_nat(&mut self, trial: Trial, sequence: &Sequence, detail: Detail) -> Trial {
        let is_about_nat =
            |finding: &Finding| finding.check.requirement().requirement().profile == "networks";
        let symptom = match &trial.end {
            End::Violated(finding) if is_about_nat(finding) => Some(finding.check),
            _ => return trial,
        };

        let sequence = sequence.without_nat();
        let first = self.play_as(&self.candidates[0].clone(), &sequence, detail);
        let mut plain = self.best_trial(first, &sequence, detail);
        match (&mut plain.end, plain.played.findings.first_mut()) {
            (End::Violated(cause), Some(listed))
                if !is_about_nat(cause) && plain.played.actions <= trial.played.actions =>
            {
                cause.symptom = symptom;
                listed.symptom = symptom;
                plain
            }
            _ => trial,
        }
    }

    /// Returns the trial of the candidate that explains the most, given the first candidate's
    /// trial.
    ///
    /// A node may implement more profiles than it claims, and a profile can override an earlier
    /// requirement. A violation therefore counts only if no candidate explains the node's behavior.
    fn best_trial(&mut self, first: Trial, sequence: &Sequence, detail: Detail) -> Trial {
        let mut best = first;
        let mut transcript = Transcript::default();
        for index in 1..self.candidates.len() {
            if unexplained(&best.played) == 0 || matches!(best.end, End::Failed(_)) {
                break;
            }

            let trial = self.replay_as(index, &mut transcript, sequence, detail);
            if matches!(trial.end, End::Failed(_)) {
                return Trial { played: best.played, end: trial.end };
            }

            if explains_more(&trial.played, &best.played) {
                best = trial;
                // The next sequence starts with this candidate.
                self.candidates[..=index].rotate_right(1);
            }
        }
        best
    }

    /// Checks a sequence under one of the candidates. Most candidates reject the same responses, so
    /// the adapter plays the sequence only if the transcript of its last replay is not enough.
    fn replay_as(
        &mut self,
        candidate: usize,
        transcript: &mut Transcript,
        sequence: &Sequence,
        detail: Detail,
    ) -> Trial {
        let play = |adapter: &mut dyn Adapter| {
            let mut subject = Subject {
                adapter,
                profiles: self.profiles.clone(),
                candidates: Vec::new(),
                can_lease: self.can_lease,
            };
            subject.play_as(&self.candidates[candidate], sequence, detail)
        };
        match transcript.play_back(play) {
            Some(trial) => trial,
            None => play(&mut transcript.record(self.adapter)),
        }
    }

    fn claims(&self, profile: &str) -> bool {
        self.profiles.iter().any(|claimed| claimed == profile)
    }
}

/// The claimed profiles, alone and with each combination of the unclaimed [`BEHAVIOR_PROFILES`].
fn candidate_profiles(claimed: &[String]) -> Vec<Vec<String>> {
    let mut candidates = vec![claimed.to_vec()];
    for profile in BEHAVIOR_PROFILES {
        if claimed.iter().any(|name| name == profile) {
            continue;
        }

        let mut wider = candidates.clone();
        for profiles in &mut wider {
            profiles.push(profile.to_owned());
        }
        candidates.extend(wider);
    }
    candidates
}

/// Compares two results by whether they were cut short, then by length, and then by findings.
fn explains_more(new: &Played, old: &Played) -> bool {
    let rank =
        |played: &Played| (!played.is_cut_short(), played.calls, Reverse(unexplained(played)));
    rank(new) > rank(old)
}

/// Counts the findings that another set of profiles could explain.
fn unexplained(played: &Played) -> usize {
    let checks = played.findings.iter().map(|finding| finding.check);
    checks.filter(|check| check.is_absolute() && !check.is_about_exit()).count()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::{Value, json};

    use super::*;
    use crate::implementation::AdapterError;
    use crate::implementation::adapter::in_process::RustInProcess;
    use crate::verdict::Violation;

    /// The Rust node, with a bug that changes each request.
    struct Faulty {
        node: RustInProcess,
        bug: fn(&mut Value),
    }

    impl Adapter for Faulty {
        fn request(&mut self, mut body: Value) -> Result<Value, AdapterError> {
            (self.bug)(&mut body);
            self.node.request(body)
        }
    }

    /// Returns a sequence in which a member leaves from behind NAT.
    fn leaving_through_nat() -> Sequence {
        let sequence = json!({
            "config": {"host": "10.0.0.2", "port": 9000, "nodeId": "iut", "randomSeed": 1},
            "peers": [{
                "id": "p", "address": "10.0.0.8:9000", "uptime": 0, "clock": 0, "lease": null,
                "has_run": true, "is_behind_nat": true,
            }],
            "actions": [
                {"do": "join", "peer": 0},
                {"do": "depart", "peer": 0},
                {"do": "wait", "ms": 3000},
            ],
        });
        serde_json::from_value(sequence).unwrap()
    }

    /// Returns the shrunk failure of that sequence.
    fn failure(bug: fn(&mut Value)) -> Violation {
        let sequence = leaving_through_nat();
        let mut adapter = Faulty { node: RustInProcess::default(), bug };
        let mut subject = Subject::new(&mut adapter).unwrap();
        let check = subject.play(&sequence, Detail::None).unwrap().findings[0].check;
        subject.shrink(sequence, check).unwrap().unwrap().violation()
    }

    #[test]
    fn a_bug_that_also_shows_without_nat_is_not_blamed_on_nat() {
        let violation = failure(|request| {
            if let Some(config) = request.get_mut("config") {
                config["verifyTimeout"] = json!(5_000);
            }
        });
        assert_eq!(violation.requirement, "MGP1-LIV-010");
        assert_eq!(violation.symptom().unwrap(), "MGP1-NET-002");
    }

    fn overlooks_the_run_of_a_leave_message(request: &mut Value) {
        let datagram = request["datagram"].as_str().unwrap_or_default();
        if datagram.contains(&hex::encode("MEMBERSHIP")) {
            let [run, other] = ["\"run\"", "\"nur\""].map(hex::encode);
            request["datagram"] = json!(datagram.replace(&run, &other));
        }
    }

    #[test]
    fn a_bug_that_shows_only_through_nat_is_blamed_on_nat() {
        assert_eq!(failure(overlooks_the_run_of_a_leave_message).requirement, "MGP1-NET-002");
    }

    #[test]
    fn a_violation_stands_if_the_replay_without_nat_does_not_finish() {
        /// Runs out of time when it has destroyed a node.
        struct OneNode {
            node: Faulty,
            has_destroyed: bool,
        }

        impl Adapter for OneNode {
            fn request(&mut self, body: Value) -> Result<Value, AdapterError> {
                let is_out_of_time = self.has_destroyed;
                self.has_destroyed = body["op"] == "destroy";
                if is_out_of_time {
                    return Err(AdapterError::OutOfTime {
                        op: String::new(),
                        limit: Duration::ZERO,
                    });
                }
                self.node.request(body)
            }
        }

        let node =
            Faulty { node: RustInProcess::default(), bug: overlooks_the_run_of_a_leave_message };
        let mut adapter = OneNode { node, has_destroyed: false };
        let played = Subject::new(&mut adapter).unwrap().play(&leaving_through_nat(), Detail::None);
        assert!(played.unwrap().is_cut_short());
    }
}
