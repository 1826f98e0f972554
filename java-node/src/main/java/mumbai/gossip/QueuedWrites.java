package mumbai.gossip;

import static java.util.Objects.requireNonNull;

import java.util.Collections;
import java.util.HashMap;
import java.util.Map;
import java.util.NavigableMap;
import java.util.concurrent.ConcurrentSkipListMap;
import mumbai.gossip.MumbaiGossipProtocol.RefusedWriteException;
import mumbai.gossip.protocol.Machine;
import mumbai.gossip.protocol.Now;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.RefusedException;
import org.jspecify.annotations.Nullable;

/** The writes and deletions that wait for the first start. Reads take no lock. */
final class QueuedWrites {
    /** The timestamp of a queued entry. The node assigns the real timestamp and the digest when it starts. */
    static final long NO_TIMESTAMP = 0;

    /** A deletion is queued as a tombstone. */
    private final NavigableMap<String, Entry> entries = new ConcurrentSkipListMap<>();

    /** For each queued deletion, the write that it has replaced. */
    private final Map<String, Entry> cancelled = new HashMap<>();

    /** Queues an entry. A tombstone must replace a queued write. */
    synchronized void add(Entry entry) {
        Entry earlier = entries.put(entry.key(), entry);
        if (entry.deleted()) {
            cancelled.put(entry.key(), requireNonNull(earlier));
        } else {
            cancelled.remove(entry.key());
        }
    }

    /** Returns how many keys readers see. */
    synchronized int size() {
        return entries.size() - cancelled.size();
    }

    /** Returns the queued entry or tombstone of a key, or null. */
    @Nullable
    Entry get(String key) {
        return entries.get(key);
    }

    /** Returns the write that a queued deletion has replaced. */
    synchronized Entry cancelled(String key) {
        return requireNonNull(cancelled.get(key));
    }

    /** Returns whether an entry is a queued write, which has neither a timestamp nor a digest yet. */
    static boolean isQueued(Entry entry) {
        return entry.timestamp() == NO_TIMESTAMP && entry.digest() == Entry.NO_DIGEST;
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
        cancelled.clear();
    }

    /** Writes an entry's value now, with a new timestamp. */
    static void write(Machine machine, Now now, Entry entry) {
        try {
            if (!entry.registered()) {
                machine.checkClock(now);
            }
            machine.write(now, entry);
        } catch (RefusedException e) {
            throw new RefusedWriteException(entry.key(), e);
        }
    }

    /** Deletes a key now, and returns whether it existed. */
    static boolean delete(Machine machine, Now now, String key) {
        if (!machine.visibleEntries().containsKey(key)) {
            return false;
        }

        try {
            if (!machine.isOwnRegistration(key)) {
                machine.checkClock(now);
            }
            machine.delete(now, key);
            return true;
        } catch (RefusedException e) {
            throw new RefusedWriteException(key, e);
        }
    }
}
