package mumbai.gossip;

/** Thrown by a stop that has lost writes. The node has stopped all the same, and its port and directory are free. */
public final class StopException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    private StopException(String message, Throwable cause) {
        super(message, cause);
    }

    /** The entries are unconfirmed, and the last save has failed. */
    static StopException unsaved(Throwable cause) {
        return new StopException(
                "recent writes are lost: no peer confirmed them, and the state could not be saved: "
                        + cause.getMessage()
                        + "; free space or fix the directory, then start and stop the node again, or repeat the writes",
                cause);
    }
}
