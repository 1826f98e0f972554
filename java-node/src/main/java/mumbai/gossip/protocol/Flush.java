package mumbai.gossip.protocol;

import java.util.HashMap;
import java.util.Map;
import mumbai.gossip.wire.Entry;

/** The writes that one caller of {@link Machine#beginFlush} waits for. {@link Flushes} explains their numbers. */
public final class Flush {
    /** The number of the last of them. */
    final long last;
    /** From then on, the node repeats them in rounds. */
    final Mono overdue;
    /** Those that the store has replaced or dropped since the flush began, by key. Later flushes do not await them. */
    final Map<String, Entry> replaced = new HashMap<>();
    /** How many of them no peer has shown yet. */
    private volatile int missing;

    Flush(long last, int missing, Mono overdue) {
        this.last = last;
        this.missing = missing;
        this.overdue = overdue;
    }

    /** Returns whether peers have shown all of the writes. Any thread may ask. */
    public boolean isDone() {
        return missing == 0;
    }

    /** Records that a peer has shown one of the writes. */
    @SuppressWarnings("NonAtomicVolatileUpdate") // Only one thread writes it at a time.
    void countShown() {
        missing--;
    }
}
