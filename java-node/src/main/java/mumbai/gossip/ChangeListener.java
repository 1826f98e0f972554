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
     * Reports that a key has changed to a value that a typed listener cannot read. For example, a service
     * in maintenance has a string instead of its address. By default, the node logs a warning, and calls
     * {@link #changed} with null as the new value. If you override this method, it replaces that call.
     *
     * @param reason an exception that names the key
     */
    default void unreadable(ValueTypeException reason) {
        reason.markUnhandled();
        new ShutdownSafeLogger(ChangeListener.class)
                .log(System.Logger.Level.WARNING, reason.getMessage() + "; reporting the value as null");
    }

    /**
     * Reports that this listener fell more than 10,000 changes behind. In place of the oldest changes, it
     * then gets one change for each of their keys or members, so it still ends with the node's view.
     * Changes that arrive while reads wait for a loading node do not count. The default implementation
     * logs a warning.
     *
     * @param changes how many changes were merged
     */
    default void missed(long changes) {
        new ShutdownSafeLogger(ChangeListener.class)
                .log(
                        System.Logger.Level.WARNING,
                        "a listener was too slow, so it gets only the latest state for " + changes + " changes");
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
