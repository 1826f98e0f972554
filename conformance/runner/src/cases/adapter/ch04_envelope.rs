//! Chapter 4: the fields that every message has.

use crate::cases::adapter::shared::codec::{Decoder, check_equal};
use crate::cases::adapter::shared::timelines::watch_gossips;
use crate::cases::grid::Author;
use crate::cases::{Case, Needs, declare};
use crate::checks::expect;
use crate::oracle::varying_bits;
use crate::virtual_time::{SentDatagram, WALL};

/// The messages are those of the [grid](crate::cases::grid).
pub(crate) fn awkward_values() -> Case {
    let case = declare(
        "MGP1-ENV-005/awkward-values",
        "misreads an unusual type or value in some field",
    )
    .describe(
        "The decoder gets valid PINGs, GOSSIPs, PONGs, SYNC requests and SYNC responses in which \
         one field, or one name in `heartbeats`, `localData`, `metadata`, `digests` or `leases`, \
         is replaced. The replacements are values of every JSON type, integers at the edges of \
         common types, misleading strings such as `__proto__`, near misses of an address, and \
         strings at the length limits. The decoder must reject each invalid message with the right \
         reason, skip each invalid entry or heartbeat, and return the meaning of the rest.",
    );
    case.through_adapter(Needs::Codec, |adapter| {
        let author = Author { address: ([127, 0, 0, 1], 9001).into(), updated: WALL, now: WALL };
        for cell in &author.cells() {
            let response = Decoder::default().decode(adapter, &cell.datagram)?;
            check_equal(cell.requirement(), &cell.meaning, &response, &cell.description)?;
        }
        Ok(())
    })
}

pub(crate) fn restarted() -> Case {
    const RULE: &str = "MGP1-ENV-007";
    /// About 60 samples do not show every character in every place, so fewer than 64 bits vary on a
    /// correct node. A counter, or a random number of 32 bits, stays far below this bound.
    const MIN_VARYING_BITS: f64 = 48.0;

    let case = declare(
        "MGP1-ENV-007/restarted",
        "repeats a pingId after a restart, or gives it too few random bits",
    )
    .describe(format!(
        "A node with default settings and one member runs twice, with the random seeds 1 and 2. \
         The suite collects the `pingId`s of its GOSSIPs from 3 s to 33 s, of which each run must \
         have at least 20. No `pingId` may occur in both runs. At least {MIN_VARYING_BITS} bits \
         must vary, as estimated from the number of different characters at each place."
    ));
    case.through_adapter(Needs::Core, |adapter| {
        let ping_id = |gossip: &SentDatagram| gossip.message["data"]["pingId"].clone();
        // The two runs have the random seeds 1 and 2.
        let first = Vec::from_iter(watch_gossips(adapter, RULE, 1)?.iter().map(ping_id));
        let second = Vec::from_iter(watch_gossips(adapter, RULE, 2)?.iter().map(ping_id));

        let repeated = second.iter().find(|id| first.contains(id));
        expect(RULE, "other pingIds in each run").none(repeated, |id| format!("{id} in both"))?;

        let ids: Vec<&str> = first.iter().chain(&second).filter_map(|id| id.as_str()).collect();
        let bits = varying_bits(&ids);
        let expected = format!(
            "pingIds with 64 random bits, of which an estimate must find {MIN_VARYING_BITS}"
        );
        expect(RULE, expected).that(
            bits >= MIN_VARYING_BITS,
            format!("an estimate of {bits:.0} bits from {} pingIds", ids.len()),
        )
    })
}
