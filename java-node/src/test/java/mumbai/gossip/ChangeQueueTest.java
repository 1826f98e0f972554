package mumbai.gossip;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Executor;
import java.util.concurrent.Flow;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Consumer;
import java.util.stream.IntStream;
import mumbai.gossip.protocol.Event;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(value = 60, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class ChangeQueueTest {
    private static final String BAD_REQUEST = "a subscriber must request at least 1 change, not 0";

    private final ListenerThreads threads = new ListenerThreads();
    private final BlockingQueue<String> calls = new LinkedBlockingQueue<>();

    /** Returns a change to the key with this number. */
    private static Event.Change numbered(int number) {
        return new Event.KeyChanged(Integer.toString(number), null, null);
    }

    private static int number(Event change) {
        return Integer.parseInt(((Event.KeyChanged) change).key());
    }

    private void assertCalls(String... wanted) throws InterruptedException {
        for (String call : wanted) {
            assertEquals(call, calls.take());
        }
    }

    @Test
    void aSlowListenerLearnsHowManyChangesWereMergedAndGetsOneForEachKey() throws Exception {
        CountDownLatch slow = new CountDownLatch(1);
        ChangeListener<Integer> listener = new ChangeListener<>() {
            @Override
            public void changed(Integer change) {
                calls.add("changed " + change);
                try {
                    slow.await();
                } catch (InterruptedException _) {
                    Thread.currentThread().interrupt();
                }
            }

            @Override
            public void missed(long changes) {
                calls.add("missed " + changes);
            }
        };
        ChangeQueue<Integer> queue = new ChangeQueue<>(listener, ChangeQueueTest::number, threads, Runnable::run);
        queue.request(Long.MAX_VALUE);

        queue.add(numbered(0));
        assertCalls("changed 0");

        List.of(1, 2, 1, 1, 2).forEach(change -> queue.add(numbered(change)));
        IntStream.range(0, ChangeQueue.CAPACITY).forEach(change -> queue.add(numbered(3 + change)));
        slow.countDown();
        assertCalls("missed 5", "changed 1", "changed 2", "changed 3", "changed 4");
    }

    @Test
    void aListenerThatThrowsAnErrorGetsTheNextChange() throws Exception {
        ChangeListener<Integer> listener = change -> {
            calls.add("changed " + change);
            throw new AssertionError("thrown by a test");
        };
        ChangeQueue<Integer> queue = new ChangeQueue<>(listener, ChangeQueueTest::number, threads, Runnable::run);

        queue.request(Long.MAX_VALUE);
        List.of(1, 2).forEach(change -> queue.add(numbered(change)));
        assertCalls("changed 1", "changed 2");
    }

    @Test
    void aListenerGetsTheNextChangeEvenIfTheLogHandlerThrowsToo() throws Exception {
        ChangeListener<Integer> listener = change -> {
            calls.add("changed " + change);
            throw new AssertionError("thrown by a test");
        };
        ChangeQueue<Integer> queue = new ChangeQueue<>(listener, ChangeQueueTest::number, threads, Runnable::run);

        RecordedLog failing = new RecordedLog(ChangeQueue.class, () -> {
            throw new OutOfMemoryError("unable to create native thread");
        });
        try (failing) {
            queue.request(2);
            queue.add(numbered(1));
            threads.awaitIdle(Long.MAX_VALUE);

            queue.add(numbered(2));
            threads.awaitIdle(Long.MAX_VALUE);
        }
        assertEquals(List.of("changed 1", "changed 2"), List.copyOf(calls));
    }

    /** Throws a checked exception without declaring it, as Kotlin code can. */
    @SuppressWarnings("unchecked")
    private static <E extends Throwable> void throwUndeclared(Throwable exception) throws E {
        throw (E) exception;
    }

    @Test
    void aListenerThatThrowsACheckedExceptionGetsTheNextChange() throws Exception {
        ChangeListener<Integer> listener = change -> {
            calls.add("changed " + change);
            throwUndeclared(new IOException("thrown by a test"));
        };
        ChangeQueue<Integer> queue = new ChangeQueue<>(listener, ChangeQueueTest::number, threads, threads);

        List.of(1, 2).forEach(change -> queue.add(numbered(change)));
        queue.request(2);
        assertCalls("changed 1", "changed 2");
    }

    @Test
    void aSubscriberThatThrowsACheckedExceptionIsUnsubscribed() throws Exception {
        ChangeQueue.ForSubscriber<Integer> subscription =
                subscribe(_ -> throwUndeclared(new IOException("thrown by a test")));
        subscription.queue().add(numbered(1));
        assertCalls("unsubscribed");
    }

    @Test
    void anInterruptDoesNotReachTheNextCallback() throws Exception {
        ChangeListener<Integer> listener = _ -> {
            calls.add("interrupted " + Thread.currentThread().isInterrupted());
            Thread.currentThread().interrupt();
        };
        ChangeQueue<Integer> queue = new ChangeQueue<>(listener, ChangeQueueTest::number, threads, Runnable::run);

        List.of(1, 2).forEach(change -> queue.add(numbered(change)));
        queue.request(2);
        assertCalls("interrupted false", "interrupted false");
    }

    @Test
    void changesThatTheExecutorRejectedArriveWithTheNextChange() throws Exception {
        AtomicInteger attempts = new AtomicInteger();
        Executor rejectsOnce = task -> {
            if (attempts.getAndIncrement() == 0) {
                throw new RejectedExecutionException();
            }
            task.run();
        };
        ListenerThreads own = new ListenerThreads();
        ChangeQueue<Integer> queue =
                new ChangeQueue<>(change -> calls.add("changed " + change), ChangeQueueTest::number, own, rejectsOnce);

        queue.request(2);
        queue.add(numbered(1));
        own.awaitIdle(Long.MAX_VALUE);

        queue.add(numbered(2));
        assertCalls("changed 1", "changed 2");
    }

    @Test
    void aTaskThatTheExecutorKeptWithoutAThreadDoesNotOverlapItsRetry() throws Exception {
        BlockingQueue<Runnable> kept = new LinkedBlockingQueue<>();
        Executor keepsFirstTask = task -> {
            if (kept.isEmpty()) {
                kept.add(task);
                throw new OutOfMemoryError("unable to create native thread");
            }
            task.run();
        };
        ChangeListener<Integer> listener = change -> {
            kept.forEach(Runnable::run);
            calls.add("changed " + change);
        };
        ChangeQueue<Integer> queue = new ChangeQueue<>(listener, ChangeQueueTest::number, threads, keepsFirstTask);

        List.of(1, 2).forEach(change -> queue.add(numbered(change)));
        queue.request(2);
        assertCalls("changed 1", "changed 2");
    }

    /** A subscription that requests one change. */
    private ChangeQueue.ForSubscriber<Integer> subscribe() {
        return subscribe(change -> calls.add("next " + change));
    }

    private ChangeQueue.ForSubscriber<Integer> subscribe(Consumer<Integer> onNext) {
        Flow.Subscriber<Integer> subscriber = new Flow.Subscriber<>() {
            @Override
            public void onSubscribe(Flow.Subscription given) {
                given.request(1);
            }

            @Override
            public void onNext(Integer change) {
                onNext.accept(change);
            }

            @Override
            public void onError(Throwable error) {
                calls.add(error.getMessage());
            }

            @Override
            public void onComplete() {
                calls.add("complete");
            }
        };

        ChangeQueue.ForSubscriber<Integer> subscription =
                new ChangeQueue.ForSubscriber<>(subscriber, ChangeQueueTest::number, threads, Runnable::run);
        subscription.start(() -> calls.add("unsubscribed"));
        return subscription;
    }

    @Test
    void aSubscriberThatRequestsNoChangeGetsAnErrorBeforeTheRequestReturns() {
        subscribe().request(0);
        assertEquals(List.of("unsubscribed", BAD_REQUEST), List.copyOf(calls));
    }

    @Test
    void aRequestForNoChangeDuringASignalEndsTheSubscriptionAfterThatSignal() throws Exception {
        Semaphore finished = new Semaphore(0);
        ChangeQueue.ForSubscriber<Integer> subscription = subscribe(change -> {
            calls.add("next " + change);
            finished.acquireUninterruptibly();
        });
        List.of(1, 2).forEach(change -> subscription.queue().add(numbered(change)));
        assertCalls("next 1");

        subscription.request(0);
        subscription.request(1);
        assertTrue(calls.isEmpty(), calls.toString());

        finished.release(2);
        assertCalls("unsubscribed", BAD_REQUEST);
    }

    @Test
    void aSubscriberGetsWhatItRequestsBeforeAFailure() throws Exception {
        ChangeQueue.ForSubscriber<Integer> subscription = subscribe();
        List.of(1, 2).forEach(change -> subscription.queue().add(numbered(change)));
        subscription.queue().fail(new IllegalStateException("the node has failed"));
        assertCalls("next 1", "unsubscribed", "the node has failed");
    }

    @Test
    void aSubscriberGetsWhatItRequestsAndAnErrorWhenItMissesChanges() throws Exception {
        ChangeQueue.ForSubscriber<Integer> subscription = subscribe();
        subscription.queue().add(numbered(0));
        assertCalls("next 0");

        IntStream.rangeClosed(1, ChangeQueue.CAPACITY + 1)
                .forEach(change -> subscription.queue().add(numbered(change)));
        assertCalls("unsubscribed", "the subscriber was too slow and missed 1 changes");
    }
}
