//! Chapter 4: the fields that every message has.

use crate::cases::adapter::shared::codec::Decoder;
use crate::cases::adapter::shared::timelines::gossips;
use crate::cases::grid::Author;
use crate::cases::{Case, Needs, declare};
use crate::checks::{expect, expect_no_mismatch};
use crate::oracle::pattern::difference;
use crate::oracle::varying_bits;
use crate::virtual_time::WALL;

pub(crate) fn awkward_values() -> Case {
    let case =
        declare("MGP1-ENV-005/awkward-values", "misreads an unusual type or value in some field");
    case.through_adapter(Needs::Codec, |adapter| {
        let author = Author { address: ([127, 0, 0, 1], 9001).into(), updated: WALL, now: WALL };
        author.cells().iter().try_for_each(|cell| {
            let answer = Decoder::default().ask(adapter, &cell.datagram)?;
            let found =
                difference(&cell.meaning.to_value(), &answer, "answer").map(|it| it.lines());
            let found = found.map(|(expected, actual)| {
                (format!("{expected}, for {}", cell.description), actual)
            });
            expect_no_mismatch(cell.requirement(), found)
        })
    })
}

pub(crate) fn restarted() -> Case {
    let case = declare("MGP1-ENV-007/restarted", "a pingId that comes again after a restart");
    case.through_adapter(Needs::Core, |adapter| {
        const RULE: &str = "MGP1-ENV-007";
        let first = gossips(adapter, RULE, 1)?;
        let second = gossips(adapter, RULE, 2)?;
        let repeated = second.iter().find(|(_, id)| first.iter().any(|(_, known)| known == id));
        expect(RULE, "other pingIds in each run")
            .none(repeated, |(_, id)| format!("{id} in two"))?;
        let ids = first.iter().chain(&second).filter_map(|(_, id)| id.as_str());
        // A few dozen samples do not show every character in every place, so fewer bits vary.
        let bits = varying_bits(&ids.collect::<Vec<_>>());
        expect(RULE, "pingIds with 64 random bits")
            .that(bits >= 48.0, format!("only {bits:.0} bits vary in 30 s"))
    })
}
