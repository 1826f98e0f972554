package mumbai.gossip;

import java.io.IOException;
import java.util.Objects;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import mumbai.gossip.protocol.StopEvents;
import mumbai.gossip.runtime.BackgroundLogger;
import mumbai.gossip.runtime.StopWait;
import mumbai.gossip.runtime.UdpNode;

/**
 * Retracts a run's registrations, and hands off and saves its entries, when the JVM exits without a
 * stop.
 *
 * <p>It does not stop the node, because hooks run concurrently and the application's hook may still write. The JVM
 * halts as soon as that hook returns, so a <em>late write</em>, which is one made during the exit, waits for its own
 * handoff. This class never takes the node's monitor, because the thread that calls {@code System.exit} may hold it.
 *
 * <p>A flush would not do, because it ignores the entries of other writers, and waits in vain on a
 * lone node.
 */
final class ExitHook {
    private static final System.Logger LOGGER = new BackgroundLogger(MumbaiGossipProtocol.class);
    /** As long as a stop waits without any confirmation. */
    private static final long TIMEOUT_NANOS = TimeUnit.SECONDS.toNanos(5);
    /** How long an exit waits for a stop that another thread has begun. */
    private static final long STOP_TIMEOUT_NANOS = StopWait.DEFAULT.timeout().toNanos();
    /** The ordinary broadcast usually suffices in this time, or the application's hook begins a stop. */
    private static final long GRACE_NANOS = TimeUnit.MILLISECONDS.toNanos(100);
    /** Short, because each late write waits at least this long. */
    private static final long POLL_INTERVAL_NANOS = TimeUnit.MILLISECONDS.toNanos(2);

    private final String nodeId;
    private final UdpNode run;
    private final Thread thread;
    /** How long all late writes together may still wait, so that a bulk load cannot hold up the exit. */
    private final AtomicLong lateNanosLeft = new AtomicLong(TIMEOUT_NANOS);

    private volatile boolean isExiting;
    /** Whether peers have let a whole timeout pass, so that waiting for them again is pointless. */
    private volatile boolean hasTimedOut;

    /** Whether peers may lack a retraction. The machine does not count those as unconfirmed entries. */
    private volatile boolean isRetracting;

    private volatile boolean hasBegunHandoff;
    private volatile boolean hasWarned;

    @FunctionalInterface
    private interface Saving {
        void run() throws IOException;
    }

    ExitHook(String nodeId, UdpNode run) {
        this.nodeId = nodeId;
        this.run = run;
        this.thread = new Thread(
                /* group= */ null,
                this::onExit,
                "mumbai-gossip-exit",
                /* stackSize= */ 0,
                /* inheritThreadLocals= */ false);
    }

    void add() {
        try {
            Runtime.getRuntime().addShutdownHook(thread);
        } catch (IllegalStateException _) {
            // The node was started during the exit, so all its writes are late.
            isExiting = true;
        }
    }

    void remove() {
        try {
            Runtime.getRuntime().removeShutdownHook(thread);
        } catch (IllegalStateException _) {
            // The hook is already running, and returns because the run has ended.
        }
    }

    private void onExit() {
        isExiting = true;
        retractRegistrations();
        deliver(TIMEOUT_NANOS, run::save);
    }

    /** Under the machine's lock, false means that a registration is still in time to be retracted. */
    boolean isExiting() {
        return isExiting;
    }

    /** Must follow each write, without the node's monitor. */
    void afterWrite() {
        long left = lateNanosLeft.get();
        if (!isExiting || left <= 0) {
            return;
        }

        long begin = System.nanoTime();
        deliver(left, run::saveChanges);
        long spent = System.nanoTime() - begin;

        long before = lateNanosLeft.getAndAdd(-spent);
        if (before > 0 && before <= spent) {
            warn("the JVM is exiting, and further writes may be lost unless the application stops the node");
        }
    }

    private void retractRegistrations() {
        if (run.hasEnded()) {
            return;
        }

        run.call((machine, now) -> {
            String before = machine.digest("");
            machine.endRegistrations(now);
            isRetracting = !Objects.equals(before, machine.digest(""));
            return true;
        });
    }

    private void deliver(long timeoutNanos, Saving saving) {
        if (!hasTimedOut && !awaitHandoff(timeoutNanos)) {
            hasTimedOut = true;
        }

        if (run.isRunning()) {
            save(saving);
            warnIfUnconfirmed();
        } else {
            // The last save may still be in progress.
            run.awaitStop();
            BackgroundLogger.flush();
        }
    }

    /** Waits until waiting can deliver nothing more, or a stop has finished. Returns false after the timeout. */
    private boolean awaitHandoff(long timeoutNanos) {
        long begin = System.nanoTime();
        while (run.isRunning() && (run.isStopping() || !isDelivered())) {
            long waited = System.nanoTime() - begin;
            if (waited >= (run.isStopping() ? STOP_TIMEOUT_NANOS : timeoutNanos)) {
                return false;
            }

            if (!hasBegunHandoff && waited >= GRACE_NANOS) {
                hasBegunHandoff = true;
                run.call((machine, now) -> {
                    machine.handOff(now, TimeUnit.NANOSECONDS.toMillis(timeoutNanos - waited));
                    return true;
                });
            }
            LockSupport.parkNanos(POLL_INTERVAL_NANOS);
        }
        return true;
    }

    private boolean isDelivered() {
        return run.call((machine, _) -> {
            if (hasBegunHandoff && !machine.hasUnsentEntries()) {
                isRetracting = false;
                return true;
            }
            return !isRetracting && machine.areEntriesConfirmed();
        });
    }

    private void save(Saving saving) {
        try {
            saving.run();
        } catch (IOException e) {
            warn(e.getMessage() + "; the latest changes were not saved");
        }
    }

    /** A stop has its own warning. */
    private void warnIfUnconfirmed() {
        if (!hasWarned && !run.isStopping() && run.call((machine, _) -> machine.mayLoseWrites())) {
            hasWarned = true;
            EventLogger.log(nodeId, StopEvents.UNCONFIRMED);
            BackgroundLogger.flush();
        }
    }

    private void warn(String text) {
        LOGGER.log(System.Logger.Level.WARNING, nodeId + ": " + text);
        BackgroundLogger.flush();
    }
}
