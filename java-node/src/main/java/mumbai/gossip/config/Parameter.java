package mumbai.gossip.config;

import java.util.Locale;

/** The protocol's timeouts, intervals and limits (chapter 11 of the specification). */
public enum Parameter {
    /** Time between two rounds of gossip. */
    GOSSIP_INTERVAL(Unit.MILLISECONDS, 1_000, 20, "time between two rounds of gossip"),
    /** Silence after which a member is SUSPECT. */
    SUSPECT_TIMEOUT(Unit.MILLISECONDS, 3_500, 0, "silence after which a member is SUSPECT"),
    /** Silence after which a member is DEAD. */
    FAILURE_TIMEOUT(Unit.MILLISECONDS, 6_000, 0, "silence after which a member is DEAD"),
    /** Time for a member to answer after it leaves or restarts. */
    VERIFY_TIMEOUT(Unit.MILLISECONDS, 2_000, 0, "time for a member to answer after it leaves or restarts"),
    /** Time between probes of lost members. */
    RECONNECT_INTERVAL(Unit.MILLISECONDS, 10_000, 0, "time between probes of lost members"),
    /** How long a DEAD member stays listed. */
    DEAD_RETENTION(Unit.MILLISECONDS, 60_000, 0, "how long a DEAD member stays listed"),
    /** How long the address of a removed member is still probed. */
    REMEMBERED_RETENTION(Unit.MILLISECONDS, 86_400_000, 0, "how long the address of a removed member is still probed"),
    /** Time between anti-entropy exchanges. */
    SYNC_INTERVAL(Unit.MILLISECONDS, 10_000, 0, "time between anti-entropy exchanges"),
    /** Minimum time between two broadcasts. */
    BROADCAST_INTERVAL(Unit.MILLISECONDS, 10, 1, "minimum time between two broadcasts"),
    /** Number of random members that receive a broadcast. */
    FANOUT(Unit.NONE, 3, 1, 32, "number of random members that receive a broadcast"),
    /** Largest datagram to send, in bytes. At the default, at most 1232 bytes are sent. */
    MAX_PACKET_SIZE(
            Unit.NONE,
            1_400,
            1_150,
            65_507,
            "largest datagram to send, in bytes; at the default, at most 1232 bytes are sent"),
    /** Longest text sent without trying to compress it, in bytes. */
    COMPRESSION_THRESHOLD(Unit.NONE, 200, 0, 16_384, "longest text sent without trying to compress it, in bytes"),
    /** Maximum number of members. */
    MAX_MEMBERS(Unit.NONE, 1_024, 1, "maximum number of members"),
    /** Number of entries at which writes of new keys are refused. */
    MAX_ENTRIES(Unit.NONE, 65_536, 1, "number of entries at which writes of new keys are refused"),
    /** Maximum number of tombstones. */
    MAX_TOMBSTONES(Unit.NONE, 1_048_576, 1, "maximum number of tombstones"),
    /** How far ahead an entry may be dated. */
    MAX_FUTURE_SKEW(Unit.MILLISECONDS, 86_400_000, 0, "how far ahead an entry may be dated"),
    /** How long deletions and registrations are kept. */
    TOMBSTONE_RETENTION(Unit.MILLISECONDS, 86_400_000, 0, "how long deletions and registrations are kept"),
    /** Clock skew at which encrypted datagrams are rejected. */
    SEAL_WINDOW(Unit.MILLISECONDS, 300_000, 0, "clock skew at which encrypted datagrams are rejected"),
    /** Clock skew that causes a warning. */
    CLOCK_WARNING(Unit.MILLISECONDS, 5_000, 0, "clock skew that causes a warning");

    private enum Unit {
        MILLISECONDS,
        NONE
    }

    private final Unit unit;
    private final long defaultValue;
    private final long least;
    private final long most;
    private final String meaning;

    Parameter(Unit unit, long defaultValue, long least, String meaning) {
        this(unit, defaultValue, least, 1L << 52, meaning);
    }

    Parameter(Unit unit, long defaultValue, long least, long most, String meaning) {
        this.unit = unit;
        this.defaultValue = defaultValue;
        this.least = least;
        this.most = most;
        this.meaning = meaning;
    }

    /** {@return the specification's name, such as {@code gossipInterval}} */
    public String code() {
        StringBuilder code = new StringBuilder();
        for (String word : name().split("_", -1)) {
            String lower = word.toLowerCase(Locale.ROOT);
            code.append(code.isEmpty() ? lower : word.charAt(0) + lower.substring(1));
        }
        return code.toString();
    }

    /** {@return the flag without its leading dashes, such as {@code gossip-interval-ms}} */
    public String flag() {
        return name().toLowerCase(Locale.ROOT).replace('_', '-') + (unit == Unit.MILLISECONDS ? "-ms" : "");
    }

    /** {@return the default value, in milliseconds for a timeout or an interval} */
    public long defaultValue() {
        return defaultValue;
    }

    /** {@return a short description} */
    public String meaning() {
        return meaning;
    }

    /**
     * Checks that a value is in this parameter's range.
     *
     * @param value the value to check
     * @throws IllegalArgumentException if the value is out of range
     */
    public void check(long value) {
        if (value < least || value > most) {
            String bound = value < least ? "at least " + least : "at most " + most;
            throw new IllegalArgumentException(code() + " must be " + bound + ", not " + value);
        }
    }
}
