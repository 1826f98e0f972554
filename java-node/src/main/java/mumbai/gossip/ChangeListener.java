package mumbai.gossip;

/** Gets changes, one after the other, in a thread of its own. */
@FunctionalInterface
public interface ChangeListener<T> {
    /** Handles the next change. An exception is logged and does not end the subscription. */
    void changed(T change);

    /**
     * Reports that this listener was too slow: changes are missing between the last one and the
     * next. Read the members or keys again. Unless overridden, this is a warning in the log.
     */
    default void missed(long changes) {
        System.getLogger(ChangeListener.class.getName())
                .log(System.Logger.Level.WARNING, "a listener was too slow and missed " + changes + " changes");
    }

    /**
     * Reports that the node has failed, which ends this subscription. Start the node again, and
     * subscribe again. Unless overridden, this is a warning in the log.
     */
    default void failed(IllegalStateException reason) {
        System.getLogger(ChangeListener.class.getName()).log(System.Logger.Level.WARNING, reason.getMessage());
    }
}
