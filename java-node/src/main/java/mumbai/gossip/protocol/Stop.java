package mumbai.gossip.protocol;

/**
 * The policy of a clean stop: when the node leaves. {@code docs/guarantees.md} describes it for
 * users. It has no rule for new writes, because the library queues them for the next start.
 */
final class Stop {
    /** The wait for confirmations that are still in flight when the handoff ends in overtime, in milliseconds. */
    private static final long GRACE = 250;
    /** The five seconds of MGP1-REC-002. With a longer timeout, the node only finishes what it began before then. */
    private static final long OVERTIME_AFTER = 5_000;

    private final Mono overtime;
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

    Stop(Mono now) {
        overtime = now.plus(OVERTIME_AFTER);
    }

    /** Returns whether unconfirmed entries no longer keep the node. */
    boolean isInOvertime(Mono now) {
        return now.hasReached(overtime);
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
        Mono wake = isInOvertime(now) ? deadline : overtime.min(deadline);
        return now.isBefore(graceEnd) ? graceEnd.min(wake) : wake;
    }
}
