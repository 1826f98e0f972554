//! Failures that an earlier suite reported under another requirement, which the implementation
//! files of that suite still name. Renaming a failure costs one row here.

use super::history::Revision;
use crate::cases::glob::matches;

const SEQUENCES: &str = "MGP1-ERR-004/sequences-*";

/// The former requirement of a failure that could have any. Its row says nothing about an entry's
/// bug, so it applies only to the entry's own test cases.
pub(super) const ANY: &str = "any";

/// Each row has the last revision whose entries can have the former requirement, and patterns for
/// the test case, the former requirement and the current requirement.
const RENAMED: &[(Revision, &str, &str, &str)] = &[
    (4, SEQUENCES, ANY, "MGP1-NET-002"),
    (4, SEQUENCES, "MGP1-DIS-002", "MGP1-LIV-008"),
    (4, SEQUENCES, "MGP1-DIS-002", "MGP1-NET-004"),
    (4, SEQUENCES, "MGP1-ERR-001", "MGP1-MSG-002"),
    (4, SEQUENCES, "MGP1-LEA-003", "MGP1-JSN-014"),
    (4, SEQUENCES, "MGP1-LEA-004", "MGP1-LEA-001"),
    (4, SEQUENCES, "MGP1-LEA-004", "MGP1-LEA-002"),
    (4, SEQUENCES, "MGP1-LEA-004", "MGP1-LEA-005"),
    (4, SEQUENCES, "MGP1-LIV-002", "MGP1-LIV-008"),
    (4, SEQUENCES, "MGP1-LIV-002", "MGP1-NET-004"),
    (4, SEQUENCES, "MGP1-LIV-003", "MGP1-LIV-011"),
    (4, SEQUENCES, "MGP1-LIV-003", "MGP1-LIV-013"),
    (4, SEQUENCES, "MGP1-NET-004", "MGP1-LIV-008"),
    (4, SEQUENCES, "MGP1-NET-004", "MGP1-LIV-009"),
    (4, SEQUENCES, "MGP1-REC-006", "MGP1-SYN-007"),
    (4, SEQUENCES, "MGP1-STO-*", "MGP1-JSN-014"),
    (4, SEQUENCES, "MGP1-STO-*", "MGP1-LEA-003"),
    (4, SEQUENCES, "MGP1-STO-009", "MGP1-STO-008"),
    (4, SEQUENCES, "MGP1-STO-015", "MGP1-LIV-022"),
    (4, SEQUENCES, "MGP1-SYN-001", "MGP1-SYN-006"),
    (5, "*", "MGP1-STO-005", "MGP1-STO-001"),
    (5, "*", "MGP1-STO-005", "MGP1-STO-002"),
    (5, "*", "MGP1-STO-005", "MGP1-STO-003"),
    (5, "*", "MGP1-STO-005", "MGP1-STO-004"),
    (5, "*", "MGP1-LIV-011", "MGP1-LIV-012"),
    (5, "*/datagrams", "MGP1-NET-003", "MGP1-LIV-001"),
    (5, "MGP1-LEG-004/holds-no-id", "MGP1-LEG-004", "MGP1-STO-015"),
    (5, "MGP1-REC-013/skipped-entries", "MGP1-REC-013", "MGP1-REC-011"),
    (5, "MGP1-SEA-001/sealed", "MGP1-SEA-001", "MGP1-LIV-019"),
    (5, "MGP1-LIV-004/unsolicited-answers", "MGP1-LIV-004", "MGP1-ERR-002"),
    (5, "MGP1-SEA-009/reflected-datagram", "MGP1-LIV-001", "MGP1-SEA-009"),
    (5, "MGP1-SEA-009/replayed-datagrams", "MGP1-LIV-*", "MGP1-SEA-009"),
    (5, "MGP1-STO-011/deleted-keys-free-their-space", "MGP1-STO-005", "MGP1-STO-011"),
    (14, "*", "MGP1-ENV-001", "MGP1-ENV-003"),
    (14, "*", "MGP1-SEA-001", "MGP1-ENV-003"),
];

/// Returns whether a revision reported `former` in a test case where this suite reports `current`.
pub(super) fn is_renamed(revision: Revision, case: &str, former: &str, current: &str) -> bool {
    RENAMED.iter().any(|(last, cases, from, to)| {
        revision <= *last && matches(cases, case) && matches(from, former) && *to == current
    })
}
