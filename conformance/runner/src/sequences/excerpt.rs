//! Shortens the description of a failure, so that it fits on a screen. A replay shows all of it.

use std::collections::BTreeSet;

use super::sequence::Action;

/// The longest line of a description.
const MAX_LINE: usize = 400;
/// A description with more steps keeps only its first and last steps.
const MAX_STEPS: usize = 20;
const FIRST_STEPS: usize = 3;
const LAST_STEPS: usize = 8;

/// Cuts off the end of each long line.
pub(super) fn clip(text: &str) -> String {
    let clip_line = |line: &str| match line.char_indices().nth(MAX_LINE) {
        Some((end, _)) => format!("{}…", &line[..end]),
        None => line.to_owned(),
    };
    Vec::from_iter(text.split('\n').map(clip_line)).join("\n")
}

/// Replaces the middle of a long list of steps with the totals of their actions.
pub(super) fn abridge(steps: &[String], actions: &[Action]) -> Vec<String> {
    if steps.len() <= MAX_STEPS {
        return steps.to_vec();
    }

    let omitted = steps.len() - FIRST_STEPS - LAST_STEPS;
    let gap = format!("{:>9}  {omitted} more steps; in total, {}", "…", totals(actions));
    [&steps[..FIRST_STEPS], &[gap], &steps[FIRST_STEPS + omitted..]].concat()
}

fn totals(actions: &[Action]) -> String {
    let mut joined = BTreeSet::new();
    let mut entries = 0;
    let mut writes = 0;

    for action in actions {
        match action {
            Action::Join { peer } | Action::Restart { peer, .. } => {
                joined.insert(peer);
            }
            Action::Send(message) => entries += message.entries.len(),
            Action::Set { .. } | Action::SetSized { .. } | Action::Delete { .. } => writes += 1,
            Action::Burst { count } => writes += count,
            _ => {}
        }
    }

    format!("peers: {}, received entries: {entries}, local writes: {writes}", joined.len())
}
