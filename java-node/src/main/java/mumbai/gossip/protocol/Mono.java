package mumbai.gossip.protocol;

/**
 * An instant on this node's monotonic clock. Durations are plain {@code long} milliseconds, so the
 * compiler rejects code that mixes them up with a {@code Mono} or a {@link Wall}.
 */
record Mono(long millis) implements Comparable<Mono> {
    /** The due time of something that is due at once. */
    static final Mono ALWAYS = new Mono(Long.MIN_VALUE / 2);
    /** The due time of something that is not scheduled. */
    static final Mono NEVER = new Mono(Long.MAX_VALUE);

    Mono plus(long duration) {
        return new Mono(millis + duration);
    }

    Mono minus(long duration) {
        return new Mono(millis - duration);
    }

    /** Returns the milliseconds from {@code earlier} to this instant. */
    long since(Mono earlier) {
        return millis - earlier.millis;
    }

    boolean isBefore(Mono other) {
        return millis < other.millis;
    }

    boolean isAfter(Mono other) {
        return millis > other.millis;
    }

    boolean hasReached(Mono due) {
        return millis >= due.millis;
    }

    Mono min(Mono other) {
        return isAfter(other) ? other : this;
    }

    Mono max(Mono other) {
        return isBefore(other) ? other : this;
    }

    @Override
    public int compareTo(Mono other) {
        return Long.compare(millis, other.millis);
    }
}
