package mumbai.gossip.runtime;

import java.util.ResourceBundle;

/**
 * A log that is written in a thread of its own, because a handler can block and the protocol must
 * not wait for it.
 */
public final class BackgroundLogger implements System.Logger {
    /** All nodes share this thread. */
    private static final LogThread THREAD = new LogThread();

    private final System.Logger logger;
    private final Caller caller;

    /** What the thread that logs a line does until the line is written. */
    private enum Caller {
        CONTINUES,
        WAITS
    }

    /** A log with the name of a class. */
    public BackgroundLogger(Class<?> of) {
        this(of, Caller.CONTINUES);
    }

    private BackgroundLogger(Class<?> of, Caller caller) {
        this.logger = new ShutdownSafeLogger(of);
        this.caller = caller;
    }

    /**
     * Returns a log whose caller waits up to a second for each line. It suits a start, whose warnings must be written
     * even if the process then exits. A start holds the node's monitor, so calling a handler directly could deadlock.
     */
    static BackgroundLogger awaited(Class<?> of) {
        return new BackgroundLogger(of, Caller.WAITS);
    }

    /** Waits up to a second for the queued lines to be written, and briefly for the thread to exit. */
    public static void flush() {
        try {
            THREAD.awaitWritten();
            THREAD.awaitExit();
        } catch (InterruptedException _) {
            Thread.currentThread().interrupt();
        }
    }

    @Override
    public String getName() {
        return logger.getName();
    }

    @Override
    public boolean isLoggable(Level level) {
        return logger.isLoggable(level);
    }

    @Override
    public void log(Level level, ResourceBundle bundle, String message, Throwable thrown) {
        write(new Line(logger, level, bundle, message, thrown, null));
    }

    @Override
    public void log(Level level, ResourceBundle bundle, String format, Object... parameters) {
        write(new Line(logger, level, bundle, format, null, parameters));
    }

    private void write(Line line) {
        if (!logger.isLoggable(line.level())) {
            return;
        }

        THREAD.add(line);
        if (caller == Caller.WAITS) {
            try {
                THREAD.awaitWritten();
            } catch (InterruptedException _) {
                Thread.currentThread().interrupt();
            }
        }
    }

    /** A message, which formatters name as its own source: they leave out classes of loggers. */
    private record Line(
            System.Logger logger,
            Level level,
            ResourceBundle bundle,
            String text,
            Throwable thrown,
            Object[] parameters)
            implements Runnable {
        @Override
        public void run() {
            long dropped = THREAD.takeDropped();
            if (dropped > 0) {
                logger.log(
                        Level.WARNING,
                        "dropped " + dropped + " log lines because the log handler was too slow or had no thread");
            }

            if (thrown == null) {
                logger.log(level, bundle, text, parameters);
            } else {
                logger.log(level, bundle, text, thrown);
            }
        }
    }
}
