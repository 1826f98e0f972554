package mumbai.gossip.protocol;

/** Whether a peer has accepted this node as a member (MGP1-LIV-014). */
sealed interface Join {
    /** No peer has accepted the node yet, so it keeps probing its seeds. A new seed leads back to this state. */
    record Probing() implements Join {}

    /** A peer has answered with heartbeats, which it only sends to members. */
    record Accepted(Mono since) implements Join {}
}
