package mumbai.gossip.runtime;

import java.util.ResourceBundle;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicLong;

/**
 * A log that is written in a thread of its own, because a handler can block and the protocol must
 * not wait for it.
 */
public final class BackgroundLogger implements System.Logger {
    private static final int CAPACITY = 10_000;
    private static final long IDLE_MILLIS = 20;
    /** The number of lines that found the queue full, and have not been reported yet. */
    private static final AtomicLong DROPPED = new AtomicLong();
    /** All nodes share this thread, which exits when there is nothing to write. */
    private static final ThreadPoolExecutor THREAD = new ThreadPoolExecutor(
            1,
            1,
            IDLE_MILLIS,
            TimeUnit.MILLISECONDS,
            new LinkedBlockingQueue<>(CAPACITY),
            BackgroundLogger::thread,
            (line, full) -> DROPPED.incrementAndGet());

    static {
        THREAD.allowCoreThreadTimeOut(true);
    }

    private final System.Logger logger;

    /** A log with the name of a class. */
    public BackgroundLogger(Class<?> of) {
        this.logger = new ShutdownSafeLogger(of);
    }

    private static Thread thread(Runnable lines) {
        Thread thread = new Thread(lines, "mumbai-gossip-log");
        thread.setDaemon(true);
        return thread;
    }

    /** Waits up to a second for the queued lines to be written, and briefly for the thread to exit. */
    public static void flush() {
        try {
            Thread writer = THREAD.submit(Thread::currentThread).get(1, TimeUnit.SECONDS);
            writer.join(10 * IDLE_MILLIS);
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        } catch (ExecutionException | TimeoutException e) {
            // The handler is blocked, and the lines stay in the queue.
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

    private static void write(Line line) {
        if (line.logger().isLoggable(line.level())) {
            THREAD.execute(line);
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
            long dropped = DROPPED.getAndSet(0);
            if (dropped > 0) {
                logger.log(Level.WARNING, "dropped " + dropped + " log lines because the log handler was too slow");
            }

            if (thrown == null) {
                logger.log(level, bundle, text, parameters);
            } else {
                logger.log(level, bundle, text, thrown);
            }
        }
    }
}
