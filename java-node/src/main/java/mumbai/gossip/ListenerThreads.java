package mumbai.gossip;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executor;
import java.util.concurrent.SynchronousQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/** Runs one node's listeners, with a thread for each listener that is busy. */
final class ListenerThreads implements Executor {
    /** Idle threads exit quickly, so there is nothing to shut down or restart with the node. */
    private static final long IDLE_MILLIS = 50;

    private final Set<Thread> threads = ConcurrentHashMap.newKeySet();
    private final ThreadPoolExecutor pool = new ThreadPoolExecutor(
            0, Integer.MAX_VALUE, IDLE_MILLIS, TimeUnit.MILLISECONDS, new SynchronousQueue<>(), this::newThread);

    private Thread newThread(Runnable work) {
        Thread thread = new Thread(work, "mumbai-gossip-changes");
        thread.setDaemon(true);
        threads.add(thread);
        return thread;
    }

    /** Throws {@link OutOfMemoryError} if the system refuses a thread. */
    @Override
    public synchronized void execute(Runnable task) {
        // This also removes the threads that were refused. The monitor ensures that none is about to start.
        threads.removeIf(thread -> !thread.isAlive());
        pool.execute(task);
    }

    /** Waits for the threads to exit. A listener may call this, so the caller's thread is skipped. */
    void awaitIdle(long timeoutNanos) {
        long begin = System.nanoTime();
        // Idle threads exit at once.
        pool.setKeepAliveTime(0, TimeUnit.MILLISECONDS);
        try {
            for (Thread thread : threads) {
                if (!thread.equals(Thread.currentThread())) {
                    TimeUnit.NANOSECONDS.timedJoin(thread, timeoutNanos - (System.nanoTime() - begin));
                }
            }
        } catch (InterruptedException _) {
            Thread.currentThread().interrupt();
        } finally {
            pool.setKeepAliveTime(IDLE_MILLIS, TimeUnit.MILLISECONDS);
        }
    }
}
