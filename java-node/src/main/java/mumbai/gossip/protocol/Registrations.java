package mumbai.gossip.protocol;

import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import mumbai.gossip.wire.Entry;
import org.jspecify.annotations.Nullable;

/** The registrations of this run, and received entries that carry this node's id (chapter 6). */
final class Registrations {
    private final Map<String, Entry> own = new LinkedHashMap<>();
    /** The keys of received entries with this node's id, written by a previous run or another node. */
    private final Set<String> foreign = new HashSet<>();

    /** Records a local write. */
    void wrote(Entry entry) {
        foreign.remove(entry.key());
        own.remove(entry.key());
        if (entry.registered()) {
            own.put(entry.key(), entry);
        }
    }

    /** Records a received entry that won. Another node may take over a registration. */
    void received(Entry entry, String ownId) {
        if (entry.sourceNode().equals(ownId)) {
            foreign.add(entry.key());
        } else {
            own.remove(entry.key());
            foreign.remove(entry.key());
        }
    }

    /** Returns this run's registration of a key, or null. */
    @Nullable
    Entry own(String key) {
        return own.get(key);
    }

    List<Entry> own() {
        return List.copyOf(own.values());
    }

    /** Removes and returns the keys of the registrations that end with this node. */
    List<String> takeEnding() {
        List<String> keys = List.copyOf(own.keySet());
        own.clear();
        return keys;
    }

    boolean hasForeign() {
        return !foreign.isEmpty();
    }

    /**
     * Removes and returns the keys whose entries carry this node's id but are not from this run.
     * While the node is inheriting, only the keys that this run has registered are due.
     */
    List<String> takeForeign(boolean isInheriting) {
        List<String> keys = foreign.stream()
                .filter(key -> !isInheriting || own.containsKey(key))
                .toList();
        keys.forEach(foreign::remove);
        return keys;
    }
}
