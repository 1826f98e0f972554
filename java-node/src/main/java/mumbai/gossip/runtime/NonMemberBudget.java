package mumbai.gossip.runtime;

/**
 * Limits datagrams from addresses that are not members to a quarter of the processing time. It is a token bucket whose
 * tokens are nanoseconds.
 */
final class NonMemberBudget {
    /** The budget grows by one nanosecond for this many that pass. */
    private static final int SHARE = 4;
    /** The unused time that is kept, in nanoseconds, because a whole cluster may answer at once. */
    private static final long CAPACITY = 1_000_000_000;

    private long left = CAPACITY;
    private long lastRefill;

    /** Starts with a full budget. All times are nanoseconds of the monotonic clock. */
    NonMemberBudget(long now) {
        this.lastRefill = now;
    }

    /** Refills the budget, and returns whether there is time for one more datagram. */
    boolean isLeft(long now) {
        left = Math.min(CAPACITY, left + (now - lastRefill) / SHARE);
        lastRefill = now;
        return left > 0;
    }

    void spend(long nanoseconds) {
        left -= nanoseconds;
    }
}
