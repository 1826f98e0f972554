package mumbai.gossip.protocol;

import java.util.ArrayDeque;
import java.util.Deque;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import mumbai.gossip.wire.Entry;

/**
 * The last writes of a node, and whether others have them (MGP1-REC-002). In each round before it
 * leaves, it broadcasts them, and then probes (MGP1-REC-010).
 */
final class Handover {
    private static final int CAPACITY = 1_000;
    /** A probe may have no room for more, so its answer does not show that they all arrived. */
    private static final int IN_A_PROBE = 10;

    private static final long NEVER = Long.MAX_VALUE;

    private final long pause;
    /** Those that no member is known to hold, the oldest first. */
    private final Deque<Entry> writes = new ArrayDeque<>();
    /** When the probes of the unanswered rounds were sent. */
    private final Set<Long> probed = new HashSet<>();
    /** When this node last wrote; {@link #NEVER} once a member has answered a later GOSSIP. */
    private long unconfirmed = NEVER;
    /** Rounds that members have yet to answer. */
    private int needed;
    /** When the next round begins; {@link #NEVER} while one waits for its broadcast. */
    private long due = Long.MIN_VALUE;

    Handover(Config config) {
        this.pause = config.halfInterval();
    }

    void wrote(Entry entry, long now) {
        writes.add(entry);
        if (writes.size() > CAPACITY) {
            writes.remove();
        }
        unconfirmed = now;
    }

    /** A member has the digests of this node, and so all of its writes. */
    void arrived() {
        writes.clear();
        unconfirmed = NEVER;
        needed = 0;
    }

    /** A member has used the entries of a GOSSIP that was sent then. */
    void answered(long sent) {
        unconfirmed = unconfirmed <= sent ? NEVER : unconfirmed;
        if (probed.remove(sent)) {
            needed--;
        }
    }

    /** Whether no member has answered a GOSSIP since the last write. */
    boolean isUnconfirmed() {
        return unconfirmed != NEVER;
    }

    void begin() {
        needed = writes.size() > IN_A_PROBE ? 2 : Math.min(1, writes.size());
    }

    boolean isRunning() {
        return needed > 0;
    }

    /** The entries to broadcast, if a round begins now. */
    List<Entry> beginRound(long now) {
        if (!isRunning() || now < due) {
            return List.of();
        }
        due = NEVER;
        return List.copyOf(writes);
    }

    /** No entry waits for its broadcast; returns whether a round ends now, with probes. */
    boolean endRound(long now) {
        if (!isRunning() || due != NEVER) {
            return false;
        }
        due = now + pause;
        probed.add(now);
        return true;
    }
}
