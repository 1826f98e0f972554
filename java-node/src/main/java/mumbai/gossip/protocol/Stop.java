package mumbai.gossip.protocol;

/**
 * The policy of a clean stop: when the node leaves. {@code docs/guarantees.md} describes it for
 * users. It has no rule for new writes, because the library queues them for the next start.
 */
final class Stop {
    /** The five seconds of MGP1-REC-002. With a longer timeout, the node only finishes what it began before then. */
    private static final long OVERTIME_AFTER = 5_000;

    private final Mono overtime;
    private Mono deadline = Mono.NEVER;

    Stop(Mono now) {
        overtime = now.plus(OVERTIME_AFTER);
    }

    /** Returns whether missing writes no longer keep the node. */
    boolean isInOvertime(Mono now) {
        return now.hasReached(overtime);
    }

    /** Makes the node leave by {@code latest}, unless it has an earlier deadline. */
    void limit(Mono latest) {
        deadline = deadline.min(latest);
    }

    boolean isTimeUp(Mono now) {
        return now.hasReached(deadline);
    }

    /** Returns the next time at which the stop can end without any input. */
    Mono wake(Mono now) {
        return isInOvertime(now) ? deadline : overtime.min(deadline);
    }
}
