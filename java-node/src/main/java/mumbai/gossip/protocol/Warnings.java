package mumbai.gossip.protocol;

import java.util.EnumMap;
import java.util.Map;
import java.util.function.Consumer;

/** Reports warnings at a limited rate. */
final class Warnings {
    private static final long PAUSE_MS = 60_000;
    /** The pause for problems that tend to last, such as a full member list or store. */
    private static final long LONG_PAUSE_MS = 600_000;

    private final Consumer<Event> events;
    private final Map<Warning, Mono> quietUntil = new EnumMap<>(Warning.class);

    Warnings(Consumer<Event> events) {
        this.events = events;
    }

    /** Reports a warning, unless one of its kind was reported recently. */
    void warn(Warning warning, Mono now, Object... details) {
        // An unreachable node cannot sync either, so these two warnings share one rate limit.
        Warning limit = warning == Warning.SYNC_STALLED ? Warning.UNREACHABLE : warning;
        if (now.hasReached(quietUntil.getOrDefault(limit, now))) {
            boolean isLasting = warning == Warning.MEMBER_LIST_FULL
                    || warning == Warning.STORE_FULL
                    || warning == Warning.KEEPS_DELETED_KEY;
            quietUntil.put(limit, now.plus(isLasting ? LONG_PAUSE_MS : PAUSE_MS));
            events.accept(new Event.NetworkWarning(warning.text(details)));
        }
    }
}
