package mumbai.gossip.protocol;

import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.SequencedMap;
import mumbai.gossip.wire.Entry;
import org.jspecify.annotations.Nullable;

/**
 * The last tombstones that have expired, of keys that the store does not hold. They are in no digest, but still win
 * against older entries (chapter 21).
 */
final class Archive {
    /** As many as a full store has keys by default. */
    private static final int MAX_ARCHIVED = 65_536;

    /** In the order in which they were archived. */
    private final SequencedMap<String, Entry> tombstones = new LinkedHashMap<>();

    private long revision;

    Collection<Entry> all() {
        return tombstones.values();
    }

    /** Returns the archived tombstone of a key, or null. */
    @Nullable
    Entry get(String key) {
        return tombstones.get(key);
    }

    /** Returns a number that grows with each change. */
    long revision() {
        return revision;
    }

    /** Archives a tombstone. A full archive forgets the tombstone that it has had the longest. */
    void add(Entry tombstone) {
        tombstones.put(tombstone.key(), tombstone);
        if (tombstones.size() > MAX_ARCHIVED) {
            tombstones.pollFirstEntry();
        }
        revision++;
    }

    /** Forgets the tombstone of a key that has a new entry. */
    void discard(String key) {
        if (tombstones.remove(key) != null) {
            revision++;
        }
    }
}
