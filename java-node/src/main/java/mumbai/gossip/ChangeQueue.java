package mumbai.gossip;

import static java.util.Objects.requireNonNull;

import java.util.ArrayDeque;
import java.util.Queue;
import java.util.concurrent.Executor;
import java.util.concurrent.Flow;
import java.util.function.Supplier;
import mumbai.gossip.runtime.RateLimitedLog;
import mumbai.gossip.runtime.ShutdownSafeLogger;
import org.jspecify.annotations.NullMarked;
import org.jspecify.annotations.Nullable;

/**
 * Delivers changes to one listener, in order. A slow listener delays no other thread. It misses the
 * oldest changes instead, and is told how many.
 *
 * <p>At most one delivery task exists at a time. It reports missed changes first, then delivers the
 * requested changes, and reports a failure last.
 */
@NullMarked
final class ChangeQueue<T> {
    static final int CAPACITY = 10_000;
    private static final System.Logger LOGGER = new ShutdownSafeLogger(ChangeQueue.class);

    private final RateLimitedLog rejections = new RateLimitedLog(LOGGER, /* pauseSeconds= */ 10);
    private final Executor threads;
    private final Executor executor;
    private final ChangeListener<? super T> listener;
    private final Queue<Supplier<T>> waiting = new ArrayDeque<>();

    /** How many more changes the listener has asked for. */
    private long requested;
    /** How many changes were dropped since the listener was last told. */
    private long missed;

    private @Nullable IllegalStateException failure;
    /** Whether a delivery task has been submitted and has not finished. */
    private boolean delivering;

    private boolean cancelled;

    /**
     * Creates a queue that delivers nothing until changes are requested.
     *
     * @param threads calls {@code executor}, which may block or run the listener on its caller's
     *     thread, and so must not be called by the node's thread
     * @param executor runs the listener
     */
    ChangeQueue(ChangeListener<? super T> listener, Executor threads, Executor executor) {
        this.threads = threads;
        this.executor = executor;
        this.listener = listener;
    }

    /** Adds a change. The supplier converts its values later, on the listener's thread. */
    synchronized void add(Supplier<T> change) {
        if (waiting.size() == CAPACITY) {
            waiting.remove();
            missed++;
        }

        waiting.add(change);
        deliverIfDue();
    }

    /** Allows that many more changes to be delivered. */
    synchronized void request(long changes) {
        // The sum saturates, because Long.MAX_VALUE stands for an unlimited demand.
        requested = changes > Long.MAX_VALUE - requested ? Long.MAX_VALUE : requested + changes;
        deliverIfDue();
    }

    /** Ends the queue with an error, after the changes that were requested. */
    synchronized void fail(IllegalStateException reason) {
        failure = reason;
        deliverIfDue();
    }

    synchronized void cancel() {
        cancelled = true;
        waiting.clear();
    }

    private boolean isDue() {
        return !cancelled && (missed > 0 || failure != null || hasRequestedChange());
    }

    private boolean hasRequestedChange() {
        return requested > 0 && !waiting.isEmpty();
    }

    private void deliverIfDue() {
        if (!delivering && isDue()) {
            // This throws if no thread can be started, so the flag is set afterward.
            threads.execute(this::submit);
            delivering = true;
        }
    }

    private void submit() {
        try {
            executor.execute(this::deliver);
        } catch (Throwable e) {
            synchronized (this) {
                delivering = false;
            }
            rejections.warn(() -> "the executor rejected a listener, so its changes wait for the next change: " + e);
        }
    }

    private void deliver() {
        boolean wasInterrupted = false;
        for (Runnable call = next(); call != null; call = next()) {
            // An interrupt that one callback leaves behind must not abort the next callback.
            wasInterrupted |= Thread.interrupted();
            try {
                call.run();
            } catch (Throwable e) {
                // Code written in Kotlin or with Lombok can throw undeclared checked exceptions.
                LOGGER.log(System.Logger.Level.ERROR, "a listener could not handle a change; skipping the change", e);
            }
        }

        if (wasInterrupted) {
            Thread.currentThread().interrupt();
        }
    }

    /** Returns the next call to the listener, or null to end the delivery task. */
    private synchronized @Nullable Runnable next() {
        delivering = isDue();
        if (!delivering) {
            return null;
        }

        if (missed > 0) {
            long count = missed;
            missed = 0;
            return () -> listener.missed(count);
        }

        if (!hasRequestedChange()) {
            // Only the failure is left to report.
            cancel();
            IllegalStateException reason = requireNonNull(failure);
            return () -> listener.failed(reason);
        }

        requested--;
        Supplier<T> change = waiting.remove();
        return () -> convertAndCall(change);
    }

    private void convertAndCall(Supplier<T> change) {
        T converted;
        try {
            converted = change.get();
        } catch (ValueTypeException e) {
            listener.unreadable(e);
            return;
        }
        listener.changed(converted);
    }

    /** Hands changes to a subscriber. The methods are synchronized, because signals must not overlap. */
    static final class ForSubscriber<T> implements ChangeListener<T>, Flow.Subscription {
        private final Flow.Subscriber<? super T> subscriber;
        private final ChangeQueue<T> queue;
        private volatile Runnable unsubscribe = () -> {};

        ForSubscriber(Flow.Subscriber<? super T> subscriber, Executor threads, Executor executor) {
            this.queue = new ChangeQueue<>(this, threads, executor);
            this.subscriber = subscriber;
        }

        ChangeQueue<T> queue() {
            return queue;
        }

        synchronized void start(Runnable atEnd) {
            unsubscribe = atEnd;
            try {
                subscriber.onSubscribe(this);
            } catch (Throwable e) {
                cancel();
                throw e;
            }
        }

        @Override
        public void request(long changes) {
            if (changes > 0) {
                queue.request(changes);
            } else {
                fail(new IllegalArgumentException("a subscriber must request at least 1 change, not " + changes));
            }
        }

        @Override
        public void cancel() {
            queue.cancel();
            unsubscribe.run();
        }

        @Override
        public synchronized void changed(T change) {
            try {
                subscriber.onNext(change);
            } catch (Throwable e) {
                cancel();
                throw e;
            }
        }

        @Override
        public void missed(long changes) {
            fail(new IllegalStateException("the subscriber was too slow and missed " + changes + " changes"));
        }

        @Override
        public void failed(IllegalStateException reason) {
            fail(reason);
        }

        private synchronized void fail(RuntimeException reason) {
            cancel();
            subscriber.onError(reason);
        }
    }
}
