package mumbai.gossip.protocol;

import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import mumbai.gossip.wire.Entry;

/** The writes that one caller of {@link Machine#beginFlush} waits for. */
public final class Flush {
    /** From then on, the node repeats the entries in rounds. */
    final Mono overdue;
    /** The entries that no peer has shown yet, by key. */
    private final Map<String, Entry> awaited = new ConcurrentHashMap<>();

    Flush(List<Entry> entries, Mono overdue) {
        this.overdue = overdue;
        entries.forEach(entry -> awaited.put(entry.key(), entry));
    }

    /** Returns whether peers have shown all of the writes. Any thread may ask. */
    public boolean isDone() {
        return awaited.isEmpty();
    }

    /** Records that a peer holds an entry. It need not be the latest, or a steady writer would starve the flush. */
    void onShown(Entry entry) {
        awaited.computeIfPresent(entry.key(), (_, written) -> written.beats(entry) ? written : null);
    }

    List<String> awaitedKeys() {
        return awaited.keySet().stream().sorted().toList();
    }
}
