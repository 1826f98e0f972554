//! The fixed numbers of the specification.

/// Largest UDP payload, in bytes.
pub const MAX_DATAGRAM: usize = 65_507;
/// Longest JSON text of a zlib stream, and longest text sent, in bytes.
pub const MAX_TEXT: usize = 16_384;
/// Objects and arrays that may be open at once.
pub const MAX_DEPTH: u32 = 32;
/// Longest number, in characters.
pub const MAX_NUMBER: usize = 64;
/// Greatest integer, 2^53 − 1.
pub const MAX_INTEGER: u64 = (1 << 53) - 1;
/// Longest node id, in characters.
pub const MAX_NODE_ID: usize = 64;
/// Longest `pingId`, in characters.
pub const MAX_PING_ID: usize = 36;
/// Longest cluster name, in characters.
pub const MAX_CLUSTER: usize = 32;
/// Largest metadata, in canonical bytes.
pub const MAX_METADATA: usize = 512;
/// Longest key, in bytes.
pub const MAX_KEY: usize = 256;
/// Largest entry, in canonical bytes.
pub const MAX_ENTRY: usize = 640;
/// Longest prefix of a SYNC, in hex digits.
pub const MAX_PREFIX: usize = 63;
/// Levels of the message around the value of an entry.
pub const LEVELS_AROUND_VALUE: u32 = 4;
/// The fewest characters of a `run`.
pub(super) const MIN_RUN: usize = 11;
