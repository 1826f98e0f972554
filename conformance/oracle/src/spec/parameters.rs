//! The parameters of chapter 11, read from its table.

use std::sync::LazyLock;

/// A line of the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Parameter {
    /// Its name, such as `gossipInterval`.
    pub name: &'static str,
    /// Its default, which is a number of milliseconds, of bytes or of items.
    pub default: u64,
    /// Whether [`scaled`] changes it in proportion to `gossipInterval`.
    pub scales: bool,
}

/// The timeouts and intervals that only make sense in proportion to `gossipInterval`.
const SCALED: [&str; 7] = [
    "gossipInterval",
    "suspectTimeout",
    "failureTimeout",
    "verifyTimeout",
    "reconnectInterval",
    "deadRetention",
    "syncInterval",
];

static TABLE: LazyLock<Vec<Parameter>> = LazyLock::new(|| {
    let page = include_str!("../../../../spec/v1/11-limits.md");
    page.lines().filter_map(read).collect()
});

fn read(line: &'static str) -> Option<Parameter> {
    let (name, rest) = line.strip_prefix("| `")?.split_once('`')?;
    let digits: String = rest.split('|').nth(1)?.chars().filter(char::is_ascii_digit).collect();
    let default = digits.parse().ok()?;
    Some(Parameter { name, default, scales: SCALED.contains(&name) })
}

/// All parameters, in the order of the table.
pub fn all() -> &'static [Parameter] {
    &TABLE
}

/// The default of a parameter.
///
/// # Panics
/// If chapter 11 has no such parameter, which is a bug in the suite.
pub fn default(name: &str) -> u64 {
    let found = all().iter().find(|parameter| parameter.name == name);
    found.unwrap_or_else(|| panic!("chapter 11 has no {name}")).default
}

/// The value of a parameter for a node with this `gossipInterval`. It is the default unless the
/// parameter scales.
pub fn scaled(name: &str, gossip_interval: u64) -> u64 {
    let value = default(name);
    if SCALED.contains(&name) { value * gossip_interval / default("gossipInterval") } else { value }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_read_with_its_units() {
        assert_eq!(all().len(), 19);
        assert_eq!(default("maxPacketSize"), 1_400);
        assert_eq!(default("rememberedRetention"), 86_400_000);
        assert_eq!(scaled("failureTimeout", 100), 600);
        assert_eq!(scaled("broadcastInterval", 100), 10);
    }
}
