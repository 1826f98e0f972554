package mumbai.gossip.protocol;

/**
 * The policy of a clean stop: when the node leaves. {@code docs/guarantees.md} describes it for
 * users. It has no rule for new writes, because the library queues them for the next start.
 */
final class Stop {
    /** The wait for confirmations that are still in flight when the handoff ends, in milliseconds. */
    private static final long GRACE = 250;

    private Mono deadline = Mono.NEVER;
    private Mono graceEnd = Mono.NEVER;

    /** What a stopping node is waiting for. */
    enum Awaiting {
        /** Entries have yet to be sent or acknowledged. */
        HANDOFF,
        /** The handoff is over, but a live member may be about to confirm a write. */
        CONFIRMATION,
        NOTHING
    }

    /** Makes the node leave by {@code latest}, unless it has an earlier deadline. */
    void limit(Mono latest) {
        deadline = deadline.min(latest);
    }

    /** Decides whether the node leaves now. */
    boolean isOver(Mono now, Awaiting awaiting) {
        return now.hasReached(deadline)
                || switch (awaiting) {
                    case HANDOFF -> false;
                    case CONFIRMATION -> {
                        graceEnd = graceEnd.min(now.plus(GRACE));
                        yield now.hasReached(graceEnd);
                    }
                    case NOTHING -> true;
                };
    }

    /** Returns the next time at which {@link #isOver} can change without any input. */
    Mono wake(Mono now) {
        return now.isBefore(graceEnd) ? graceEnd.min(deadline) : deadline;
    }
}
