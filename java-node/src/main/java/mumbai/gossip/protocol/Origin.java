package mumbai.gossip.protocol;

import mumbai.gossip.wire.Message;

/** How the {@code address} in a message relates to the UDP source of its datagram (chapter 17). */
enum Origin {
    /** The two addresses are equal. */
    DIRECT,
    /** They differ, as behind NAT, but the message has a secret that proves its address. */
    TRANSLATED,
    /** They differ, and anyone could have written the message. */
    UNPROVEN;

    /** Decides the origin of a message. The secret is a ping id or a run (MGP1-NET-002). */
    static Origin classify(Message message, String udpSource, Probes probes, Members members) {
        if (message.address().equals(udpSource)) {
            return DIRECT;
        }
        boolean isProven = message.type() == Message.Type.PONG
                ? message.address().equals(probes.target(message.body().pingId()))
                : members.hasRun(message.address(), message.run());
        return isProven ? TRANSLATED : UNPROVEN;
    }

    /**
     * Returns whether a message from a verified sender shows that the sender is reachable. A node
     * behind NAT may still send after its published address has stopped working, so only its
     * answers count (MGP1-NET-004).
     */
    boolean isSignOfLife(Message message) {
        return this == DIRECT || message.type() == Message.Type.PONG;
    }
}
