package mumbai.gossip.runtime;

import java.text.MessageFormat;
import java.util.ResourceBundle;
import java.util.logging.Logger;

/**
 * A log whose warnings and errors survive the JVM's shutdown. {@code java.util.logging} removes its
 * handlers in a shutdown hook, which runs concurrently with the hook that stops a node. From then on,
 * this log also writes to standard error.
 */
public final class ShutdownSafeLogger implements System.Logger {
    private final System.Logger logger;

    /** A log with the name of a class. */
    public ShutdownSafeLogger(Class<?> of) {
        logger = System.getLogger(of.getName());
    }

    @Override
    public String getName() {
        return logger.getName();
    }

    @Override
    public boolean isLoggable(Level level) {
        return logger.isLoggable(level) || needsStandardError(level);
    }

    @Override
    public void log(Level level, ResourceBundle bundle, String message, Throwable thrown) {
        logger.log(level, bundle, message, thrown);
        if (needsStandardError(level)) {
            print(level, thrown == null ? message : message + ": " + thrown);
        }
    }

    @Override
    public void log(Level level, ResourceBundle bundle, String format, Object... parameters) {
        logger.log(level, bundle, format, parameters);
        if (needsStandardError(level)) {
            print(
                    level,
                    parameters == null || parameters.length == 0 ? format : MessageFormat.format(format, parameters));
        }
    }

    private void print(Level level, String message) {
        System.err.println(level + " " + getName() + ": " + message);
    }

    /** Call this after logging, so that a race with the removal of the handlers repeats a line instead of losing it. */
    private boolean needsStandardError(Level level) {
        return level.getSeverity() >= Level.WARNING.getSeverity() && isShuttingDown() && !hasHandler();
    }

    private boolean hasHandler() {
        for (Logger named = Logger.getLogger(getName()); named != null; named = named.getParent()) {
            if (named.getHandlers().length > 0) {
                return true;
            }
        }
        return false;
    }

    /** The JVM reveals its shutdown only by refusing to change its hooks. */
    private static boolean isShuttingDown() {
        try {
            // A running thread is not a waiting hook, so this removes nothing.
            Runtime.getRuntime().removeShutdownHook(Thread.currentThread());
            return false;
        } catch (IllegalStateException e) {
            return true;
        } catch (SecurityException e) {
            return false;
        }
    }
}
