package mumbai.gossip.protocol;

import java.util.Comparator;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.NavigableSet;
import java.util.Set;
import java.util.TreeSet;
import java.util.stream.Stream;
import mumbai.gossip.wire.Entry;
import org.jspecify.annotations.Nullable;

/** The registrations of this run, and received entries that carry this node's id (chapter 6). */
final class Registrations {
    private final Map<String, Entry> own = new LinkedHashMap<>();
    /** The same entries, oldest first, so that a tick looks only at both ends. */
    private final NavigableSet<Entry> byAge =
            new TreeSet<>(Comparator.comparingLong(Entry::timestamp).thenComparing(Entry::key));
    /** The keys of received entries with this node's id, written by a previous run or another node. */
    private final Set<String> foreign = new HashSet<>();

    /** Records a local write. */
    void wrote(Entry entry) {
        forget(entry.key());
        if (entry.registered()) {
            own.put(entry.key(), entry);
            byAge.add(entry);
        }
    }

    /** Records a received entry that won. Another node may take over a registration. */
    void received(Entry entry, String ownId) {
        if (entry.sourceNode().equals(ownId)) {
            foreign.add(entry.key());
        } else {
            forget(entry.key());
        }
    }

    private void forget(String key) {
        foreign.remove(key);
        Entry entry = own.remove(key);
        if (entry != null) {
            byAge.remove(entry);
        }
    }

    /** Returns this run's registration of a key, or null. */
    @Nullable
    Entry own(String key) {
        return own.get(key);
    }

    /** Returns this run's registrations that are dated before {@code oldest} or after {@code horizon}. */
    List<Entry> outside(Wall oldest, Wall horizon) {
        Stream<Entry> tooOld = byAge.stream().takeWhile(entry -> oldest.isAfter(Wall.timestamp(entry)));
        Stream<Entry> futureDated = byAge.descendingSet().stream()
                .takeWhile(entry -> Wall.timestamp(entry).isAfter(horizon));
        return Stream.concat(tooOld, futureDated).toList();
    }

    /** Returns this run's registrations that no received entry has replaced. */
    List<Entry> intact() {
        return own.values().stream()
                .filter(entry -> !foreign.contains(entry.key()))
                .toList();
    }

    /** Removes and returns the keys of the registrations that end with this node. */
    List<String> takeEnding() {
        List<String> keys = List.copyOf(own.keySet());
        own.clear();
        byAge.clear();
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
