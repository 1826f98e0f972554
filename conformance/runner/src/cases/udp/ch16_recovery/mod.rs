//! Chapter 16 (`REC`): recovery from outages, shutdowns, full stores and clock skew.
//!
//! The suite cannot change the clock of a process, so MGP1-REC-007 and MGP1-REC-012 need an
//! adapter. For the other rules about clocks, the peers' clocks are wrong.

mod clock_skew;
mod exchanges;
mod leaving;
mod tombstones;

use crate::cases::Case;

pub(crate) fn cases() -> Vec<Case> {
    vec![
        leaving::unanswered(),
        leaving::repeats_until_answered(),
        clock_skew::fast_partners(),
        exchanges::both_triggers(),
        exchanges::suspect_answers(),
        exchanges::older_newcomer(),
        exchanges::probes_after_a_death(),
        tombstones::dropped_at_once(),
        tombstones::equal_timestamps(),
        tombstones::backdated_tombstone(),
        clock_skew::fast_partner(),
        clock_skew::slow_partner(),
    ]
}
