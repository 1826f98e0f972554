package mumbai.gossip;

import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;
import mumbai.gossip.protocol.Event;
import mumbai.gossip.protocol.Status.MemberStatus;
import mumbai.gossip.runtime.UdpNode;
import mumbai.gossip.wire.Entry;

/**
 * The members and registrations that listeners know from a previous run, and that the current run has not found yet.
 * Every run starts without any, but reporting them all as removed would make listeners clean up after healthy peers.
 *
 * <p>One that returns unchanged is still reported, because the application may have read the node while it was missing.
 */
final class Carryover {
    /** A run looks for the members of the previous run for this many milliseconds. */
    private final long failureTimeout;
    /** By address. */
    private final Map<String, MemberStatus> members = new LinkedHashMap<>();
    /** By key. */
    private final Map<String, Entry> registrations = new LinkedHashMap<>();

    Carryover(long failureTimeout) {
        this.failureTimeout = failureTimeout;
    }

    /** Adds the last view of a run that has ended. What that run had not found yet stays. */
    synchronized void addViewOf(UdpNode ended) {
        ended.status().members().forEach(member -> members.put(member.address(), member));
        for (Entry entry : ended.visibleEntries().values()) {
            if (entry.registered()) {
                registrations.put(entry.key(), entry);
            }
        }
    }

    /** Returns the events that tell listeners of an event of the current run. */
    synchronized List<Event> continueWith(Event event) {
        return switch (event) {
            case Event.KeyChanged change -> List.of(continueKey(change));
            case Event.MemberChanged change -> continueMember(change);
            case Event.Restarted _,
                    Event.EntryChanged _,
                    Event.IdConflict _,
                    Event.ClockSkew _,
                    Event.SeedSilent _,
                    Event.NetworkWarning _,
                    Event.Synchronized _ -> List.of(event);
        };
    }

    private Event continueKey(Event.KeyChanged change) {
        Entry known = registrations.remove(change.key());
        return known == null ? change : new Event.KeyChanged(change.key(), known, change.after());
    }

    private List<Event> continueMember(Event.MemberChanged change) {
        MemberStatus known = members.remove(change.address());
        if (known == null) {
            return List.of(change);
        }
        if (!known.id().equals(change.id())) {
            // Another node has taken over the address.
            return List.of(removal(known), change);
        }
        return List.of(new Event.MemberChanged(change.id(), change.address(), known.state(), change.to()));
    }

    /** Gives up on what the run should have found by now, and returns the removals. */
    synchronized List<Event> expire(UdpNode.Progress progress) {
        List<Event> removals = new ArrayList<>();
        boolean isOverdue = progress.uptime() > failureTimeout;
        if (isOverdue) {
            members.values().forEach(member -> removals.add(removal(member)));
            members.clear();
        }

        boolean hasNothingToLoad = progress.isLoaded() || (isOverdue && progress.isAlone());
        if (hasNothingToLoad && !registrations.isEmpty()) {
            removals.addAll(expireRegistrations());
        }
        return removals;
    }

    /** Keeps only the registrations whose writers may still answer. */
    private List<Event> expireRegistrations() {
        Set<String> awaited = members.values().stream().map(MemberStatus::id).collect(Collectors.toSet());
        List<Event> removals = new ArrayList<>();
        for (Entry entry : List.copyOf(registrations.values())) {
            if (!awaited.contains(entry.sourceNode())) {
                registrations.remove(entry.key());
                removals.add(new Event.KeyChanged(entry.key(), entry, /* after= */ null));
            }
        }
        return removals;
    }

    private static Event removal(MemberStatus member) {
        return new Event.MemberChanged(member.id(), member.address(), member.state(), /* to= */ null);
    }
}
