package mumbai.gossip.protocol;

/** The events by which a runtime learns the result of a stop. */
public final class StopEvents {
    /** Reported if the node leaves although its peers may lack a write. */
    public static final Event UNCONFIRMED = new Event.NetworkWarning(Warning.UNACKNOWLEDGED_WRITES.text());

    private StopEvents() {}
}
