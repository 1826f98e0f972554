package mumbai.gossip.runtime;

import java.text.MessageFormat;
import java.util.Map;
import java.util.ResourceBundle;
import java.util.concurrent.ConcurrentHashMap;
import java.util.logging.Logger;

/**
 * A log whose warnings and errors survive the JVM's shutdown. {@code java.util.logging} removes its
 * handlers in a shutdown hook, which runs concurrently with the hook that stops a node. From then on,
 * this log also writes to standard error.
 *
 * <p>The same hook resets all levels, so this log remembers the level that the application had chosen.
 */
public final class ShutdownSafeLogger implements System.Logger {
    private static final String LIBRARY = "mumbai.gossip";
    /** Stands in for a logger that is first used during the shutdown. */
    private static final Threshold OF_LIBRARY = new Threshold(LIBRARY, Level.WARNING);

    private static final Map<String, Threshold> THRESHOLDS = new ConcurrentHashMap<>(Map.of(LIBRARY, OF_LIBRARY));

    private final System.Logger logger;
    private final Threshold threshold;

    /** The lowest level, from WARNING up, that a logger accepted before the shutdown. */
    private static final class Threshold {
        final System.Logger logger;
        volatile Level level;

        Threshold(String name, Level inherited) {
            logger = System.getLogger(name);
            level = inherited;
            update();
        }

        void update() {
            Level current = Level.OFF;
            if (logger.isLoggable(Level.WARNING)) {
                current = Level.WARNING;
            } else if (logger.isLoggable(Level.ERROR)) {
                current = Level.ERROR;
            }

            if (current != level && !isShuttingDown()) {
                level = current;
            }
        }
    }

    /** A log with the name of a class. */
    public ShutdownSafeLogger(Class<?> of) {
        threshold = THRESHOLDS.computeIfAbsent(of.getName(), name -> new Threshold(name, OF_LIBRARY.level));
        logger = threshold.logger;
    }

    /** Notes the current levels. A running node calls this regularly, because loggers do not announce a change. */
    static void rememberLevels() {
        THRESHOLDS.values().forEach(Threshold::update);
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
            boolean hasParameters = parameters != null && parameters.length > 0;
            print(level, hasParameters ? MessageFormat.format(format, parameters) : format);
        }
    }

    private void print(Level level, String message) {
        System.err.println(level + " " + getName() + ": " + message);
    }

    /** Call this after logging, so that a race with the removal of the handlers repeats a line instead of losing it. */
    private boolean needsStandardError(Level level) {
        return level.getSeverity() >= threshold.level.getSeverity() && isShuttingDown() && !hasHandler();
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
        } catch (IllegalStateException _) {
            return true;
        } catch (SecurityException _) {
            return false;
        }
    }
}
