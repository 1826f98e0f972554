package mumbai.gossip.protocol;

import com.fasterxml.jackson.databind.JsonNode;
import java.util.HashSet;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Consumer;
import mumbai.gossip.config.Parameter;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.Message.Skip;
import mumbai.gossip.wire.Reason;
import mumbai.gossip.wire.RefusedException;

/** Applies local writes and received entries to the store, and broadcasts what changed it. */
final class Replica {
    private final Config config;
    private final Store store;
    private final VisibleEntries visible;
    private final Members members;
    private final Outbox outbox;
    private final Handover handover;
    private final Counters counters;
    private final Consumer<Event> events;
    /** The registrations that this node wrote since its start. */
    private final Map<String, Entry> registrations = new LinkedHashMap<>();
    /** Keys whose entry names this node as writer, but was received: an earlier run wrote it. */
    private final Set<String> inherited = new HashSet<>();

    private final Broadcast broadcast;

    Replica(
            Config config,
            Store store,
            VisibleEntries visible,
            Members members,
            Outbox outbox,
            Handover handover,
            Counters counters,
            Consumer<Event> events,
            long now) {
        this.config = config;
        this.store = store;
        this.visible = visible;
        this.members = members;
        this.outbox = outbox;
        this.handover = handover;
        this.counters = counters;
        this.events = events;
        this.broadcast = new Broadcast(config, now);
    }

    /** Merges received entries; returns whether one was new. */
    boolean merge(List<Entry> entries, boolean toBroadcast, List<Skip> skipped, Now now) {
        boolean wasNew = false;
        for (Entry entry : entries) {
            try {
                if (store.merge(entry, now.wall())) {
                    wasNew = true;
                    if (entry.sourceNode().equals(config.nodeId())) {
                        inherited.add(entry.key());
                    } else {
                        registrations.remove(entry.key());
                        inherited.remove(entry.key());
                    }
                    events.accept(new Event.EntryChanged(entry.key(), entry.deleted()));
                    broadcast.add(entry, toBroadcast, now.mono());
                }
            } catch (RefusedException e) {
                skipped.add(new Skip(entry.key(), e.reason()));
            }
        }
        return wasNew;
    }

    void write(String key, JsonNode value, boolean registered, Now now) throws RefusedException {
        // Others hide registrations from before the start of their writer (MGP1-LEA-003).
        long start = members.ownUpdated();
        boolean isLate =
                registered && start > now.wall() && start <= now.wall() + config.get(Parameter.MAX_FUTURE_SKEW);
        written(store.write(key, value, registered, isLate ? start : now.wall()), now);
    }

    /** Deletes the registrations of this run. */
    void endRegistrations(Now now) {
        for (String key : List.copyOf(registrations.keySet())) {
            registrations.remove(key);
            renew(key, now);
        }
    }

    void delete(String key, Now now) throws RefusedException {
        if (!visible.byKey().containsKey(key)) {
            throw new RefusedException(Reason.ENTRY_UNKNOWN);
        }
        written(store.delete(key, now.wall()), now);
    }

    private void written(Entry entry, Now now) {
        inherited.remove(entry.key());
        registrations.remove(entry.key());
        if (entry.registered()) {
            registrations.put(entry.key(), entry);
        }
        handover.wrote(entry, now.mono());
        broadcast.add(entry, true, now.mono());
    }

    /**
     * Writes the entries again that others skip because the wall clock was ahead. Those that others
     * have written since were replaced in an exchange (MGP1-REC-007, MGP1-REC-012).
     *
     * @param isRight whether the clock is right: only then it touches those of other writers
     */
    void writeAgain(boolean isRight, Now now) {
        for (Entry entry : store.all().stream()
                .filter(held -> store.isAhead(held, now.wall()))
                .toList()) {
            boolean isOwn = entry.sourceNode().equals(config.nodeId());
            try {
                if (!entry.registered() && (isOwn || isRight)) {
                    written(store.writeAgain(entry, now.wall()), now);
                } else if (isRight && !isOwn) {
                    store.forget(entry.key());
                }
            } catch (RefusedException e) {
                counters.add(e.reason());
            }
        }
        store.findLatest();
    }

    /** Whether there are entries that others may lack. */
    boolean hasRecent(long now) {
        return broadcast.hasRecent(now);
    }

    /** Drops expired entries, and renews registrations (MGP1-STO-015 to MGP1-STO-017). */
    void update(Now now) {
        store.expire(now.wall());
        for (Entry entry : List.copyOf(registrations.values())) {
            if (now.wall() - entry.timestamp() > config.get(Parameter.TOMBSTONE_RETENTION) / 2
                    || store.isAhead(entry, now.wall())) {
                renew(entry.key(), now);
            }
        }
        if (!inherited.isEmpty() && members.holdsOwnId()) {
            List.copyOf(inherited).forEach(key -> renew(key, now));
            inherited.clear();
        }
    }

    /** Writes a registration of this run again, or deletes one of an earlier run. */
    private void renew(String key, Now now) {
        Entry own = registrations.get(key);
        Entry held = store.get(key);
        try {
            if (own != null) {
                write(key, own.value(), true, now);
            } else if (held != null && held.registered()) {
                written(store.deleteEarlier(held, now.wall()), now);
            }
        } catch (RefusedException e) {
            counters.add(e.reason());
        }
    }

    /** Sends the broadcast that is due; returns when the next one is. */
    long broadcast(long now) {
        for (Entry entry : handover.beginRound(now)) {
            if (store.get(entry.key()) == entry) {
                broadcast.add(entry, true, now);
            }
        }
        return broadcast.send(members, outbox, now);
    }

    List<Entry> recent(long now) {
        return broadcast.recent(store, now);
    }
}
