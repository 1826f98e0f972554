package mumbai.gossip;

import static java.util.Objects.requireNonNull;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.NavigableMap;
import java.util.TreeMap;
import java.util.function.Function;
import mumbai.gossip.MumbaiGossipProtocol.GossipConfig;
import mumbai.gossip.MumbaiGossipProtocol.RefusedWriteException;
import mumbai.gossip.config.Parameter;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.LocalWrites;
import mumbai.gossip.wire.Reason;
import mumbai.gossip.wire.RefusedException;
import org.jspecify.annotations.Nullable;

/** The store as the application sees it: the node's entries, overlaid with the queued writes. */
final class KeyValues {
    private final String nodeId;
    private final GossipConfig config;
    private final NodeLifecycle lifecycle;
    private final QueuedWrites queued;

    KeyValues(String nodeId, GossipConfig config, NodeLifecycle lifecycle, QueuedWrites queued) {
        this.nodeId = nodeId;
        this.config = config;
        this.lifecycle = lifecycle;
        this.queued = queued;
    }

    void write(String key, @Nullable Object value, boolean registered) {
        Entry entry = checkedEntry(requireNonNull(key, "key"), value, registered);
        lifecycle.write(
                (machine, now) -> {
                    // Writing and retracting a registration would delete what its key holds, such
                    // as a maintenance.
                    if (registered && lifecycle.haveRegistrationsEnded()) {
                        return false;
                    }
                    QueuedWrites.write(machine, now, entry);
                    return true;
                },
                () -> {
                    enqueueWrite(entry);
                    return true;
                });
    }

    private void enqueueWrite(Entry entry) {
        boolean exists = peek(entry.key()) != null;
        if (!exists && queued.size() >= config.get(Parameter.MAX_ENTRIES)) {
            throw new RefusedWriteException(entry.key(), new RefusedException(Reason.ENTRY_CAPACITY));
        }

        enqueue(entry);
    }

    /** Runs the application's serializers, so it must be called without a lock. */
    private Entry checkedEntry(String key, @Nullable Object value, boolean registered) {
        try {
            return LocalWrites.toDraft(
                    key, config.values.toJson(value), System.currentTimeMillis(), nodeId, registered);
        } catch (RefusedException e) {
            throw new RefusedWriteException(key, e);
        }
    }

    boolean delete(String key) {
        lifecycle.awaitRead(requireNonNull(key, "key"));
        return lifecycle.write((machine, now) -> QueuedWrites.delete(machine, now, key), () -> enqueueDeletion(key));
    }

    /** Queues a tombstone if readers see the key, and returns whether they do. */
    private boolean enqueueDeletion(String key) {
        if (peek(key) == null) {
            return false;
        }

        Entry tombstone = new Entry(
                key,
                "null",
                QueuedWrites.NO_TIMESTAMP,
                nodeId,
                /* deleted= */ true,
                /* registered= */ false,
                Entry.NO_DIGEST);
        enqueue(tombstone);
        return true;
    }

    private void enqueue(Entry entry) {
        Entry undated = new Entry(
                entry.key(),
                entry.valueText(),
                QueuedWrites.NO_TIMESTAMP,
                nodeId,
                entry.deleted(),
                entry.registered(),
                Entry.NO_DIGEST);
        queued.add(undated);
    }

    /** Returns the entry of a key, or null. A miss waits for a loading node. */
    @Nullable
    Entry get(String key) {
        lifecycle.awaitRead(requireNonNull(key, "key"));
        return peek(key);
    }

    /** Never waits. It reads the queue first, because a start moves entries from the queue to the node. */
    private @Nullable Entry peek(String key) {
        Entry entry = queued.get(key);
        if (entry == null) {
            return lifecycle.visibleEntries().get(key);
        }
        return entry.deleted() ? null : entry;
    }

    /** Returns the converted entries whose keys start with a prefix, sorted by key. It waits for a loading node. */
    <T extends @Nullable Object> Map<String, T> getAll(String prefix, Function<Entry, T> convert) {
        requireNonNull(prefix, "prefix");
        lifecycle.awaitRead(/* key= */ null);
        return peekAll(prefix, convert);
    }

    /** Like {@link #getAll}, but never waits. */
    <T extends @Nullable Object> Map<String, T> peekAll(String prefix, Function<Entry, T> convert) {
        List<Entry> overlay = below(queued.all(), prefix);
        Map<String, Entry> entries = new TreeMap<>();
        below(lifecycle.visibleEntries(), prefix).forEach(entry -> entries.put(entry.key(), entry));
        overlay.forEach(entry -> entries.put(entry.key(), entry));

        Map<String, T> found = new TreeMap<>();
        for (Entry entry : entries.values()) {
            if (!entry.deleted()) {
                found.put(entry.key(), convert.apply(entry));
            }
        }
        return found;
    }

    /** Like {@link #getAll}, but leaves out the values that are JSON null or have another type. */
    <T> Map<String, T> getAllReadable(String prefix, TypedReader<T> reader) {
        Map<String, T> found = new TreeMap<>();
        getAll(prefix, Function.identity()).forEach((key, entry) -> {
            T value = reader.readOrNull(entry);
            if (value != null) {
                found.put(key, value);
            }
        });
        return found;
    }

    private static List<Entry> below(NavigableMap<String, Entry> entries, String prefix) {
        List<Entry> below = new ArrayList<>();
        for (Entry entry : entries.tailMap(prefix).values()) {
            if (!entry.key().startsWith(prefix)) {
                break;
            }
            below.add(entry);
        }
        return below;
    }

    /** Returns how many keys readers see. */
    int size() {
        List<Entry> overlay = List.copyOf(queued.all().values());
        Map<String, Entry> stored = lifecycle.visibleEntries();

        int size = stored.size();
        for (Entry entry : overlay) {
            if (stored.containsKey(entry.key())) {
                size--;
            }
            if (!entry.deleted()) {
                size++;
            }
        }
        return size;
    }
}
