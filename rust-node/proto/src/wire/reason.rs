//! The reasons of chapter 10.

use core::fmt;

macro_rules! reasons {
    ($($variant:ident = $code:literal, $doc:literal;)*) => {
        /// Why a datagram was rejected, an item in a message was skipped, or a local write was
        /// refused. [Chapter 10](crate#specification) defines the reasons. `seal.missing` and
        /// `seal.other-key` also count accepted datagrams.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Reason { $(#[doc = concat!($doc, " (`", $code, "`).")] $variant),* }

        impl Reason {
            /// Returns the name that the specification, logs and metrics use, such as `entry.size`.
            pub const fn code(self) -> &'static str {
                match self { $(Self::$variant => $code),* }
            }
        }
    };
}

reasons! {
    SizeEmpty = "size.empty", "The datagram is empty";
    SealMissing = "seal.missing", "The datagram is plaintext, but this node has keys";
    SealShort = "seal.short", "The encrypted datagram is truncated";
    SealKey = "seal.key", "The datagram is encrypted with an unknown key";
    SealTag = "seal.tag", "The datagram fails authentication";
    SealSalt = "seal.salt", "The datagram's salt does not match its contents";
    SealTime = "seal.time", "The datagram's time is outside `sealWindow`";
    SealOtherKey = "seal.other-key", "The datagram was accepted with a key other than the first";
    FrameUnknown = "frame.unknown", "The first byte indicates neither JSON nor zlib";
    InflateTooBig = "inflate.too-big", "The JSON text is too long";
    InflateInvalid = "inflate.invalid", "The zlib stream is invalid";
    JsonEncoding = "json.encoding", "The JSON text is not valid UTF-8";
    JsonNotObject = "json.not-object", "The JSON text is not an object";
    JsonSyntax = "json.syntax", "The JSON text has a syntax error";
    JsonDuplicate = "json.duplicate", "An object has the same name twice";
    JsonDepth = "json.depth", "The JSON text is nested too deeply";
    JsonSurrogate = "json.surrogate", "A string has an unpaired surrogate";
    JsonNumber = "json.number", "A number is too long or too large";
    VersionUnsupported = "version.unsupported", "The protocol version is not supported";
    LegacyInvalid = "legacy.invalid", "A version 0 message is invalid";
    ClusterMismatch = "cluster.mismatch", "The message belongs to another cluster";
    EnvelopeType = "envelope.type", "`type` is missing or invalid";
    EnvelopeSenderId = "envelope.senderId", "`senderId` is missing or invalid";
    EnvelopeAddress = "envelope.address", "`address` is missing or invalid";
    EnvelopeUpdated = "envelope.updated", "`updated` is missing or invalid";
    EnvelopeTimestamp = "envelope.timestamp", "`timestamp` is missing or invalid";
    EnvelopeData = "envelope.data", "`data` is missing or invalid";
    BodyPingId = "body.pingId", "`data.pingId` is missing or invalid";
    BodyMetadata = "body.metadata", "`data.metadata` is missing or invalid";
    BodyHeartbeats = "body.heartbeats", "`data.heartbeats` is missing or invalid";
    BodyLocalData = "body.localData", "`data.localData` is missing or invalid";
    BodyPrefix = "body.prefix", "`data.prefix` is missing or invalid";
    BodyDigests = "body.digests", "`data.digests` is missing or invalid";
    BodyMore = "body.more", "`data.more` is missing or invalid";
    SenderSelf = "sender.self", "The message claims this node's own address";
    PongUnsolicited = "pong.unsolicited", "The PONG matches no open probe";
    SenderUnknown = "sender.unknown", "Heartbeats or entries came from an unverified sender";
    HeartbeatInvalid = "heartbeat.invalid", "A heartbeat has an invalid address or age";
    EntryKey = "entry.key", "The key is empty or longer than 256 bytes";
    EntryShape = "entry.shape", "A field of the entry is missing or invalid";
    EntryTombstone = "entry.tombstone", "A tombstone has a value or is marked as registered";
    EntrySize = "entry.size", "The entry is larger than 640 bytes";
    EntryFuture = "entry.future", "The entry is dated more than `maxFutureSkew` ahead";
    EntryExpired = "entry.expired", "The tombstone or registration is older than `tombstoneRetention`";
    EntryCapacity = "entry.capacity", "The store is full";
    EntryUnknown = "entry.unknown", "The key to delete does not exist";
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.code())
    }
}

impl core::error::Error for Reason {}
