//! Chapter 1: what is due happens within its limit.

use crate::model::finding::{Checked, Finding};
use crate::model::ledger::Ledger;
use crate::model::state::deadlines::Due;
use crate::model::state::node::Node;

pub fn is_not_overdue(ledger: &Ledger, node: &Node, due: &Due) -> Checked {
    let Due { check, what, limit, why, .. } = due;
    let waited = node.deadlines.waited(due, node.now());
    ledger.reach(check);
    if waited <= *limit {
        return Ok(());
    }

    let late =
        Finding::new(check, format!("{what} within {limit} ms"), format!("none in {waited} ms"));
    ledger.report(Finding { why: why.as_deref().map(str::to_owned), ..late })
}
