//! The script of a test case that has passed, which `--verbose` shows.

use super::Outcome;
use crate::notation::{self, Mark, Step};
use crate::verdict::{Direction, KEPT, LoggedDatagram};

/// The steps of a test case that has passed, and the datagrams that belong to them.
#[derive(Debug, Clone, Default)]
pub struct Script {
    pub(in crate::run) steps: Vec<Step>,
    pub(in crate::run) datagrams: Vec<LoggedDatagram>,
}

impl Script {
    /// Merges the steps and the datagrams by time. Within one millisecond, the datagrams follow the
    /// actions, which cause them, and precede the expectations, which are about them.
    fn lines(&self, describe: fn(&LoggedDatagram) -> String) -> Vec<String> {
        let has_time = self.steps.iter().any(|step| step.at_ms.is_some());
        let as_step = |datagram: &LoggedDatagram| {
            let arrow = if datagram.direction == Direction::Sent { "→" } else { "←" };
            let sentence = format!("  {arrow} {}", describe(datagram));
            Step { mark: Mark::None, at_ms: has_time.then_some(datagram.at_ms), sentence }
        };

        let mut merged = Vec::new();
        let mut datagrams = self.datagrams.iter().peekable();
        let mut now = 0;
        for step in &self.steps {
            now = step.at_ms.unwrap_or(now);
            let is_due = |datagram: &&LoggedDatagram| {
                datagram.at_ms < now || (datagram.at_ms == now && step.mark != Mark::None)
            };
            while let Some(datagram) = datagrams.next_if(is_due) {
                merged.push(as_step(datagram));
            }
            merged.push(step.clone());
        }
        merged.extend(datagrams.map(as_step));

        if self.datagrams.len() >= KEPT {
            let sentence =
                format!("note: a case keeps only its first and last {} datagrams", KEPT / 2);
            merged.push(Step { mark: Mark::None, at_ms: None, sentence });
        }
        notation::lines(&merged)
    }
}

impl Outcome {
    /// Returns the steps of a pass with their datagrams, if the run has kept them. `describe` puts
    /// a datagram into words.
    pub(crate) fn script_lines(&self, describe: fn(&LoggedDatagram) -> String) -> Vec<String> {
        match &self.script {
            Some(script) if !self.is_problem() => script.lines(describe),
            _ => Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn datagrams_stand_between_the_action_and_the_expectation_of_their_time() {
        let step = |mark, sentence: &str| Step { mark, at_ms: Some(5), sentence: sentence.into() };
        let sent =
            |at_ms| LoggedDatagram { at_ms, direction: Direction::Sent, peer: None, bytes: vec![] };
        let script = Script {
            steps: vec![step(Mark::None, "write"), step(Mark::Held, "expect")],
            datagrams: vec![sent(4), sent(5), sent(6)],
        };

        let lines = script.lines(|datagram| format!("d{}", datagram.at_ms));
        let last_words = Vec::from_iter(lines.iter().filter_map(|line| line.rsplit(' ').next()));
        assert_eq!(last_words, ["d4", "write", "d5", "expect", "d6"]);
    }
}
