package mumbai.gossip.protocol;

/** The events of a stop that a runtime also reports when its process exits without one. */
public final class StopEvents {
    /** Reported if the node leaves although its peers may lack a write. */
    public static final Event UNCONFIRMED = new Event.NetworkWarning(Warning.UNACKNOWLEDGED_WRITES.text());

    private StopEvents() {}
}
