package mumbai.gossip.protocol;

/** What a library does with a read or a deletion. See {@link Machine#planRead}. */
public sealed interface ReadPlan {
    /** Answer from the store. */
    record Answer() implements ReadPlan {}

    /**
     * Wait until the plan changes.
     *
     * @param until the monotonic time at which it changes without any input
     */
    record Wait(long until) implements ReadPlan {}

    /** Report that the node cannot tell which keys exist. */
    record Fail() implements ReadPlan {}
}
