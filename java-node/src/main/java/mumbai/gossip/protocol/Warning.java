package mumbai.gossip.protocol;

/** A problem that the operator should know about, with the template of its message. */
enum Warning {
    UNREACHABLE("the other nodes ignore this one, because they cannot reach it at %s: "
            + "check --advertise, port mappings and firewalls; if they can, update them or raise their --max-members"),
    SYNC_STALLED("the entries of the cluster do not arrive: the network may lose large datagrams; "
            + "start all nodes with --max-packet-size 1150"),
    WRONG_SOURCE("ignored the entries of %s, because they come from %s and not from %s: update that node"),
    MEMBER_LIST_FULL("the member list is full with %s members, so %s at %s was refused: "
            + "start all nodes with a larger --max-members"),
    STORE_FULL("the store is full with %s entries, so new keys are refused: "
            + "delete some, or start all nodes with a larger --max-entries"),
    UNACKNOWLEDGED_WRITES("recent writes may be lost: no peer acknowledged them before shutdown"),
    WRITE_AFTER_LEAVE("a write will not be sent because this node has already left the cluster");

    private final String template;

    Warning(String template) {
        this.template = template;
    }

    String text(Object... details) {
        return template.formatted(details);
    }
}
