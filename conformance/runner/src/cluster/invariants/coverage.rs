//! Counts how much the checker decided and how much it exempted.

use std::collections::BTreeMap;
use std::fmt;

use super::{Exemption, Invariant};

/// The number of checks of each invariant. Its `Display` form is a table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Coverage(BTreeMap<Invariant, CheckCounts>);

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct CheckCounts {
    decided: u64,
    exempt: BTreeMap<Exemption, u64>,
}

impl Coverage {
    pub(super) fn count_decided(&mut self, invariant: Invariant) {
        self.0.entry(invariant).or_default().decided += 1;
    }

    pub(super) fn count_exempt(&mut self, invariant: Invariant, exemption: Exemption) {
        *self.0.entry(invariant).or_default().exempt.entry(exemption).or_default() += 1;
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Self) {
        for (invariant, theirs) in &other.0 {
            let ours = self.0.entry(*invariant).or_default();
            ours.decided += theirs.decided;
            for (exemption, count) in &theirs.exempt {
                *ours.exempt.entry(*exemption).or_default() += count;
            }
        }
    }

    /// The number of checks of an invariant that held or failed.
    pub fn checked(&self, invariant: Invariant) -> u64 {
        self.0.get(&invariant).map_or(0, |counts| counts.decided)
    }

    /// The number of checks of an invariant that were exempted, by exemption.
    pub fn exempted(&self, invariant: Invariant) -> BTreeMap<Exemption, u64> {
        self.0.get(&invariant).map_or_default(|counts| counts.exempt.clone())
    }

    /// The numbers of checked and of exempted checks over all invariants.
    pub fn totals(&self) -> (u64, u64) {
        let checked = self.0.values().map(|counts| counts.decided).sum();
        let exempted = self.0.values().flat_map(|counts| counts.exempt.values()).sum();
        (checked, exempted)
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:<16}{:>8}{:>10}  reason", "invariant", "checked", "exempted")?;
        for (invariant, counts) in &self.0 {
            let mut start = format!("{:<16}{:>8}", invariant.name(), counts.decided);
            if counts.exempt.is_empty() {
                writeln!(f, "{start}{:>10}", 0)?;
            }
            for (exemption, count) in &counts.exempt {
                writeln!(f, "{start:<24}{count:>10}  {}", exemption.reason())?;
                start.clear();
            }
        }

        let (checked, exempted) = self.totals();
        writeln!(f, "{:<16}{checked:>8}{exempted:>10}", "total")
    }
}
