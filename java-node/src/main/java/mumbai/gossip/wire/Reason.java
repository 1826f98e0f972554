package mumbai.gossip.wire;

/** The reasons to reject a datagram, skip a part of it, or refuse a local write (chapter 10). */
public enum Reason {
    // The datagram is empty, or its encryption is wrong.
    SIZE_EMPTY("size.empty"),
    SEAL_MISSING("seal.missing"),
    SEAL_SHORT("seal.short"),
    SEAL_KEY("seal.key"),
    SEAL_TAG("seal.tag"),
    SEAL_SALT("seal.salt"),
    SEAL_TIME("seal.time"),
    /** Only counts accepted datagrams. */
    SEAL_OTHER_KEY("seal.other-key"),

    // The frame does not hold a valid JSON object.
    FRAME_UNKNOWN("frame.unknown"),
    INFLATE_TOO_BIG("inflate.too-big"),
    INFLATE_INVALID("inflate.invalid"),
    JSON_ENCODING("json.encoding"),
    JSON_NOT_OBJECT("json.not-object"),
    JSON_SYNTAX("json.syntax"),
    JSON_DUPLICATE("json.duplicate"),
    JSON_DEPTH("json.depth"),
    JSON_SURROGATE("json.surrogate"),
    JSON_NUMBER("json.number"),

    // The fields around the body are invalid.
    VERSION_UNSUPPORTED("version.unsupported"),
    LEGACY_INVALID("legacy.invalid"),
    CLUSTER_MISMATCH("cluster.mismatch"),
    ENVELOPE_TYPE("envelope.type"),
    ENVELOPE_SENDER_ID("envelope.senderId"),
    ENVELOPE_ADDRESS("envelope.address"),
    ENVELOPE_UPDATED("envelope.updated"),
    ENVELOPE_TIMESTAMP("envelope.timestamp"),
    ENVELOPE_DATA("envelope.data"),

    // The body is invalid.
    BODY_PING_ID("body.pingId"),
    BODY_METADATA("body.metadata"),
    BODY_HEARTBEATS("body.heartbeats"),
    BODY_LOCAL_DATA("body.localData"),
    BODY_PREFIX("body.prefix"),
    BODY_DIGESTS("body.digests"),
    BODY_MORE("body.more"),

    // The message is valid, but does not fit the receiver's state.
    SENDER_SELF("sender.self"),
    PONG_UNSOLICITED("pong.unsolicited"),
    SENDER_UNKNOWN("sender.unknown"),

    // One item is skipped, or a local write is refused.
    HEARTBEAT_INVALID("heartbeat.invalid"),
    ENTRY_KEY("entry.key"),
    ENTRY_SHAPE("entry.shape"),
    ENTRY_TOMBSTONE("entry.tombstone"),
    ENTRY_SIZE("entry.size"),
    ENTRY_FUTURE("entry.future"),
    ENTRY_EXPIRED("entry.expired"),
    ENTRY_CAPACITY("entry.capacity"),
    ENTRY_UNKNOWN("entry.unknown"),

    /** Only for {@link Codec#encode}: the message does not fit into a datagram. */
    SIZE_PACKET("size.packet");

    private final String code;

    Reason(String code) {
        this.code = code;
    }

    /** The code of chapter 10, such as {@code json.syntax}. */
    public String code() {
        return code;
    }
}
