//! Fills the queues, tables and loops that a node needs: to its default limit if the specification
//! has one, and otherwise beyond the likely fixed sizes.
//!
//! Each case fails only what violates a MUST, so a node may work in batches as long as it meets the
//! deadlines. The large sequences cannot afford these sizes, because the model reads the node's
//! whole state after every request.
//!
//! | Case | What it fills |
//! |---|---|
//! | MGP1-DIS-003 | The entries of one message, the broadcast queue, and one digit of a response |
//! | MGP1-DIS-004 | The broadcast queue of a node without members |
//! | MGP1-DIS-005 | Open probes, and the times of the last probes |
//! | MGP1-LIV-007 | Members, to the default `maxMembers` |
//! | MGP1-LIV-015 | Candidates, members, the heartbeats of one message, the ring, and the recipients of a leave |
//! | MGP1-LIV-016 | Remembered addresses, to the default `maxMembers` |
//! | MGP1-STO-010 | Values, tombstones, and the evictions and expiries of one tick |
//! | MGP1-STO-011 | Values, to twice the default `maxEntries` |
//! | MGP1-STO-017 | Registrations of this run and the previous run, and the renewals of one tick |
//! | MGP1-SYN-005 | Waiting prefixes |
//! | MGP1-REC-007 | The clock repairs of one exchange |
//! | MGP1-LEA-005 | Running leases |
//! | MGP1-ARC-002 | The tombstones of one reply from the archive |
//!
//! A limit on recent entries, entries per broadcast or open SYNC requests only delays work.
//! `untestable.toml` names what is too expensive to fill.

mod entries;
mod full_store;
mod peers;

use crate::cases::Case;
use crate::checks::expect;
use crate::verdict::CaseError;
use crate::virtual_time::TimelineRunner;

/// More than the 1,024 slots of a generous fixed array. This many short entries still fit into one
/// datagram. `untestable.toml` and the manual repeat this number.
const MANY: usize = 1_100;
/// A `maxMembers` that leaves room for [`MANY`] members or leases.
const MAX_MEMBERS: usize = MANY + 100;

pub(crate) fn cases() -> Vec<Case> {
    [entries::cases(), peers::cases(), vec![full_store::case()]].into_iter().flatten().collect()
}

/// Lets this many milliseconds pass.
fn wait(runner: &mut TimelineRunner<'_>, ms: u64) -> Result<(), CaseError> {
    let end = runner.now().mono + ms;
    runner.advance(end)?;
    runner.tick(end)
}

/// Asserts that something holds for each key or address.
fn expect_each(
    rule: &str,
    expected: &str,
    items: &[String],
    holds: impl Fn(&String) -> bool,
) -> Result<(), CaseError> {
    let exceptions = Vec::from_iter(items.iter().filter(|item| !holds(item)));
    let others = items.len() - exceptions.len();
    expect(rule, format!("{expected}, for all {} of them", items.len()))
        .none(exceptions.first(), |first| format!("only for {others}, and not for {first:?}"))
}
