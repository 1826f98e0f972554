package mumbai.gossip.protocol;

/** A problem that the operator should know about, with the template of its message. */
enum Warning {
    UNREACHABLE("peers ignore this node because they cannot reach it at %s: "
            + "check Builder.advertise, port mappings and firewalls; "
            + "if its container was replaced, "
            + "run `conntrack -D -p udp --dport PORT` on the host for the published port; "
            + "if the address is reachable, upgrade the peers or raise their Parameter.MAX_MEMBERS"),
    SYNC_STALLED("the initial sync is not finishing: the network may be dropping large datagrams; "
            + "start all nodes with Parameter.MAX_PACKET_SIZE 1150"),
    /** {@link Founding#explainWait} has the whole message. */
    STRANDED("%s"),
    WRONG_SOURCE("ignored entries from %s because they came from %s instead of %s: "
            + "upgrade that node to a release that supports NAT"),
    MEMBER_LIST_FULL("the member list is full with %s members, so %s at %s was refused: "
            + "start all nodes with a larger Parameter.MAX_MEMBERS"),
    STORE_FULL("the store is full with %s entries, so new keys are refused: "
            + "delete some, or start all nodes with a larger Parameter.MAX_ENTRIES"),
    KEEPS_DELETED_KEY("%s at %s keeps sending the key %s, which was deleted long ago, "
            + "so its store differs from this node's: delete the key on that node to end this, "
            + "or upgrade that node to a release with the `archive` profile"),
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
