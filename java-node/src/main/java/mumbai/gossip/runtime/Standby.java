package mumbai.gossip.runtime;

import java.util.ArrayDeque;
import java.util.Queue;

/**
 * A thread that retries the thread starts which the system has refused, as it does at a container's limit on threads.
 * Listeners and the log start their threads on demand, so a shortage delays their work, but loses none of it.
 *
 * <p>Each run of a node has a standby, because no thread can be started once the shortage has begun. All standbys share
 * the refused starts. A standby exits when it has been <em>released</em> and no refused start is left.
 */
public final class Standby {
    private static final System.Logger LOGGER = new BackgroundLogger(Standby.class);
    private static final RateLimitedLog SHORTAGES = new RateLimitedLog(LOGGER, /* pauseSeconds= */ 60);

    /** The JVM prints a warning for each refused start, so retries must not be frequent. */
    private static final long RETRY_MILLIS = 250;
    /** How long a stop waits for the standby, which stays for as long as a shortage lasts. */
    private static final long EXIT_GRACE_MILLIS = 200;

    /** Its monitor also guards {@link #standbys} and {@link #isReleased}. */
    private static final Queue<Runnable> REFUSED = new ArrayDeque<>();

    private static int standbys;

    private final NodeThread thread = new NodeThread(this::run, "mumbai-gossip-standby");
    private boolean isReleased;

    private Standby() {}

    /**
     * Starts a standby.
     *
     * @throws OutOfMemoryError if the system refuses its thread
     */
    public static Standby start() {
        Standby standby = new Standby();
        standby.thread.setDaemon(true);
        synchronized (REFUSED) {
            standby.thread.start();
            standbys++;
        }
        return standby;
    }

    /**
     * Runs an action that starts a thread. If the system refuses the thread, a standby repeats the action until it
     * succeeds. Pass the same object each time, and make it harmless to repeat.
     */
    public static void startOrRetry(Runnable start) {
        synchronized (REFUSED) {
            if (standbys > 0 && REFUSED.contains(start)) {
                return;
            }
        }

        if (!attempt(start)) {
            synchronized (REFUSED) {
                if (!REFUSED.contains(start)) {
                    REFUSED.add(start);
                }
                REFUSED.notifyAll();
            }
        }
    }

    /** Returns false if the action was refused a thread, which the JVM reports as a lack of memory. */
    private static boolean attempt(Runnable start) {
        try {
            start.run();
            return true;
        } catch (OutOfMemoryError _) {
            return false;
        }
    }

    /** Waits until a refused thread start is worth another attempt. */
    public static void pause() throws InterruptedException {
        Thread.sleep(RETRY_MILLIS);
    }

    /** Lets the thread exit once no refused start is left, and waits briefly for that. */
    public void release() {
        synchronized (REFUSED) {
            isReleased = true;
            REFUSED.notifyAll();
        }

        try {
            thread.join(EXIT_GRACE_MILLIS);
        } catch (InterruptedException _) {
            Thread.currentThread().interrupt();
        }
    }

    private void run() {
        try {
            for (Runnable start = next(); start != null; start = next()) {
                while (!attempt(start)) {
                    pause();
                }
                attempt(Standby::warn);
            }
        } catch (InterruptedException e) {
            throw new AssertionError("a NodeThread ignores interrupts", e);
        }
    }

    private static void warn() {
        SHORTAGES.warn(() -> "changes or log lines were delayed because no thread could be started; "
                + "check the process's limits on threads and memory");
    }

    /** Waits for a refused start. Returns null if the thread can exit. */
    private Runnable next() throws InterruptedException {
        synchronized (REFUSED) {
            while (REFUSED.isEmpty()) {
                if (isReleased) {
                    standbys--;
                    return null;
                }
                REFUSED.wait();
            }
            return REFUSED.remove();
        }
    }
}
