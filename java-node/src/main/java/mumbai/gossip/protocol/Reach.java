package mumbai.gossip.protocol;

import java.util.function.Consumer;
import mumbai.gossip.config.Parameter;
import mumbai.gossip.wire.Message;

/** Whether others accept this node, and what to tell its operator. */
final class Reach {
    /** How many gossip intervals a node waits for others to accept it, and for their entries. */
    private static final long PATIENCE = 30;
    /** Milliseconds between two warnings of one kind. */
    private static final long PAUSE = 60_000;
    /** The same for a member list or a store that stays full. */
    private static final long LONG_PAUSE = 600_000;

    private final String address;
    private final long patience;
    private final long maxMembers;
    private final long maxEntries;
    private final Consumer<Event> events;
    /** When this node last had no live member. */
    private long alone;
    /** When a member last answered as to a member, or there was none. */
    private long accepted;

    private long ownWarningDue;
    private long otherWarningDue;
    private long fullWarningDue;
    private long storeWarningDue;

    Reach(Config config, Consumer<Event> events, long now) {
        this.address = config.address();
        this.patience = PATIENCE * config.get(Parameter.GOSSIP_INTERVAL);
        this.maxMembers = config.get(Parameter.MAX_MEMBERS);
        this.maxEntries = config.get(Parameter.MAX_ENTRIES);
        this.events = events;
        this.alone = now;
        this.accepted = now;
    }

    /** Notes that a member has accepted this node. */
    void accepted(long now) {
        accepted = now;
    }

    /** Notes that this node was paused. */
    void postpone(long pause) {
        alone += pause;
        accepted += pause;
    }

    /**
     * Notes that the entries of a member are ignored: it uses an earlier release, and sends from
     * another address than its own.
     */
    void misplaced(Member member, String from, long now) {
        if (now >= otherWarningDue) {
            otherWarningDue = now + PAUSE;
            events.accept(new Event.NetworkWarning("ignored the entries of " + member.id() + ", because they come from "
                    + from + " and not from " + member.address + ": update that node"));
        }
    }

    /** Notes that a node answered for which there is no room (MGP1-LIV-007). */
    void refused(Message message, long now) {
        if (now >= fullWarningDue) {
            fullWarningDue = now + LONG_PAUSE;
            events.accept(new Event.NetworkWarning(
                    "the member list is full with " + maxMembers + " members, so " + message.senderId() + " at "
                            + message.address() + " was refused: start all nodes with a larger --max-members"));
        }
    }

    /** Notes that no new key fits into the store (MGP1-STO-011). */
    void full(long now) {
        if (now >= storeWarningDue) {
            storeWarningDue = now + LONG_PAUSE;
            events.accept(new Event.NetworkWarning(
                    "the store is full with " + maxEntries + " entries, so new keys are refused: "
                            + "delete some, or start all nodes with a larger --max-entries"));
        }
    }

    void check(boolean hasMembers, boolean isSynchronized, long now) {
        if (!hasMembers) {
            alone = now;
            accepted = now;
        }
        boolean isIgnored = now - accepted >= patience;
        if (now >= ownWarningDue && (isIgnored || !isSynchronized && now - alone >= patience)) {
            ownWarningDue = now + PAUSE;
            events.accept(new Event.NetworkWarning(
                    isIgnored
                            ? "the other nodes ignore this one, because they cannot reach it at " + address
                                    + ": check --advertise, port mappings and firewalls;"
                                    + " if they can, update them or raise their --max-members"
                            : "the entries of the cluster do not arrive: the network may lose large datagrams; "
                                    + "start all nodes with --max-packet-size 1150"));
        }
    }
}
