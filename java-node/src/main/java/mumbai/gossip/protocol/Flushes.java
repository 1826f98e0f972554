package mumbai.gossip.protocol;

import java.util.ArrayList;
import java.util.List;
import mumbai.gossip.wire.Entry;

/**
 * The flushes that are still waiting for peers to show this node's writes.
 *
 * <p>The <em>backlog</em> consists of this node's own unconfirmed entries, which {@link Witnesses} keeps. Each gets a
 * number when it becomes unconfirmed, so a flush needs only the last number and a count, and no copy of the backlog.
 */
final class Flushes {
    /** Stands in for the number of another writer's entry. It is greater than the last number of every flush. */
    static final long NO_NUMBER = Long.MAX_VALUE;

    private final String nodeId;
    private final long patience;
    /** The oldest is first. */
    private final List<Flush> waiting = new ArrayList<>();

    private long lastNumber;
    private int backlogSize;

    /** Peers usually relay a new entry back at once, so a flush needs rounds only after {@code patience}. */
    Flushes(String nodeId, long patience) {
        this.nodeId = nodeId;
        this.patience = patience;
    }

    /** Begins to wait for the backlog. */
    Flush begin(Mono now) {
        Flush flush = new Flush(lastNumber, backlogSize, now.plus(patience));
        if (!flush.isDone()) {
            waiting.add(flush);
        }
        return flush;
    }

    /** Stops waiting for a flush, whether or not it is done. */
    void end(Flush flush) {
        waiting.remove(flush);
    }

    /** Records that an entry has become unconfirmed, and returns its number. */
    long onDoubt(Entry entry) {
        if (!entry.sourceNode().equals(nodeId)) {
            return NO_NUMBER;
        }

        backlogSize++;
        return ++lastNumber;
    }

    /** Records that the store has replaced or dropped an unconfirmed entry. */
    void onReplaced(Entry entry, long number) {
        if (number == NO_NUMBER) {
            return;
        }

        backlogSize--;
        for (Flush flush : waiting) {
            if (number <= flush.last) {
                flush.replaced.put(entry.key(), entry);
            }
        }
    }

    /** Records that a peer has confirmed the entry with this number. */
    void onConfirmed(long number) {
        if (number == NO_NUMBER) {
            return;
        }

        backlogSize--;
        for (Flush flush : waiting) {
            if (number <= flush.last) {
                flush.countShown();
            }
        }
        waiting.removeIf(Flush::isDone);
    }

    /** Records that a peer holds an entry. It need not be the latest, or a steady writer would starve a flush. */
    void onShown(Entry entry) {
        for (Flush flush : waiting) {
            Entry replaced = flush.replaced.get(entry.key());
            if (replaced != null && !replaced.beats(entry)) {
                flush.replaced.remove(entry.key());
                flush.countShown();
            }
        }
        waiting.removeIf(Flush::isDone);
    }

    /** Returns when the first flush needs rounds. */
    Mono overdue() {
        return waiting.isEmpty() ? Mono.NEVER : waiting.getFirst().overdue;
    }
}
