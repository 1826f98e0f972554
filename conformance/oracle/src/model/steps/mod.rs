//! Follows the node through one request, by calling the state's procedures and the checks in turn.
//!
//! 1. `input` applies the request, as the pseudocode of chapter 19 does. `archive` decides which
//!    entries the node has treated as outdated, and which datagrams are its replies to them.
//! 2. `adoption` compares the members and entries with the node's. A difference needs a rule that
//!    permits it now, such as expiry or renewal, and the model then adopts the node's state.
//! 3. `output` and `exchanges` check that every datagram has a reason and the right content, and
//!    that no reply is missing.
//! 4. Last, nothing may be overdue.

mod adoption;
mod archive;
mod exchanges;
mod input;
pub mod output;
mod timers;

use crate::model::checks::{self, networks};
use crate::model::finding::Checked;
use crate::model::freedoms::TIMERS_FIRST;
use crate::model::ledger::Ledger;
use crate::model::observation::{Input, Response, Sent, State};
use crate::model::state::node::Node;
use crate::model::time::Time;

/// One request, the node's response, and the node's state afterwards.
#[derive(Clone, Copy)]
pub struct Step<'a> {
    pub input: &'a Input,
    pub response: &'a Response,
    pub state: &'a State,
}

impl Step<'_> {
    /// Moves the model past this step. Returns the messages that the node sent.
    pub fn follow(
        self,
        node: &mut Node,
        ledger: &mut Ledger,
        clocks: (Time, Time),
    ) -> Checked<Vec<Sent>> {
        node.begin_step(clocks, self.input);

        // A node that ignores `run` acts as version 1.0 prescribes, which must not fail `core`.
        let is_proved = networks::is_proved_by_run(ledger, node, self.input);
        let depends_on_run = is_proved || networks::has_earlier_proof(ledger, node);
        let before = depends_on_run.then(|| (node.clone(), ledger.clone()));

        let finding = match self.follow_in_either_order(node, ledger) {
            Ok(sent) => return Ok(sent),
            Err(finding) => finding,
        };
        let Some((mut core_node, mut core_ledger)) = before else { return Err(finding) };

        // Blame the profile `networks` if the step would be right for a node without that profile.
        core_node.members.ignore_proofs();
        if is_proved {
            core_node.me.drop_networks();
        }
        match self.follow_in_either_order(&mut core_node, &mut core_ledger) {
            Ok(_) => Err(networks::unproved(finding)),
            Err(_) => Err(finding),
        }
    }

    /// The node may run its timers before or after it handles the input, so the model tries both
    /// orders and continues with the one that explains the node better.
    fn follow_in_either_order(self, node: &mut Node, ledger: &mut Ledger) -> Checked<Vec<Sent>> {
        let other_order =
            TIMERS_FIRST.allows(timers::run_first(node, self.input, self.response, self.state));
        let other_order = other_order.map(|node| (node, ledger.clone()));

        let warnings = ledger.warnings();
        let result = self.follow_in_order(node, ledger);
        let is_explained = result.is_ok() && ledger.warnings() == warnings;
        if is_explained {
            return result;
        }
        let Some((mut other_node, other_ledger)) = other_order else { return result };

        match self.follow_in_order(&mut other_node, &other_ledger) {
            Ok(sent) if result.is_err() || other_ledger.warnings() < ledger.warnings() => {
                *node = other_node;
                *ledger = other_ledger;
                Ok(sent)
            }
            _ => result,
        }
    }

    fn follow_in_order(self, node: &mut Node, ledger: &Ledger) -> Checked<Vec<Sent>> {
        let Self { input, response, state } = self;
        input::apply(node, ledger, input, response, state)?;

        adoption::members(node, ledger, state)?;
        let all_sent = output::decode(node, ledger, response)?;
        let sent = archive::without_replies(node, ledger, &all_sent)?;
        exchanges::advance(node, ledger, &sent, &state.entries);
        adoption::store(node, ledger, &state.entries)?;
        checks::errors::counters(ledger, node, state)?;
        node.counters.adopt(&state.counters);
        output::reports(node, ledger, response)?;

        output::messages(node, ledger, &sent)?;
        exchanges::requests(node, ledger, &sent, state.synchronized)?;
        if node.leaving.is_stopping() {
            node.leaving.note_round(&node.me, &node.store, &sent);
            checks::recovery::waiting(ledger, node, response)?;
        }

        node.me.end_step(input, response);
        if !node.me.is_paused() {
            timers::check_deadlines(node, ledger)?;
        }
        Ok(all_sent)
    }
}
