package mumbai.gossip.runtime;

import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Condition;
import java.util.concurrent.locks.ReentrantLock;
import mumbai.gossip.wire.Entry;

/**
 * The entries on their way to the {@link Journal}. This class never touches the disk, so any thread may call it, even
 * under the node's lock.
 *
 * <p>A <em>position</em> counts the entries that have entered the queue. A write or a datagram waits until the appends
 * have reached its position, or until the current append has used up its <em>patience</em>. That counts from the start
 * of the append, so a stalled disk costs this time once, however many callers follow.
 */
final class JournalQueue {
    /** A healthy disk never takes as long, and a stalled disk must not hang the application. */
    static final long WRITE_PATIENCE_NANOS = TimeUnit.SECONDS.toNanos(1);
    /** A datagram can confirm an entry to its writer, so it waits too, but far less than the peers' timeouts. */
    static final long SEND_PATIENCE_NANOS = TimeUnit.MILLISECONDS.toNanos(100);
    /** As many as a full store has by default. Beyond that, a snapshot is cheaper than the queue. */
    static final int MAX_QUEUED_ENTRIES = 65_536;

    final Backlog backlog = new Backlog();

    private final ReentrantLock lock = new ReentrantLock();
    private final Condition filled = lock.newCondition();
    private final Condition advanced = lock.newCondition();

    private List<Entry> entries = new ArrayList<>();
    private boolean hasOverflowed;

    private volatile long added;
    /** The position up to which the entries were appended, or have failed. */
    private volatile long handled;
    /** When the current append began, by {@link System#nanoTime}, or null between appends. */
    private volatile Long busySince;

    private volatile boolean isClosed;
    private volatile Runnable onAdvance = () -> {};

    /**
     * The entries of one append.
     *
     * @param hasOverflowed whether later entries were dropped. It travels with the batch, because the journal that gets
     *     these entries is the one whose replay could undo the dropped ones
     */
    record Batch(List<Entry> entries, boolean hasOverflowed) {}

    /** Sets what runs after each append. */
    void onAdvance(Runnable action) {
        onAdvance = action;
    }

    /** Queues entries, or drops them if the queue is full. */
    void add(List<Entry> stored) {
        if (stored.isEmpty()) {
            return;
        }

        lock.lock();
        try {
            if (entries.size() >= MAX_QUEUED_ENTRIES) {
                hasOverflowed = true;
            } else {
                entries.addAll(stored);
                added += stored.size();
                filled.signal();
            }
            backlog.onStored();
        } finally {
            lock.unlock();
        }
    }

    /** Waits for entries. Returns false once the queue is closed. */
    boolean awaitEntries() {
        lock.lock();
        try {
            while (entries.isEmpty() && !isClosed) {
                filled.awaitUninterruptibly();
            }
            return !isClosed;
        } finally {
            lock.unlock();
        }
    }

    /** Takes all entries, or returns null if there are none. {@link #endAppend} must follow before the next call. */
    Batch beginAppend() {
        lock.lock();
        try {
            if (entries.isEmpty()) {
                return null;
            }

            // Everything is allocated first, so that a lack of memory loses no entry.
            Batch batch = new Batch(entries, hasOverflowed);
            List<Entry> empty = new ArrayList<>();
            busySince = System.nanoTime();
            entries = empty;
            hasOverflowed = false;
            return batch;
        } finally {
            lock.unlock();
        }
    }

    /** Releases whatever waits for a batch, even if its append has failed. */
    void endAppend(Batch batch) {
        lock.lock();
        try {
            handled += batch.entries().size();
            busySince = null;
            advanced.signalAll();
        } finally {
            lock.unlock();
        }
        onAdvance.run();
    }

    /** Returns the position after the entries so far. */
    long position() {
        return added;
    }

    /** Returns how long the current append has taken, or 0 between appends. */
    private long busyNanos() {
        Long since = busySince;
        return since == null ? 0 : System.nanoTime() - since;
    }

    /** Returns how long to wait for a position before asking again, or 0 if the wait is over. */
    long nanosLeft(long position, long patienceNanos) {
        return handled >= position || isClosed ? 0 : Math.max(0, patienceNanos - busyNanos());
    }

    /** Waits for the entries so far, even if the caller is interrupted. The caller keeps its interrupt. */
    void await(long patienceNanos) {
        long position = added;
        boolean wasInterrupted = false;
        lock.lock();
        try {
            for (long left = nanosLeft(position, patienceNanos); left > 0; left = nanosLeft(position, patienceNanos)) {
                try {
                    advanced.awaitNanos(left);
                } catch (InterruptedException _) {
                    wasInterrupted = true;
                }
            }
        } finally {
            lock.unlock();
        }

        if (wasInterrupted) {
            Thread.currentThread().interrupt();
        }
    }

    /** Ends all waits, because nothing is appended anymore. */
    void close() {
        lock.lock();
        try {
            isClosed = true;
            filled.signalAll();
            advanced.signalAll();
        } finally {
            lock.unlock();
        }
    }
}
