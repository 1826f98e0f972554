package mumbai.gossip.protocol;

import org.jspecify.annotations.Nullable;

/** How far a node has come in stopping. It is independent of {@link Bootstrap}. */
sealed interface Shutdown {
    /** The node has not been asked to stop. */
    record Running() implements Shutdown {}

    /**
     * The node is retransmitting its last writes before it leaves.
     *
     * @param stop decides when the node leaves, or is null if the caller of {@link Machine#leave} does
     */
    record HandingOff(Handoff handoff, @Nullable Stop stop) implements Shutdown {}

    /** The node has sent its leave message, and sends nothing more (MGP1-LIV-019). */
    record Left() implements Shutdown {}
}
