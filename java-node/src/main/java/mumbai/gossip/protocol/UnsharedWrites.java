package mumbai.gossip.protocol;

import java.util.HashSet;
import java.util.List;
import java.util.Set;

/**
 * The keys whose current entry is a write or deletion by this node's application, and that no peer has ever confirmed.
 * Registrations and their deletions do not count, because they end with the node anyway.
 */
final class UnsharedWrites {
    private final Set<String> keys = new HashSet<>();
    /** The keys that a SYNC response has carried. A peer does not relay those, so it can leave without showing them. */
    private final Set<String> served = new HashSet<>();

    void add(String key) {
        keys.add(key);
    }

    void markServed(String key) {
        if (keys.contains(key)) {
            served.add(key);
        }
    }

    void remove(String key) {
        if (keys.remove(key)) {
            served.remove(key);
        }
    }

    boolean contains(String key) {
        return keys.contains(key);
    }

    /** Returns all keys, sorted. */
    List<String> keys() {
        return keys.stream().sorted().toList();
    }

    /** Returns the keys that no SYNC response has carried, sorted. */
    List<String> unservedKeys() {
        return keys.stream().filter(key -> !served.contains(key)).sorted().toList();
    }
}
