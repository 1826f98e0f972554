package mumbai.gossip.protocol;

/**
 * How long a library's reads wait for a loading node, instead of saying that a key is missing. A
 * wait does not begin again for a peer that answers late.
 *
 * @param until when a read that may guess answers from the store
 * @param limit when any other read fails
 */
record LoadWait(Mono until, Mono limit) {
    /** The wait for a first answer, in milliseconds. A first node must be usable while other seeds are down. */
    private static final long FIRST_ANSWER = 3_000;
    /** The wait for further progress, which outlasts a failed exchange and the start of the next. */
    private static final long PATIENCE = 10_000;
    /** The whole wait. Application servers often give up on a request after 30 seconds. */
    private static final long LONGEST = 25_000;

    static LoadWait begin(Mono now) {
        return new LoadWait(now.plus(FIRST_ANSWER), now.plus(LONGEST));
    }

    /** Returns the extended wait, unless it is over. */
    LoadWait afterProgress(Mono now) {
        return now.isBefore(until) ? new LoadWait(limit.min(now.plus(PATIENCE)), limit) : this;
    }

    /** Returns the plan of a read whose answer the rest of the load could change. */
    ReadPlan plan(boolean mayGuess, Mono now) {
        Mono end = mayGuess ? until : limit;
        if (now.isBefore(end)) {
            return new ReadPlan.Wait(end.millis());
        }
        return mayGuess ? new ReadPlan.Guess() : new ReadPlan.Fail();
    }
}
