//! Chapter 16: preferred partners, slow and fast clocks, and waiting before leaving.
//!
//! Several requirements of this chapter change what an earlier chapter expects. The checks of that
//! chapter then report them: MGP1-REC-003 in `dissemination`, and MGP1-REC-004 and MGP1-REC-005 in
//! `store`.

use crate::model::finding::{Checked, Finding, Name};
use crate::model::freedoms::POSTPONE_ROUND;
use crate::model::ledger::{Ledger, require};
use crate::model::observation::{Message, Response};
use crate::model::state::deadlines::Due;
use crate::model::state::exchanges::{Exchange, Hypothesis};
use crate::model::state::node::Node;
use crate::model::state::repairs::repair_rule;
use crate::model::stored::Stored;
use crate::model::time::Time;

/// Checks that a node that has had no exchange for the time `idle` keeps no preferred member
/// waiting.
pub fn preferred_partners(
    ledger: &Ledger,
    node: &Node,
    hypothesis: &Hypothesis,
    idle: Time,
) -> Checked<Option<Finding>> {
    if !hypothesis.is_synchronized() {
        return Ok(None);
    }

    let limit = node.config().gossip_interval + node.config().tick();
    let mut advice = None;
    for (address, name, since) in hypothesis.preferences().demands() {
        let is_on_time = idle.min(node.now() - since) <= limit;
        let expected = format!("an exchange with {address}");
        let finding =
            ledger.suppose(name, is_on_time, &expected, "none within a gossipInterval")?;
        advice = advice.or(finding);
    }
    Ok(advice)
}

/// Whether MGP1-REC-003 applies to an entry of this step's input.
pub fn is_evicted_on_arrival(ledger: &Ledger, node: &Node, entry: &Stored) -> bool {
    let is_evicted = node.store.is_evicted_on_arrival(&node.me, &node.handled, entry);
    if is_evicted {
        ledger.reach("REC-003/not-new");
    }
    is_evicted
}

/// The check under which an exchange that ends with the response `last` is not complete, if any.
pub fn slow_clock(node: &Node, exchange: &Exchange, last: &Message) -> Option<Name> {
    let me = &node.me;
    if me.is_future(last.timestamp) {
        return Some("REC-006/incomplete");
    }
    let is_slow = me.is_future(last.updated) || node.members.has_fast_clock(me);
    (exchange.has_skipped_future() && is_slow).then_some("REC-011/incomplete")
}

/// Checks the hypothesis that the node became synchronized although [`slow_clock`] found the
/// exchange incomplete under the check `name`.
pub fn synchronized_despite(ledger: &Ledger, name: Name) -> Checked<Option<Finding>> {
    ledger.reach(name);
    let expected = "an exchange that reveals a slow clock not to make the node synchronized";
    ledger.suppose(name, false, expected, "`synchronized`")
}

/// Checks that a stopping node waits for its answers. It may wait longer, because leaving at once is
/// only recommended.
pub fn waiting(ledger: &Ledger, node: &Node, response: &Response) -> Checked {
    let me = &node.me;
    let leaving = &node.leaving;
    let waits = response.unsent;

    if leaving.needs_round(me, &node.members, &node.store) {
        require!(ledger, "REC-010/waits" => waits,
            expected "the node to wait until its writes were answered in a round", got "`unsent` false");
    }
    if leaving.needs_answer(me, &node.members, &node.store) {
        require!(ledger, "REC-002/waits" => waits,
            expected "the node to wait for an answer to a GOSSIP after its last write", got "`unsent` false");
    }
    Ok(())
}

/// The repairs that the node has yet to make, and the rounds that a stopping node has yet to send.
pub fn due(node: &Node) -> Vec<Due> {
    let me = &node.me;
    let config = node.config();
    let leaving = &node.leaving;
    let mut due = Vec::from_iter(node.repairs.due().map(|entry| {
        let what = format!("a repair of {:?}, which holds {entry},", entry.key);
        Due::within(repair_rule(me, entry), what, config.tick()).because(
            "the entry is still future-dated at the end of an exchange that the node started \
            after it found that entry",
        )
    }));

    let has_target = node.members.live().any(|(_, member)| !member.has_left);
    if has_target && leaving.needs_round(me, &node.members, &node.store) {
        let limit = POSTPONE_ROUND.allows(config.gossip_interval + config.broadcast_interval)
            + config.tick();
        due.extend(leaving.open_writes(&node.store).map(|entry| {
            Due::within("REC-010/repeats", format!("another broadcast of {:?}", entry.key), limit)
                .after(leaving.last_broadcast(&entry.key))
        }));
    }
    due
}
