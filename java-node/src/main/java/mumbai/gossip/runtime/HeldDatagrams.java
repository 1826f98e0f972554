package mumbai.gossip.runtime;

import static mumbai.gossip.runtime.JournalQueue.SEND_PATIENCE_NANOS;

import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.TimeUnit;

/**
 * Delays a node's datagrams until the journal has the entries that were stored before them, because a datagram can
 * confirm an entry to its writer, which may then exit. The node's thread keeps receiving meanwhile.
 */
final class HeldDatagrams {
    private final JournalQueue journal;
    /** The oldest is first. The appending thread checks whether there are any. */
    private final Queue<Step> steps = new ConcurrentLinkedQueue<>();

    /** The datagrams of one step of the machine, and the position of the journal's queue that they wait for. */
    private record Step(Runnable sending, long position) {}

    /** {@code wakeUp} must make the node's thread call {@link #sendDue}. */
    HeldDatagrams(JournalQueue journal, Runnable wakeUp) {
        this.journal = journal;
        journal.onAdvance(() -> {
            if (!steps.isEmpty()) {
                wakeUp.run();
            }
        });
    }

    /** Holds the datagrams of a step. Call {@link #sendDue} afterward. */
    void add(Runnable sending) {
        steps.add(new Step(sending, journal.position()));
    }

    /** Sends the datagrams that need not wait any longer, in order. */
    void sendDue() {
        while (millisLeft() == 0) {
            steps.remove().sending().run();
        }
    }

    /** Returns how soon {@link #sendDue} is due if no append ends. */
    long millisLeft() {
        Step next = steps.peek();
        if (next == null) {
            return Long.MAX_VALUE;
        }
        return Math.ceilDiv(journal.nanosLeft(next.position(), SEND_PATIENCE_NANOS), TimeUnit.MILLISECONDS.toNanos(1));
    }

    /** Waits for the journal, and then sends all datagrams. */
    void sendAll() {
        journal.await(SEND_PATIENCE_NANOS);
        while (!steps.isEmpty()) {
            steps.remove().sending().run();
        }
    }
}
