package mumbai.gossip.runtime;

import java.util.ArrayDeque;
import java.util.Queue;
import java.util.concurrent.TimeUnit;

/** Writes queued log lines in order, on a thread that exits when there is nothing to write. */
final class LogThread {
    private static final int CAPACITY = 10_000;
    private static final long IDLE_MILLIS = 20;
    /** How long a caller waits for a log handler that may be blocked. */
    private static final long HANDLER_GRACE_NANOS = TimeUnit.SECONDS.toNanos(1);

    /** The line that is being written stays at the head. */
    private final Queue<Runnable> lines = new ArrayDeque<>();

    private final Runnable starting = this::startIfNeeded;
    /** The thread that takes the next line, or null. */
    private Thread writer;

    private long written;
    /** The number of lines that found the queue full, and have not been reported yet. */
    private long dropped;

    synchronized void add(Runnable line) {
        if (lines.size() == CAPACITY) {
            dropped++;
        } else {
            lines.add(line);
        }

        notifyAll();
        Standby.startOrRetry(starting);
    }

    /** Returns how many lines were dropped since the last call. */
    synchronized long takeDropped() {
        long count = dropped;
        dropped = 0;
        return count;
    }

    /** Waits up to a second for the queued lines to be written. A log handler that calls this does not wait. */
    synchronized void awaitWritten() throws InterruptedException {
        long begin = System.nanoTime();
        long target = written + lines.size();
        long remaining = HANDLER_GRACE_NANOS;
        while (written < target && remaining > 0 && writer != Thread.currentThread()) {
            TimeUnit.NANOSECONDS.timedWait(this, remaining);
            remaining = HANDLER_GRACE_NANOS - (System.nanoTime() - begin);
        }
    }

    /** Waits briefly for the thread to exit, if it has nothing left to write. */
    void awaitExit() throws InterruptedException {
        Thread idle;
        synchronized (this) {
            idle = lines.isEmpty() ? writer : null;
            // This ends the thread's wait for another line.
            notifyAll();
        }
        if (idle != null) {
            idle.join(10 * IDLE_MILLIS);
        }
    }

    private synchronized void startIfNeeded() {
        if (writer == null && !lines.isEmpty()) {
            Thread thread = new NodeThread(this::writeAll, "mumbai-gossip-log");
            thread.setDaemon(true);
            thread.start();
            writer = thread;
        }
    }

    /** A handler's exception ends this thread, which reports the exception, and another thread continues. */
    private void writeAll() {
        try {
            for (Runnable line = next(); line != null; line = next()) {
                try {
                    line.run();
                } finally {
                    finishLine();
                }
            }
        } catch (InterruptedException e) {
            throw new AssertionError("a NodeThread ignores interrupts", e);
        } finally {
            handOver();
        }
    }

    /** Returns the next line, or null if the thread has been idle for long enough. */
    private synchronized Runnable next() throws InterruptedException {
        if (lines.isEmpty()) {
            wait(IDLE_MILLIS);
        }
        return lines.peek();
    }

    private synchronized void finishLine() {
        lines.remove();
        written++;
        notifyAll();
    }

    private synchronized void handOver() {
        writer = null;
        Standby.startOrRetry(starting);
    }
}
