package mumbai.gossip;

import java.util.Iterator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import mumbai.gossip.protocol.Event;
import mumbai.gossip.protocol.State;

/** The changes that did not fit into a listener's queue, merged into one for each key or member. */
final class DroppedChanges {
    /**
     * A key that came and went is still reported, because the application may have read it. Beyond this many changes
     * it is not, so that a listener that blocks forever cannot exhaust the memory.
     */
    private static final int MAX_WITH_CANCELLED = 100_000;

    private final Map<List<String>, Event> bySubject = new LinkedHashMap<>();

    /** Adds a change to a key or a member. */
    void add(Event change) {
        List<String> subject = subject(change);
        Event earlier = bySubject.remove(subject);
        Event merged = earlier == null ? change : merge(earlier, change);
        if (!cancelsOut(merged) || bySubject.size() < MAX_WITH_CANCELLED) {
            bySubject.put(subject, merged);
        }
    }

    boolean isEmpty() {
        return bySubject.isEmpty();
    }

    /** Removes and returns the oldest change. */
    Event remove() {
        Iterator<Event> changes = bySubject.values().iterator();
        Event oldest = changes.next();
        changes.remove();
        return oldest;
    }

    void clear() {
        bySubject.clear();
    }

    private static List<String> subject(Event change) {
        if (change instanceof Event.MemberChanged member) {
            return List.of(member.id(), member.address());
        }
        return List.of(((Event.KeyChanged) change).key());
    }

    private static Event merge(Event earlier, Event later) {
        if (later instanceof Event.MemberChanged member) {
            State from = ((Event.MemberChanged) earlier).from();
            return new Event.MemberChanged(member.id(), member.address(), from, member.to());
        }

        Event.KeyChanged key = (Event.KeyChanged) later;
        return new Event.KeyChanged(key.key(), ((Event.KeyChanged) earlier).before(), key.after());
    }

    private static boolean cancelsOut(Event change) {
        if (change instanceof Event.MemberChanged member) {
            return member.from() == null && member.to() == null;
        }

        Event.KeyChanged key = (Event.KeyChanged) change;
        return key.before() == null && key.after() == null;
    }
}
