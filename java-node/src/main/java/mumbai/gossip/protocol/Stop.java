package mumbai.gossip.protocol;

/**
 * The policy of a clean stop: when the node leaves. {@code rust-node/proto/src/protocol/stop.rs}
 * states the rules for all three nodes.
 *
 * <p>A stop that lasts longer than five seconds is in <em>overtime</em>. The node then waits for confirmations only
 * while they keep arriving, and <em>gives up</em> otherwise. It never waits beyond its deadline. A stop that
 * <em>needs progress</em> ends as soon as the node gives up, even if the handoff is unfinished.
 */
final class Stop {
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
    /** Whether a version 0 node has written in overtime, so that confirmations may never end. */
    private boolean hasSteadyWriter;
    /** Whether only confirmations keep the node in overtime. */
    private boolean needsProgress;
    /** The node leaves by then, whatever it is waiting for. */
    private Mono deadline = Mono.NEVER;

    Stop(Mono now) {
        overtime = now.plus(OVERTIME_AFTER);
        givesUp = overtime;
    }

    /** Extends the wait if the number of unconfirmed entries has fallen. */
    void trackProgress(Mono now, int stillUnconfirmed) {
        if (stillUnconfirmed < unconfirmed) {
            givesUp = now.plus(PATIENCE);
        }
        unconfirmed = stillUnconfirmed;
    }

    /** Records a new entry from a version 0 node, which cannot be its witness. */
    void onLegacyWrite(Mono now) {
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
    boolean isOver(Mono now, boolean hasUnsentEntries) {
        boolean isOutOfTime = now.hasReached(deadline) || (needsProgress && hasGivenUp(now));
        // The writes of peers can keep the queue from ever being empty.
        boolean isConfirmedInOvertime = now.hasReached(overtime) && unconfirmed == 0;
        return !hasUnsentEntries || isOutOfTime || isConfirmedInOvertime;
    }

    /** Returns the next time at which {@link #isOver} can change without any input. */
    Mono wake(Mono now) {
        return hasGivenUp(now) ? deadline : givesUp.min(deadline);
    }
}
