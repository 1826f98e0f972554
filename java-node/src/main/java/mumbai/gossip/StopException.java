package mumbai.gossip;

import java.util.List;
import mumbai.gossip.protocol.StopEvents;
import org.jspecify.annotations.Nullable;

/**
 * Thrown by a stop that may have lost writes. The node has stopped all the same, and its port and directory are free.
 * The node object still has the writes, so remove the cause, and then start and stop it again.
 */
public final class StopException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    /** The keys of the lost writes. */
    private final String[] keys;

    private StopException(String message, List<String> keys, @Nullable Throwable saveFailure) {
        super(message, saveFailure);
        this.keys = keys.toArray(String[]::new);
    }

    /** The entries are unconfirmed, and neither the last snapshot nor the journal has saved them. */
    static StopException unsaved(List<String> keys, Throwable cause) {
        return new StopException(
                "recent writes are lost: no peer confirmed them, and the state could not be saved: "
                        + cause.getMessage()
                        + "; free space or fix the directory, then start and stop the node again, or repeat the writes",
                keys,
                cause);
    }

    /** No peer has confirmed these writes, and the node has no state directory. */
    static StopException unconfirmed(List<String> keys) {
        String message = StopEvents.describeLostWrites(keys, "start and stop this node again");
        return new StopException(message, keys, /* saveFailure= */ null);
    }

    /**
     * Returns the keys that this node wrote or deleted, and that no peer ever confirmed.
     *
     * @return the keys, sorted. After a failed save, there may be none
     */
    public List<String> keys() {
        return List.of(keys);
    }

    /** {@return whether the last save to the state directory failed} The cause of this exception then says why. */
    public boolean hasSaveFailed() {
        return getCause() != null;
    }
}
