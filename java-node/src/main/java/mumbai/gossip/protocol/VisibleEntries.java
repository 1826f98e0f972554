package mumbai.gossip.protocol;

import static java.util.Objects.requireNonNull;

import java.util.Collections;
import java.util.HashMap;
import java.util.Map;
import java.util.NavigableMap;
import java.util.Objects;
import java.util.concurrent.ConcurrentSkipListMap;
import java.util.function.Consumer;
import mumbai.gossip.wire.Entry;
import org.jspecify.annotations.Nullable;

/**
 * The entries that readers see: no tombstones, and registrations only with their writer
 * (MGP1-STO-014). Any thread may read {@link #byKey}.
 */
final class VisibleEntries {
    private final Consumer<Event> events;
    private final NavigableMap<String, Entry> visible = new ConcurrentSkipListMap<>();
    /** All registrations by writer and key. */
    private final Map<String, Map<String, Entry>> registrations = new HashMap<>();
    /** The ids of the writers that are present, each with the least timestamp that readers see. */
    private Map<String, Wall> writers;

    private int hiddenRegistrations;

    /** Starts with the ordinary entries that readers of an earlier run saw. */
    VisibleEntries(Map<String, Wall> visibleFrom, Consumer<Event> events, Map<String, Entry> seen) {
        this.events = events;
        this.writers = visibleFrom;
        visible.putAll(seen);
    }

    /** The visible entries; the map follows all changes. */
    NavigableMap<String, Entry> byKey() {
        return Collections.unmodifiableNavigableMap(visible);
    }

    /** Whether there is a registration that readers do not see. */
    boolean hasHiddenRegistrations() {
        return hiddenRegistrations > 0;
    }

    /** Follows a change of what the store holds for a key; either entry can be null. */
    void replace(@Nullable Entry before, @Nullable Entry after) {
        if (before != null && before.registered()) {
            removeRegistration(before);
        }
        if (after != null && after.registered()) {
            addRegistration(after);
        }

        String key = after == null ? requireNonNull(before).key() : after.key();
        boolean isHidden = after == null || after.deleted() || (after.registered() && !isShown(after, writers));
        show(key, isHidden ? null : after);
    }

    private void addRegistration(Entry registration) {
        registrations
                .computeIfAbsent(registration.sourceNode(), _ -> new HashMap<>())
                .put(registration.key(), registration);
        if (!isShown(registration, writers)) {
            hiddenRegistrations++;
        }
    }

    private void removeRegistration(Entry registration) {
        requireNonNull(registrations.get(registration.sourceNode())).remove(registration.key());
        if (!isShown(registration, writers)) {
            hiddenRegistrations--;
        }
    }

    /** Makes readers see an entry, or nothing for null, and reports it if the value changes. */
    private void show(String key, @Nullable Entry entry) {
        Entry before = entry == null ? visible.remove(key) : visible.put(key, entry);

        String oldValue = before == null ? null : before.valueText();
        String newValue = entry == null ? null : entry.valueText();
        if (!Objects.equals(oldValue, newValue)) {
            events.accept(new Event.KeyChanged(key, before, entry));
        }
    }

    /** Reports the visible entries as if they were new. */
    void reportAgain() {
        visible.forEach((key, entry) -> events.accept(new Event.KeyChanged(key, /* before= */ null, entry)));
    }

    private static boolean isShown(Entry registration, Map<String, Wall> writers) {
        Wall from = writers.get(registration.sourceNode());
        return from != null && !from.isAfter(Wall.timestamp(registration));
    }

    /** Applies the result of {@link Leases#visibleFrom}, and reports what appears or disappears. */
    @SuppressWarnings("ReferenceEquality") // The leases return the same object until something changes.
    void setVisibleFrom(Map<String, Wall> visibleFrom) {
        if (visibleFrom == writers) {
            return;
        }

        Map<String, Wall> before = writers;
        writers = visibleFrom;

        registrations.forEach((writer, entries) -> {
            if (!Objects.equals(before.get(writer), writers.get(writer))) {
                entries.values().forEach(entry -> updateVisibility(entry, before));
            }
        });
        registrations.values().removeIf(Map::isEmpty);
    }

    private void updateVisibility(Entry registration, Map<String, Wall> writersBefore) {
        boolean wasShown = isShown(registration, writersBefore);
        boolean isShown = isShown(registration, writers);
        if (isShown && !wasShown) {
            hiddenRegistrations--;
            show(registration.key(), registration);
        } else if (wasShown && !isShown) {
            hiddenRegistrations++;
            show(registration.key(), null);
        }
    }
}
