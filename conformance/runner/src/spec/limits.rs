//! The numbers, counts, lengths and depths that the specification names.
//!
//! Generators take their boundaries from this table, so that each is tried at its limit, one below
//! and one above. The oracle has its own constants, so a mistake here cannot change a verdict.

/// A range of the specification, or a single threshold if both ends are equal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Limit {
    pub least: i64,
    pub most: i64,
}

/// The distances from a boundary at which a generator tries it.
pub(crate) const OFFSETS: [i64; 3] = [-1, 0, 1];

impl Limit {
    pub const fn range(least: i64, most: i64) -> Self {
        Self { least, most }
    }

    const fn at(threshold: i64) -> Self {
        Self::range(threshold, threshold)
    }

    pub fn contains(self, number: i64) -> bool {
        (self.least..=self.most).contains(&number)
    }

    /// Each end with its two neighbors, in ascending order.
    pub fn edges(self) -> Vec<i64> {
        let mut edges =
            [self.least, self.most].map(|end| OFFSETS.map(|offset| end + offset)).concat();
        edges.sort_unstable();
        edges.dedup();
        edges
    }

    /// The edges that a length, depth or count can have.
    pub fn sizes(self) -> impl Iterator<Item = usize> {
        self.edges().into_iter().filter_map(|edge| usize::try_from(edge).ok())
    }

    /// The upper end as a length, depth or count.
    pub const fn size(self) -> usize {
        self.most as usize
    }
}

