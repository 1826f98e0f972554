package mumbai.gossip.protocol;

import java.util.ArrayDeque;
import java.util.Deque;
import java.util.EnumMap;
import java.util.List;
import java.util.Map;
import mumbai.gossip.wire.Entry;

/** This node's last writes, which its peers may lack (MGP1-REC-002). */
final class PendingWrites {
    private static final int CAPACITY = 1_000;
    /** A probe may have no room for more entries, so one answer does not prove that they all arrived. */
    private static final int WRITES_PER_PROBE = 10;

    /** Oldest first. */
    private final Deque<Entry> entries = new ArrayDeque<>();
    /** The time of the last write of each kind, until a member answers a later GOSSIP. */
    private final Map<Stakes, Mono> unacknowledged = new EnumMap<>(Stakes.class);

    /** What it costs if a write never reaches a peer. */
    enum Stakes {
        /** The application's data is lost. */
        DATA,
        /** Nothing is lost: the write retracts a registration that peers hide once this node is gone. */
        CLEANUP
    }

    void record(Entry entry, Stakes stakes, Mono now) {
        entries.add(entry);
        if (entries.size() > CAPACITY) {
            entries.remove();
        }
        unacknowledged.put(stakes, now);
    }

    /** Records that a member has merged the entries of a GOSSIP sent at {@code probeSent}. */
    void acknowledge(Mono probeSent) {
        unacknowledged.values().removeIf(probeSent::hasReached);
    }

    /** Records that a member has the same digests as this node, and therefore all its writes. */
    void clear() {
        entries.clear();
        unacknowledged.clear();
    }

    /** Returns whether no member has answered a GOSSIP that was sent after the last write. */
    boolean isUnacknowledged() {
        return !unacknowledged.isEmpty();
    }

    /** Returns whether any of the application's data is unacknowledged. */
    boolean hasDataAtRisk() {
        return unacknowledged.containsKey(Stakes.DATA);
    }

    /** Returns how many rounds of a handoff members must answer. */
    int roundsNeeded() {
        return entries.size() > WRITES_PER_PROBE ? 2 : Math.min(1, entries.size());
    }

    List<Entry> entries() {
        return List.copyOf(entries);
    }
}
