package mumbai.gossip.protocol;

/** The state of a member. */
public enum State {
    ALIVE,
    SUSPECT,
    DEAD
}
