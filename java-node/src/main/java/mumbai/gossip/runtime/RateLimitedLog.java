package mumbai.gossip.runtime;

import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;

/** Logs warnings that any host can cause: one per pause, with the number of those omitted. */
public final class RateLimitedLog {
    private final System.Logger logger;
    private final long pauseNanos;
    private long lastLogged;
    private long omitted;

    /** Creates a log that writes at most one warning every {@code pauseSeconds}. */
    public RateLimitedLog(System.Logger logger, int pauseSeconds) {
        this.logger = logger;
        this.pauseNanos = TimeUnit.SECONDS.toNanos(pauseSeconds);
        this.lastLogged = System.nanoTime() - pauseNanos;
    }

    /** Logs a warning unless the last warning was too recent. */
    public void warn(Supplier<String> message) {
        warn(message, null);
    }

    void warn(Supplier<String> message, Throwable cause) {
        String line;
        synchronized (this) {
            if (System.nanoTime() - lastLogged < pauseNanos) {
                omitted++;
                return;
            }

            String more = omitted == 0 ? "" : " (" + omitted + " similar warnings were omitted)";
            line = message.get() + more;
            lastLogged = System.nanoTime();
            omitted = 0;
        }

        // Outside the monitor, because the application's log handler can block.
        logger.log(System.Logger.Level.WARNING, line, cause);
    }
}
