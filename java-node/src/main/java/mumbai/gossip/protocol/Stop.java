package mumbai.gossip.protocol;

/**
 * The policy of a clean stop: when the node leaves. {@code rust-node/proto/src/protocol/stop.rs}
 * states the rules for all three nodes. This class has no rule for local writes, because the library
 * refuses them during a stop.
 *
 * <p>A stop that lasts longer than five seconds is in <em>overtime</em>. The node then waits for confirmations only
 * while they keep arriving, and <em>gives up</em> otherwise. It never waits beyond its deadline. A stop that
 * <em>needs progress</em> ends as soon as the node gives up, even if the handoff is unfinished.
 */
final class Stop {
    /** The wait for confirmations that are still in flight when the handoff ends in overtime, in milliseconds. */
    private static final long GRACE = 250;
    /** The five seconds of MGP1-REC-002. After that time, a longer stop is in overtime. */
    static final long OVERTIME_AFTER = 5_000;
    /** How long the node waits after a confirmation for the next. A busy peer can be ten seconds behind. */
    private static final long PATIENCE = 15_000;

    /** When overtime begins. */
    private final Mono overtime;
    /** When the node stops waiting for confirmations, unless another one arrives. */
    private Mono givesUp;
    /** The number of unconfirmed entries at the last call of {@link #trackProgress}. */
    private int unconfirmed;
    /** Whether an entry without a witness has arrived in overtime. */
    private boolean hasSteadyWriter;
    /** Whether only confirmations keep the node in overtime. */
    private boolean needsProgress;
    /** The node leaves by then, whatever it is waiting for. */
    private Mono deadline = Mono.NEVER;
    /** When the {@link #GRACE} ends, once it has begun. */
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
        givesUp = overtime;
    }

    /** Extends the wait if the number of unconfirmed entries has fallen. */
    void trackProgress(Mono now, int stillUnconfirmed) {
        if (stillUnconfirmed < unconfirmed && !hasSteadyWriter) {
            givesUp = now.plus(PATIENCE);
            graceEnd = Mono.NEVER;
        }
        unconfirmed = stillUnconfirmed;
    }

    /** Records a new entry without a witness. In overtime, it shows that confirmations may never end. */
    void onNewEntry(Mono now) {
        hasSteadyWriter = now.hasReached(overtime);
    }

    /** Returns whether unconfirmed entries no longer keep the node. */
    boolean hasGivenUp(Mono now) {
        return hasSteadyWriter || now.hasReached(givesUp);
    }

    /** Makes the node leave by {@code latest}, unless it has an earlier deadline. */
    void limit(Mono latest) {
        deadline = deadline.min(latest);
    }

    void requireProgress() {
        needsProgress = true;
    }

    /** Decides whether the node leaves now. */
    boolean isOver(Mono now, Awaiting awaiting) {
        if (now.hasReached(deadline) || (needsProgress && hasGivenUp(now))) {
            return true;
        }

        return switch (awaiting) {
            // The writes of peers can keep the queue from ever being empty.
            case HANDOFF -> now.hasReached(overtime) && unconfirmed == 0;
            case CONFIRMATION -> {
                graceEnd = graceEnd.min(now.plus(GRACE));
                yield now.hasReached(graceEnd);
            }
            case NOTHING -> true;
        };
    }

    /** Returns the next time at which {@link #isOver} can change without any input. */
    Mono wake(Mono now) {
        Mono wake = hasGivenUp(now) ? deadline : givesUp.min(deadline);
        return now.isBefore(graceEnd) ? graceEnd.min(wake) : wake;
    }
}
