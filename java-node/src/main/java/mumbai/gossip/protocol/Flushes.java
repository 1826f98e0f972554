package mumbai.gossip.protocol;

import java.util.ArrayList;
import java.util.List;
import mumbai.gossip.wire.Entry;

/** The flushes that are still waiting for peers to show this node's writes. */
final class Flushes {
    private final long patience;
    /** The oldest is first. */
    private final List<Flush> waiting = new ArrayList<>();

    /** Peers usually relay a new entry back at once, so a flush needs rounds only after {@code patience}. */
    Flushes(long patience) {
        this.patience = patience;
    }

    Flush begin(List<Entry> entries, Mono now) {
        Flush flush = new Flush(entries, now.plus(patience));
        if (!flush.isDone()) {
            waiting.add(flush);
        }
        return flush;
    }

    /** Stops waiting for a flush, whether or not it is done. */
    void end(Flush flush) {
        waiting.remove(flush);
    }

    /** Records that a peer holds an entry. */
    void onShown(Entry entry) {
        for (Flush flush : waiting) {
            flush.onShown(entry);
        }
        waiting.removeIf(Flush::isDone);
    }

    /** Returns when the first flush needs rounds. */
    Mono overdue() {
        return waiting.isEmpty() ? Mono.NEVER : waiting.getFirst().overdue;
    }
}
