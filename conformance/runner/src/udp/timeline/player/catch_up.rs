//! Checks the entries of a node that is too late for the deadlines of its timeline.

use serde_json::Value;

use super::{Halt, Player, SLACK};
use crate::udp::timeline::reading::{self, Intrusion, Observation, Subject};
use crate::verdict::{CaseError, Violation};

/// How long a node may take to catch up in an attempt that is not on time, in milliseconds.
const CATCH_UP_TIMEOUT: u64 = 5_000;

impl Player<'_> {
    /// Plays what is left of the untimed steps at the node's own pace.
    pub(super) fn play_untimed(&mut self, first: usize) -> Result<(), Halt> {
        for (index, step) in self.vector.steps.iter().enumerate().skip(first) {
            // An input can end the untimed steps early.
            if index >= self.untimed_steps {
                break;
            }

            self.step = index;
            self.stage.run_until(step.at, |_| false);
            self.note_step(step.at);
            self.give_input(step, step.at)?;
            self.check_entries_once_caught_up()?;
        }
        Ok(())
    }

    /// Checks the entries of this step without its deadline, so that being slow hides no wrong entry.
    pub(super) fn check_entries_once_caught_up(&mut self) -> Result<(), Halt> {
        let expect = self.vector.steps[self.step].expect.iter();
        let mut entries = Vec::from_iter(expect.flat_map(reading::expectations));
        entries.retain(|(subject, _)| matches!(subject, Subject::StoredEntry(_)));
        let is_checked = (self.first_checked_step..self.untimed_steps).contains(&self.step);
        if entries.is_empty() || !is_checked {
            return Ok(());
        }

        let observations = self.read_once_caught_up(&entries)?;
        self.note_checked(self.stage.now());
        for ((subject, _), observation) in entries.iter().zip(observations) {
            if observation == Observation::Holds {
                self.note_held(self.step, |claim| subject.is_in(claim));
            }
            if let Observation::Contradicts { expected, actual, evidence } = observation {
                let actual = format!("{actual}, even after the node had time to catch up");
                let violation = Violation::new(self.requirement_of(self.step), expected, actual);
                let error = Violation { evidence, ..violation }.into();
                self.note_miss(self.stage.now(), &error, |claim| subject.is_in(claim));
                return Err(Halt::DespiteDelays(error));
            }
        }
        Ok(())
    }

    /// Reads the state until it is as wanted, or until the node has had time to catch up.
    pub(super) fn read_once_caught_up(
        &mut self,
        wanted: &[(Subject, Value)],
    ) -> Result<Vec<Observation>, CaseError> {
        let end = self.stage.now() + CATCH_UP_TIMEOUT;
        loop {
            let is_last = self.stage.now() >= end;
            let seen = reading::read(&mut self.stage, wanted, Intrusion::None)?;
            if is_last || !seen.iter().any(Observation::contradicts) {
                return Ok(seen);
            }
            self.stage.run_until(self.stage.now() + SLACK, |_| false);
        }
    }
}
