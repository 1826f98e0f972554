//! Which profiles build on which, read from the table under "Profiles" in chapter 1.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use super::requirements::PAGES;

/// The profiles in the column "Builds on", for each profile.
static DIRECT_BASES: LazyLock<BTreeMap<&str, Vec<&str>>> = LazyLock::new(|| {
    let chapter = PAGES.get_file("01-protocol.md").and_then(|file| file.contents_utf8());
    let lines = chapter.expect("the specification has a chapter 1").lines();
    let section = lines.skip_while(|line| *line != "## Profiles");
    let table = section.skip_while(|line| !line.starts_with("|-")).skip(1);
    table.map_while(read_row).collect()
});

/// Returns the profiles on which a profile builds, directly or through another profile.
pub(crate) fn bases_of(profile: &str) -> BTreeSet<&'static str> {
    let mut bases = BTreeSet::new();
    for base in DIRECT_BASES.get(profile).into_iter().flatten() {
        bases.insert(*base);
        bases.extend(bases_of(base));
    }
    bases
}

fn read_row(line: &'static str) -> Option<(&'static str, Vec<&'static str>)> {
    let cells = Vec::from_iter(line.strip_prefix('|')?.split('|'));
    let [profile, _adds, bases, ..] = cells[..] else { return None };

    let name = |cell: &'static str| cell.trim().trim_matches('`');
    let bases = bases.split(',').map(name).filter(|base| !base.is_empty());
    Some((name(profile), bases.collect()))
}
