package mumbai.gossip;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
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
    private final Snapshot saved;
    private final Map<String, Entry> entries = new LinkedHashMap<>();
    private final Map<String, Entry> seen = new HashMap<>();
    private final List<Event> events = new ArrayList<>();

    /**
     * @param saved the snapshot of the previous run or of the state directory, or null
     * @param previous this object's previous run, which has stopped, or null
     */
    StartingPoint(@Nullable Snapshot saved, @Nullable UdpNode previous, QueuedWrites queued) {
        this.saved = saved == null ? new Snapshot(0, List.of(), List.of()) : saved;
        this.saved.entries().forEach(entry -> entries.put(entry.key(), entry));

        if (previous != null) {
            seen.putAll(previous.visibleEntries());
            seen.values().removeIf(Entry::registered);
        }

        for (Entry write : queued.all().values()) {
            if (write.deleted()) {
                prepareDeletion(write, queued.cancelled(write.key()));
            }
        }
    }

    /** Returns the state to restore. The queued writes must be applied before anything is sent or saved. */
    Snapshot snapshot() {
        return new Snapshot(saved.updated(), saved.members(), List.copyOf(entries.values()));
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
    private void prepareDeletion(Entry tombstone, Entry cancelled) {
        String key = tombstone.key();
        Entry savedEntry = entries.get(key);
        Entry standIn = new Entry(
                key,
                cancelled.valueText(),
                savedEntry == null ? 0 : savedEntry.timestamp(),
                tombstone.sourceNode(),
                /* deleted= */ false,
                /* registered= */ false,
                Entry.NO_DIGEST);

        entries.put(key, standIn);
        seen.put(key, standIn);
        events.add(new Event.KeyChanged(key, /* before= */ null, standIn));
    }
}
