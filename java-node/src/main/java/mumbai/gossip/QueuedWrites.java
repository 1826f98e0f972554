package mumbai.gossip;

import java.util.Collections;
import java.util.HashMap;
import java.util.Map;
import java.util.NavigableMap;
import java.util.Objects;
import java.util.concurrent.ConcurrentSkipListMap;
import mumbai.gossip.MumbaiGossipProtocol.RefusedWriteException;
import mumbai.gossip.protocol.Machine;
import mumbai.gossip.protocol.Now;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.RefusedException;
import org.jspecify.annotations.Nullable;

/** The writes and deletions that wait for the next start. Reads take no lock. */
final class QueuedWrites {
    /** The timestamp of a queued entry. The node assigns the real timestamp and the digest when it starts. */
    static final long NO_TIMESTAMP = 0;

    /** A deletion is queued as a tombstone. */
    private final NavigableMap<String, Entry> entries = new ConcurrentSkipListMap<>();

    /** For each key, the last queued entry that a different one has replaced. */
    private final Map<String, Entry> superseded = new HashMap<>();

    /**
     * How many keys the queue adds to the store, which is negative if it deletes more. It is an estimate, because the
     * store of a stopping node still changes.
     */
    private volatile int growth;

    /** Queues an entry. {@code wasVisible} is whether readers saw its key until now. */
    synchronized void add(Entry entry, boolean wasVisible) {
        Entry earlier = entries.put(entry.key(), entry);
        if (earlier != null && !Objects.equals(valueOf(earlier), valueOf(entry))) {
            superseded.put(entry.key(), earlier);
        }

        boolean isVisible = !entry.deleted();
        if (isVisible != wasVisible) {
            growth += isVisible ? 1 : -1;
        }
    }

    int growth() {
        return growth;
    }

    /** Returns the queued entry or tombstone of a key, or null. */
    @Nullable
    Entry get(String key) {
        return entries.get(key);
    }

    /** Returns a queued entry or tombstone that readers saw before the key's current one, or null. */
    synchronized @Nullable Entry superseded(String key) {
        return superseded.get(key);
    }

    /** Returns whether an entry is a queued write, which has neither a timestamp nor a digest yet. */
    static boolean isQueued(Entry entry) {
        return entry.timestamp() == NO_TIMESTAMP && entry.digest() == Entry.NO_DIGEST;
    }

    /** Returns the JSON that readers get for an entry, or null for a tombstone or no entry. */
    static @Nullable String valueOf(@Nullable Entry entry) {
        return entry == null || entry.deleted() ? null : entry.valueText();
    }

    NavigableMap<String, Entry> all() {
        return Collections.unmodifiableNavigableMap(entries);
    }

    /**
     * Applies the deletions first, because they can make room for the writes. The machine must have started from a
     * {@link StartingPoint}, so that every deletion finds its key.
     */
    void applyTo(Machine machine, Now now) {
        for (Entry entry : entries.values()) {
            if (entry.deleted()) {
                delete(machine, now, entry.key());
            }
        }

        for (Entry entry : entries.values()) {
            if (!entry.deleted()) {
                write(machine, now, entry);
            }
        }
    }

    synchronized void clear() {
        entries.clear();
        superseded.clear();
        growth = 0;
    }

    /** Writes an entry's value now, with a new timestamp. */
    static void write(Machine machine, Now now, Entry entry) {
        try {
            machine.write(now, entry.key(), entry.value(), entry.registered());
        } catch (RefusedException e) {
            throw new RefusedWriteException(entry.key(), e);
        }
    }

    /** Deletes a key now, and returns whether it existed. */
    static boolean delete(Machine machine, Now now, String key) {
        try {
            machine.delete(now, key);
            return true;
        } catch (RefusedException e) {
            return false;
        }
    }
}
