//! The checks that may fail a run.

/// The checks about a MUST that fire for a planted fault, and that raise no false alarm on the
/// reference nodes or on the permitted variants. Every other check only warns, and the README
/// says why.
///
/// Before you list a check or make a listed one stricter, run `sequences --time 5m` and
/// `conformance-audit --variants --only alarms --kind model --sequences 300`. Decide each finding
/// from the specification.
#[rustfmt::skip]
pub const VETTED: &[&str] = &[
    "ARC-001/not-stored", "ARC-002/reply", "ARC-003/drops", "ARC-004/timestamp",
    "DIS-001/late", "DIS-002/heartbeats", "DIS-002/only-recent", "DIS-002/recent", "DIS-003/once",
    "DIS-003/targets", "DIS-004/complete", "DIS-004/early", "DIS-004/late", "DIS-005/rate",
    "DIS-006/rate", "DIS-007/live",
    "ENV-001/fields", "ENV-003/rejects", "ENV-004/rejects", "ENV-006/rejects", "ENV-007/new",
    "ERR-001/reason", "ERR-002/silent", "ERR-002/unchanged", "ERR-003/counts",
    "ERR-004/keeps-running", "ERR-004/stays-up",
    "FRM-002/size",
    "JSN-009/valid", "JSN-014/read", "JSN-014/relayed", "JSN-014/stored",
    "LEA-001/announced", "LEA-001/hidden", "LEA-001/item", "LEA-001/shown", "LEA-002/hidden",
    "LEA-002/item", "LEA-002/shown", "LEA-003/keeps", "LEA-003/timestamp", "LEA-004/item",
    "LEA-005/hidden", "LEA-005/item", "LEA-005/shown",
    "LIV-001/address", "LIV-001/contents", "LIV-001/one-answer", "LIV-002/full",
    "LIV-002/heartbeats", "LIV-002/only-newer", "LIV-002/only-recent", "LIV-002/recent",
    "LIV-002/small", "LIV-003/adds", "LIV-003/identity", "LIV-003/stays-dead", "LIV-004/rejects",
    "LIV-005/at-once", "LIV-006/counts", "LIV-006/ignores", "LIV-007/limit",
    "LIV-007/replaces-dead", "LIV-008/age", "LIV-008/alive-again", "LIV-008/late", "LIV-009/late",
    "LIV-010/late", "LIV-011/early", "LIV-012/gossip", "LIV-012/period", "LIV-013/early",
    "LIV-014/period", "LIV-015/at-once", "LIV-015/period", "LIV-016/early", "LIV-016/forgets",
    "LIV-016/late", "LIV-017/period", "LIV-018/period", "LIV-019/early", "LIV-019/members",
    "LIV-019/silent", "LIV-021/repeats", "LIV-021/reports", "LIV-022/holder", "LIV-023/difference",
    "LIV-023/repeats", "LIV-023/reports", "LIV-024/probes",
    "MSG-002/skips",
    "NET-001/run", "NET-002/answer", "NET-002/entries", "NET-002/full-answer", "NET-002/proved",
    "NET-002/response", "NET-003/address", "NET-004/age",
    "REC-003/not-new", "REC-003/not-recent", "REC-004/order", "REC-005/timestamp",
    "REC-006/incomplete",
    "STO-005/accepts", "STO-005/refuses", "STO-005/unchanged", "STO-006/needless",
    "STO-006/new-key", "STO-006/shown", "STO-006/winner", "STO-007/not-stored", "STO-007/skips",
    "STO-008/timestamp", "STO-009/hidden", "STO-009/refuses", "STO-009/tombstone", "STO-010/drops",
    "STO-010/early", "STO-010/not-stored", "STO-010/skips", "STO-011/accepts", "STO-011/refuses",
    "STO-012/limit", "STO-012/order", "STO-013/limit", "STO-013/order", "STO-014/hidden",
    "STO-014/shown", "STO-015/deletes", "STO-015/needless", "STO-016/writes-again",
    "STO-017/renews", "STO-018/received", "STO-018/written",
    "SYN-001/alive", "SYN-001/digests", "SYN-001/late", "SYN-002/address", "SYN-002/one-response",
    "SYN-002/prefix", "SYN-003/complete", "SYN-003/digest", "SYN-003/more", "SYN-004/one-digit",
    "SYN-005/early", "SYN-005/late", "SYN-005/stray", "SYN-006/gives-up", "SYN-006/other-partner",
    "SYN-007/reports",
];
