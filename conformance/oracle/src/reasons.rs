//! The reasons of chapter 10, and the requirement that gives each.

/// Every reason for a rejection or a skip.
pub const REASONS: [(&str, &str); 45] = [
    ("size.empty", "MGP1-FRM-005"),
    ("seal.missing", "MGP1-SEA-003"),
    ("seal.short", "MGP1-SEA-004"),
    ("seal.key", "MGP1-SEA-005"),
    ("seal.tag", "MGP1-SEA-006"),
    ("seal.salt", "MGP1-SEA-007"),
    ("seal.time", "MGP1-SEA-008"),
    ("frame.unknown", "MGP1-FRM-008"),
    ("inflate.too-big", "MGP1-FRM-010"),
    ("inflate.invalid", "MGP1-FRM-011"),
    ("json.encoding", "MGP1-JSN-001"),
    ("json.not-object", "MGP1-JSN-002"),
    ("json.syntax", "MGP1-JSN-003"),
    ("json.duplicate", "MGP1-JSN-004"),
    ("json.depth", "MGP1-JSN-005"),
    ("json.surrogate", "MGP1-JSN-006"),
    ("json.number", "MGP1-JSN-007"),
    ("version.unsupported", "MGP1-ENV-003"),
    ("legacy.invalid", "MGP1-LEG-002"),
    ("cluster.mismatch", "MGP1-ENV-004"),
    ("envelope.type", "MGP1-ENV-005"),
    ("envelope.senderId", "MGP1-ENV-005"),
    ("envelope.address", "MGP1-ENV-005"),
    ("envelope.updated", "MGP1-ENV-005"),
    ("envelope.timestamp", "MGP1-ENV-005"),
    ("envelope.data", "MGP1-ENV-005"),
    ("body.pingId", "MGP1-MSG-001"),
    ("body.metadata", "MGP1-MSG-001"),
    ("body.heartbeats", "MGP1-MSG-001"),
    ("body.localData", "MGP1-MSG-001"),
    ("body.prefix", "MGP1-MSG-001"),
    ("body.digests", "MGP1-MSG-001"),
    ("body.more", "MGP1-MSG-001"),
    ("sender.self", "MGP1-ENV-006"),
    ("pong.unsolicited", "MGP1-LIV-004"),
    ("sender.unknown", "MGP1-LIV-006"),
    ("heartbeat.invalid", "MGP1-MSG-003"),
    ("entry.key", "MGP1-STO-001"),
    ("entry.shape", "MGP1-STO-002"),
    ("entry.tombstone", "MGP1-STO-003"),
    ("entry.size", "MGP1-STO-004"),
    ("entry.future", "MGP1-STO-007"),
    ("entry.expired", "MGP1-STO-010"),
    ("entry.capacity", "MGP1-STO-012"),
    ("seal.other-key", "MGP1-SEA-015"),
];

/// The requirement that gives a reason, or `None` for a reason that chapter 10 does not list.
pub fn requirement_of(reason: &str) -> Option<&'static str> {
    let found = REASONS.iter().find(|(name, _)| *name == reason);
    found.map(|(_, requirement)| *requirement)
}