/// Declares limits, each with the words of the specification that name it.
macro_rules! limits {
    ($($name:ident = $limit:expr, $($quotation:literal),+;)*) => {
        $($(#[doc = $quotation])+ pub(crate) const $name: Limit = $limit;)*

        #[cfg(test)]
        const QUOTATIONS: &[&str] = &[$($($quotation),+),*];
    };
}

const MAX_INTEGER: i64 = (1 << 53) - 1;

limits! {
    // Lengths.
    NODE_ID = Limit::range(1, 64), "1 to 64 characters of `A-Z a-z 0-9 . _ : -`";
    CLUSTER = Limit::range(0, 32), "up to 32 characters of the node id alphabet";
    PING_ID = Limit::range(1, 36), "1 to 36 characters of the node id alphabet";
    RUN = Limit::range(11, 36), "11 to 36 characters of the node id alphabet";
    KEY = Limit::range(1, 256), "whose key is not 1 to 256 bytes of UTF-8";
    PREFIX = Limit::range(0, 63), "0 to 63 lower-case hex digits";
    DIGEST = Limit::at(16), "written as 16 lower-case hex digits";
    NUMBER = Limit::at(64), "a number that is longer than 64 characters";
    ENTRY = Limit::at(640), "whose canonical form is longer than 640 bytes";
    METADATA = Limit::at(512), "metadata of more than 512 bytes";
    TEXT = Limit::at(16_384), "16,384 bytes";
    DATAGRAM = Limit::at(65_507), "datagrams of up to 65,507 bytes";
    SAFE_PACKET = Limit::at(1_232), "no datagram of more than 1,232 bytes";
    LEASE_ITEM = Limit::at(2), "an array of exactly two integers";
    SEALED = Limit::at(38), "a sealed datagram of fewer than 38 bytes";
    KEY_DIGITS = Limit::at(64), "a key of 64 hex digits";
    KEYS = Limit::range(1, 8), "no key, more than 8 keys";

    // Depths.
    JSON_DEPTH = Limit::at(32), "more than 32 objects and arrays are open at once";
    VALUE_DEPTH = Limit::at(28), "A local value nested deeper than 28 levels";
    METADATA_DEPTH = Limit::at(30), "Metadata that is nested deeper than 30 levels";

    // Integers in messages.
    INTEGER = Limit::range(0, MAX_INTEGER), "an integer from 0 to 2^53−1";
    VERSION = Limit::at(1), "whose `protocolVersion` is not 1";
    PORT = Limit::range(1, 65_535), "The port is 1 to 65535";
    HEARTBEAT = Limit::range(1, MAX_INTEGER), "an integer of at least 1";
    LEASE = Limit::range(1, MAX_INTEGER), "a `lease` greater than 0";

    // Counts.
    CANDIDATES = Limit::at(32), "at most 32 at a time";
    NEIGHBORS = Limit::at(4), "the two members before and the two after itself";
    ECHOES = Limit::at(12), "it has received twelve GOSSIPs";
    ENTRIES_PER_LIMIT = Limit::at(2), "more than twice `maxEntries` entries";
    WRITES_PER_ROUND = Limit::at(10), "in two rounds if there are more than ten writes";
    REPEATED_WRITES = Limit::at(1_000), "broadcast its last 1,000 writes again";

    // Times in milliseconds, and multiples of a parameter.
    TENTH = Limit::at(100), "An age that is an exact multiple of 100 ms";
    REPORT_PERIOD = Limit::at(60_000), "at most once per minute and address";
    RECENT_INTERVALS = Limit::at(3), "It is a *recent entry* for three `gossipInterval`s";
    EXCHANGE_INTERVALS = Limit::at(10), "has lasted for ten `syncInterval`";
    STOP_WAIT = Limit::at(5_000), "for at most five seconds", "within the five seconds";

    // Divisors of a parameter.
    PROBES_PER_INTERVAL = Limit::at(2), "half `gossipInterval`", "half a `gossipInterval`";
    RENEWALS_PER_RETENTION = Limit::at(2), "half of `tombstoneRetention`";
    WINDOWS_PER_RETENTION = Limit::at(3), "at most a third of `tombstoneRetention`";
}

// Chapters 3 and 4 name these limits by referring to RFCs.

/// The code points that JSON escapes, and those that UTF-8 writes with one, two, three and four
/// bytes.
pub(crate) const CODE_POINTS: [Limit; 5] = [
    Limit::range(0, 0x1f),
    Limit::range(0, 0x7f),
    Limit::range(0x80, 0x7ff),
    Limit::range(0x800, 0xffff),
    Limit::range(0x1_0000, 0x10_ffff),
];
/// The high and the low surrogates.
pub(crate) const SURROGATES: [Limit; 2] =
    [Limit::range(0xd800, 0xdbff), Limit::range(0xdc00, 0xdfff)];
/// The bytes that continue a character in UTF-8.
pub(crate) const CONTINUATION: Limit = Limit::range(0x80, 0xbf);
/// The exponents at which the canonical form writes a number with all its zeros.
pub(crate) const PLAIN_EXPONENTS: [Limit; 2] = [Limit::range(-6, -1), Limit::range(0, 20)];
/// The IPv4 addresses, of which the first and the last are invalid, and the multicast addresses.
pub(crate) const HOSTS: [Limit; 2] =
    [Limit::range(0, 0xffff_ffff), Limit::range(0xe000_0000, 0xefff_ffff)];

/// The upper end of each parameter that has no other.
pub(crate) const MAX_PARAMETER: i64 = 1 << 52;

const fn from(least: i64) -> Limit {
    Limit::range(least, MAX_PARAMETER)
}

pub(crate) const PACKET_SIZE: Limit = Limit::range(1_150, DATAGRAM.most);

/// The ranges of chapter 11. A range that depends on another parameter is given for that
/// parameter's default, and `suspectTimeout` leaves room for `failureTimeout`.
///
/// `gossipInterval` ends at 24 days instead. A longer one can stop a node's timers from starting,
/// which is a way to refuse it that an adapter cannot always report.
pub(crate) const PARAMETERS: [(&str, Limit); 19] = [
    ("gossipInterval", Limit::range(20, 1 << 31)),
    ("suspectTimeout", Limit::range(1_001, MAX_PARAMETER - 1)),
    ("failureTimeout", from(3_501)),
    ("verifyTimeout", from(1_000)),
    ("reconnectInterval", from(1_000)),
    ("deadRetention", from(0)),
    ("rememberedRetention", from(0)),
    ("syncInterval", from(1_000)),
    ("broadcastInterval", from(1)),
    ("fanout", Limit::range(1, 32)),
    ("maxPacketSize", PACKET_SIZE),
    ("compressionThreshold", Limit::range(0, TEXT.most)),
    ("maxMembers", from(1)),
    ("maxEntries", from(1)),
    ("maxTombstones", from(1)),
    ("maxFutureSkew", from(0)),
    ("tombstoneRetention", from(0)),
    ("sealWindow", from(0)),
    ("clockWarning", from(0)),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::{parameters, requirements};

    /// The requirements whose numbers are not in the table, by the reason for that.
    const WITHOUT_LIMIT: [(&str, &[&str]); 4] = [
        (
            "it names a chapter, a version, a standard, a default, an exit status or a pair",
            &[
                "JSN-003", "JSN-004", "JSN-007", "LIV-005", "LIV-020", "STO-006", "LEG-003",
                "LEG-004", "LEG-005", "LEG-006", "SEA-001", "SEA-012", "SEA-018", "NET-005",
            ],
        ),
        (
            "it names bits of a header, which are flipped one by one",
            &["FRM-006", "FRM-007", "SEA-003"],
        ),
        ("it limits what the node chooses, not an input", &["ENV-007", "NET-001", "DIS-001"]),
        (
            "the time is real, or too inexact for one millisecond to show",
            &["SEA-010", "SEA-013", "SEA-017", "REC-008"],
        ),
    ];

    #[test]
    fn every_number_in_a_requirement_has_a_limit_or_a_reason() {
        const WORDS: &str = "two twice three four five six ten minute half third quarter";
        let is_number = |word: &str| {
            word.starts_with(|first: char| first.is_ascii_digit())
                || WORDS.split(' ').any(|number| number == word.trim_end_matches([',', '.']))
        };

        for requirement in requirements::all() {
            let id = &requirement.id["MGP1-".len()..];
            let whole = requirement.sentence.to_string();
            let sentence =
                QUOTATIONS.iter().fold(whole, |rest, quotation| rest.replace(quotation, "…"));
            let needs_reason = sentence.split(' ').any(is_number);
            let has_reason = WITHOUT_LIMIT.iter().any(|(_, ids)| ids.contains(&id));

            let remedy = "quote its number in a limit, or else list it in WITHOUT_LIMIT";
            assert_eq!(needs_reason, has_reason, "{id}: {sentence}; {remedy}");
        }
    }

    #[test]
    fn every_quotation_occurs_in_the_specification() {
        let chapters = requirements::PAGES.files().filter_map(|file| file.contents_utf8());
        let text = Vec::from_iter(chapters.flat_map(str::split_whitespace)).join(" ");
        let stale =
            Vec::from_iter(QUOTATIONS.iter().filter(|quotation| !text.contains(**quotation)));
        assert!(stale.is_empty(), "{stale:#?}");
    }

    #[test]
    fn every_parameter_has_a_range_that_contains_its_default() {
        assert_eq!(parameters::all().len(), PARAMETERS.len());
        for (parameter, (name, range)) in parameters::all().iter().zip(PARAMETERS) {
            assert!(parameter.name == name, "{name}");
            assert!(range.contains(parameter.default as i64), "{name}");
        }
    }
}
