package mumbai.gossip;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import mumbai.gossip.protocol.Event;
import mumbai.gossip.protocol.Snapshot;
import mumbai.gossip.protocol.Status.MemberStatus;
import mumbai.gossip.runtime.UdpNode;
import mumbai.gossip.wire.Entry;
import org.jspecify.annotations.Nullable;

/**
 * What a run starts from. It ensures that each queued write beats the entry that it replaces, and that each listener
 * ends with the new run's view, no matter when the application last read the keys or members.
 */
final class StartingPoint {
    private final Snapshot saved;
    private final Map<String, Entry> entries = new LinkedHashMap<>();
    /** The previous run's registrations, which a snapshot leaves out. */
    private final Map<String, Entry> registrations = new HashMap<>();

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
            continueFrom(previous);
        }

        for (Entry write : queued.all().values()) {
            reportCancelled(write, queued.superseded(write.key()));
            addStandIn(write);
        }
    }

    /** Returns the state to restore. The queued writes must be applied before anything is sent or saved. */
    Snapshot snapshot() {
        return new Snapshot(saved.updated(), saved.members(), List.copyOf(entries.values()));
    }

    /** Returns the entries that listeners know once they have received {@link #events}. */
    Map<String, Entry> seen() {
        return seen;
    }

    /** Returns what listeners must be told before the new run's first event. */
    List<Event> events() {
        return events;
    }

    private void continueFrom(UdpNode previous) {
        seen.putAll(previous.visibleEntries());
        for (Entry entry : previous.call((machine, now) -> machine.allEntries())) {
            if (entry.registered()) {
                registrations.put(entry.key(), entry);
            }
        }

        // Every run starts with an empty member list.
        for (MemberStatus member : previous.status().members()) {
            events.add(new Event.MemberChanged(member.id(), member.address(), member.state(), null));
        }
    }

    /** Queued writes that cancel out cause no event by themselves, but the application may have read the first. */
    private void reportCancelled(Entry write, @Nullable Entry superseded) {
        Entry before = seen.get(write.key());
        boolean isUnchanged = Objects.equals(QueuedWrites.valueOf(before), QueuedWrites.valueOf(write));
        if (superseded == null || !isUnchanged) {
            return;
        }

        Entry after = superseded.deleted() ? null : superseded;
        events.add(new Event.KeyChanged(write.key(), before, after));
        if (after == null) {
            seen.remove(write.key());
        } else {
            seen.put(write.key(), after);
        }
    }

    /**
     * A machine deletes only keys that it shows, and dates a write only after entries that it holds. So if the
     * snapshot lacks what a queued write replaces, an ordinary entry with the same timestamp stands in for it.
     */
    private void addStandIn(Entry write) {
        String key = write.key();
        Entry replaced = registrations.getOrDefault(key, entries.get(key));
        boolean hasNothingToDelete = write.deleted() && QueuedWrites.valueOf(replaced) == null;
        boolean replacesRegistration = registrations.containsKey(key);
        if (!hasNothingToDelete && !replacesRegistration) {
            return;
        }

        // The value is one that listeners know already, or get anyway.
        String value = seen.getOrDefault(key, write).valueText();
        long timestamp = replaced == null ? 0 : replaced.timestamp();
        Entry standIn = new Entry(
                key,
                value,
                timestamp,
                write.sourceNode(),
                /* deleted= */ false,
                /* registered= */ false,
                Entry.NO_DIGEST);

        entries.put(key, standIn);
        if (write.deleted() || seen.containsKey(key)) {
            seen.put(key, standIn);
        }
    }
}
