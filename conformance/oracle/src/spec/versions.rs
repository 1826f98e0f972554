//! The versions of the specification, read from the table under "Versions" in its README.

use std::sync::LazyLock;

/// The embedded page `spec/README.md`.
pub const README: &str = include_str!("../../../../spec/README.md");

/// One row of the table.
#[derive(Debug)]
pub struct Version {
    /// The version's number, such as `1.1`.
    pub number: &'static str,
    /// The profiles that the version adds.
    pub profiles: Vec<&'static str>,
}

static VERSIONS: LazyLock<Vec<Version>> = LazyLock::new(|| {
    let section = README.lines().skip_while(|line| *line != "## Versions");
    let table = section.skip_while(|line| !line.starts_with("|-")).skip(1);
    table.map_while(read_row).collect()
});

/// Returns all versions, the oldest first.
pub fn all() -> &'static [Version] {
    &VERSIONS
}

/// Returns the number of the version that the suite checks, which includes all earlier versions.
pub fn latest() -> &'static str {
    all().last().expect("spec/README.md has a table of versions").number
}

/// Returns the number of the version that added a profile.
pub fn of_profile(profile: &str) -> Option<&'static str> {
    all().iter().find(|version| version.profiles.contains(&profile)).map(|version| version.number)
}

fn read_row(line: &'static str) -> Option<Version> {
    let (number, profiles) = line.strip_circumfix('|', '|')?.split_once('|')?;
    let profiles = profiles.split(',').map(|name| name.trim().trim_matches('`')).collect();
    Some(Version { number: number.trim(), profiles })
}
