package mumbai.gossip.protocol;

import java.util.ArrayDeque;
import java.util.Deque;
import java.util.List;
import mumbai.gossip.wire.Entry;
import org.jspecify.annotations.Nullable;

/** The last writes, which MGP1-REC-010 repeats even if a peer has confirmed them. */
final class PendingWrites {
    private static final int CAPACITY = 1_000;
    /** A probe may have no room for more entries, so one answer does not prove that they all arrived. */
    private static final int WRITES_PER_PROBE = 10;

    /** Oldest first. */
    private final Deque<Entry> entries = new ArrayDeque<>();
    /** The time of the last write, until a member answers a later GOSSIP. */
    private @Nullable Mono unacknowledged;

    void record(Entry entry, Mono now) {
        entries.add(entry);
        if (entries.size() > CAPACITY) {
            entries.remove();
        }
        unacknowledged = now;
    }

    /** Records that a member has merged the entries of a GOSSIP sent at {@code probeSent}. */
    void acknowledge(Mono probeSent) {
        if (unacknowledged != null && probeSent.hasReached(unacknowledged)) {
            unacknowledged = null;
        }
    }

    /** Records that a member has the same digests as this node, and therefore all its writes. */
    void clear() {
        entries.clear();
        unacknowledged = null;
    }

    /** Returns whether no member has answered a GOSSIP that was sent after the last write. */
    boolean isUnacknowledged() {
        return unacknowledged != null;
    }

    /** Returns how many rounds of a handoff members must answer. */
    int roundsNeeded() {
        if (entries.isEmpty()) {
            return 0;
        }
        return entries.size() > WRITES_PER_PROBE ? 2 : 1;
    }

    List<Entry> entries() {
        return List.copyOf(entries);
    }
}
