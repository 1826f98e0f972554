//! Chapter 1: what is due happens within its limit.

use crate::model::finding::Checked;
use crate::model::ledger::{Ledger, require};
use crate::model::state::deadlines::Due;
use crate::model::state::node::Node;

pub fn is_not_overdue(ledger: &Ledger, node: &Node, due: &Due) -> Checked {
    let Due { check, what, limit, .. } = due;
    let waited = node.deadlines.waited(due, node.now());
    require!(ledger, check => waited <= *limit,
        expected "{what} within {limit} ms", got "none after {waited} ms");
    Ok(())
}
