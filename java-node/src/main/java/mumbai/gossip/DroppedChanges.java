package mumbai.gossip;

import java.util.LinkedHashMap;
import java.util.List;
import java.util.SequencedMap;
import mumbai.gossip.protocol.Event;
import mumbai.gossip.protocol.State;

/** The changes that did not fit into a listener's queue, merged into one for each key or member. */
final class DroppedChanges {
    /**
     * A key that came and went is still reported, because the application may have read it. Beyond this many changes
     * it is not, so that a listener that blocks forever cannot exhaust the memory.
     */
    private static final int MAX_WITH_CANCELLED = 100_000;

    private final SequencedMap<List<String>, Event.Change> bySubject = new LinkedHashMap<>();

    void add(Event.Change change) {
        List<String> subject = subject(change);
        Event.Change earlier = bySubject.remove(subject);
        Event.Change merged = earlier == null ? change : merge(earlier, change);
        if (!cancelsOut(merged) || bySubject.size() < MAX_WITH_CANCELLED) {
            bySubject.put(subject, merged);
        }
    }

    boolean isEmpty() {
        return bySubject.isEmpty();
    }

    /** Removes and returns the oldest change. */
    Event.Change remove() {
        return bySubject.sequencedValues().removeFirst();
    }

    void clear() {
        bySubject.clear();
    }

    private static List<String> subject(Event.Change change) {
        return switch (change) {
            case Event.MemberChanged member -> List.of(member.id(), member.address());
            case Event.KeyChanged key -> List.of(key.key());
        };
    }

    private static Event.Change merge(Event.Change earlier, Event.Change later) {
        return switch (later) {
            case Event.MemberChanged member -> {
                State from = ((Event.MemberChanged) earlier).from();
                yield new Event.MemberChanged(member.id(), member.address(), from, member.to());
            }
            case Event.KeyChanged key ->
                new Event.KeyChanged(key.key(), ((Event.KeyChanged) earlier).before(), key.after());
        };
    }

    private static boolean cancelsOut(Event.Change change) {
        return switch (change) {
            case Event.MemberChanged member -> member.from() == null && member.to() == null;
            case Event.KeyChanged key -> key.before() == null && key.after() == null;
        };
    }
}
