package mumbai.gossip;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import mumbai.gossip.protocol.Event;
import mumbai.gossip.protocol.Snapshot;
import mumbai.gossip.runtime.UdpNode;
import mumbai.gossip.wire.Entry;
import org.jspecify.annotations.Nullable;

/**
 * What a run starts from. It ensures that each queued deletion takes effect, and that each listener ends with the new
 * run's entries, no matter when the application last read the keys.
 */
final class StartingPoint {
    private final Snapshot snapshot;
    private final Map<String, Entry> seen = new HashMap<>();
    private final List<Event> events = new ArrayList<>();

    /**
     * @param saved the snapshot of the previous run or of the state directory, or null
     * @param previous this object's previous run, which has stopped, or null
     */
    StartingPoint(@Nullable Snapshot saved, @Nullable UdpNode previous, QueuedWrites queued) {
        if (previous != null) {
            seen.putAll(previous.visibleEntries());
            seen.values().removeIf(Entry::registered);
        }

        Snapshot earlier = saved == null ? new Snapshot(0, List.of(), List.of()) : saved;
        List<Entry> entries = new ArrayList<>(earlier.entries().size());
        Map<String, Long> deletedTimestamps = new HashMap<>();
        for (Entry entry : earlier.entries()) {
            Entry write = queued.get(entry.key());
            if (write != null && write.deleted()) {
                deletedTimestamps.put(entry.key(), entry.timestamp());
            } else {
                entries.add(entry);
            }
        }

        for (Entry write : queued.all().values()) {
            if (write.deleted()) {
                long timestamp = deletedTimestamps.getOrDefault(write.key(), 0L);
                entries.add(prepareDeletion(queued.cancelled(write.key()), timestamp));
            }
        }
        snapshot = new Snapshot(earlier.updated(), earlier.members(), entries);
    }

    /** Returns the state to restore. The queued writes must be applied before anything is sent or saved. */
    Snapshot snapshot() {
        return snapshot;
    }

    /** Returns the ordinary entries that listeners know once they have received {@link #events}. */
    Map<String, Entry> seen() {
        return seen;
    }

    /** Returns what listeners must be told before the new run's first event. */
    List<Event> events() {
        return events;
    }

    /**
     * A machine deletes only keys that it shows, so the cancelled write stands in for the key, with the timestamp of
     * any saved entry. Listeners are told of that write, because the application may have read it.
     */
    private Entry prepareDeletion(Entry cancelled, long timestamp) {
        String key = cancelled.key();
        Entry standIn = new Entry(
                key,
                cancelled.valueText(),
                timestamp,
                cancelled.sourceNode(),
                /* deleted= */ false,
                /* registered= */ false,
                Entry.NO_DIGEST);

        seen.put(key, standIn);
        events.add(new Event.KeyChanged(key, /* before= */ null, standIn));
        return standIn;
    }
}
