package mumbai.gossip;

import mumbai.gossip.runtime.ShutdownSafeLogger;

/**
 * Receives changes one at a time and in order. A listener may block, write or stop the node.
 *
 * @param <T> the type of the changes
 */
@FunctionalInterface
public interface ChangeListener<T> {
    /**
     * Handles a change. If this throws, the exception is logged and the subscription continues.
     *
     * @param change the change
     */
    void changed(T change);

    /**
     * Reports that a key has changed to a value that a typed listener cannot read, in place of a call to
     * {@link #changed}. For example, a service in maintenance has a string instead of its address, so stop
     * using the key's previous value. The default implementation logs an error.
     *
     * @param reason an exception that names the key
     */
    default void unreadable(ValueTypeException reason) {
        new ShutdownSafeLogger(ChangeListener.class)
                .log(
                        System.Logger.Level.ERROR,
                        reason.getMessage() + "; skipping the change; override ChangeListener.unreadable to handle it");
    }

    /**
     * Reports that this listener fell more than 10,000 changes behind. Read the keys or members again
     * to catch up. The default implementation logs a warning.
     *
     * @param changes how many changes were dropped
     */
    default void missed(long changes) {
        new ShutdownSafeLogger(ChangeListener.class)
                .log(System.Logger.Level.WARNING, "a listener was too slow and missed " + changes + " changes");
    }

    /**
     * Reports that the node has failed, which ends the subscription. Start the node and subscribe
     * again. The default implementation logs a warning.
     *
     * @param reason an exception whose cause is the node's failure
     */
    default void failed(IllegalStateException reason) {
        new ShutdownSafeLogger(ChangeListener.class).log(System.Logger.Level.WARNING, reason.getMessage());
    }
}
