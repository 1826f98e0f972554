package mumbai.gossip.runtime;

import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;
import mumbai.gossip.protocol.Snapshot;
import mumbai.gossip.protocol.State;
import mumbai.gossip.protocol.Status;
import mumbai.gossip.wire.Keyring;

/**
 * Resolves a node's seeds, reloads its key file and saves its state. Each job has a thread of its own,
 * because file systems and name services can block.
 */
final class Workers {
    /** Seconds between two look-ups while the node is loading or alone, or a seed is DEAD. */
    private static final int URGENT_LOOKUP_SECONDS = 2;
    /** Seconds between two look-ups while nothing suggests that a name has changed. */
    private static final int LOOKUP_SECONDS = 60;

    /** The pause between two fsyncs of the journal. The other half of a second is left for the fsync itself. */
    private static final long SYNC_PAUSE_MILLIS = 500;
    /** Seconds between two reports of the datagrams that the first key did not seal. */
    private static final int SEAL_REPORT_SECONDS = 60;
    /** How long a stop waits for a DNS lookup or a read of the key file that is in progress. */
    private static final long WORKER_GRACE_MILLIS = 200;

    private final System.Logger logger;
    private final int port;
    private final List<Thread> threads = new ArrayList<>();
    private final CountDownLatch ended = new CountDownLatch(1);
    /** Has a permit when there is a seed that was not looked up. */
    private final Semaphore newSeeds = new Semaphore(1);
    /** Writes the last state when the node has stopped; null without a state file. */
    private NodeThread stateThread;
    /** Why the last state was not saved, or null. */
    private volatile Throwable lastSaveFailure;

    /** The node's port becomes part of the threads' names. */
    Workers(System.Logger logger, int port) {
        this.logger = logger;
        this.port = port;
    }

    /** Passes the seeds' addresses to {@code resolved}, as {@link Seeds#resolve} does. */
    void startSeeds(Seeds seeds, Supplier<Status> status, BooleanSupplier isLoaded, Seeds.User resolved) {
        startThread("seeds", () -> followSeeds(seeds, status, isLoaded, resolved), () -> {});
    }

    void startKeys(KeyFile keyFile, Supplier<Status> status) {
        startThread("keys", () -> followKeys(keyFile, status), () -> {});
    }

    /** Keeps the journal, takes snapshots when they are due and after {@link #stop}, and then closes the file. */
    void startState(StateFile stateFile, Supplier<Snapshot> state) {
        startThread("sync", () -> syncJournal(stateFile.saver()), () -> {});
        stateThread = startThread("state", () -> keepState(stateFile.saver(), state), () -> {
            try (stateFile) {
                stateFile.saver().saveLast(state);
            } catch (Throwable e) {
                lastSaveFailure = e;
                throw e;
            }
        });
        // It does nothing else, because writes would time out behind an fsync or a snapshot.
        startThread("journal", () -> appendJournal(stateFile.saver()), () -> {});
    }

    /** Returns why the save after {@link #stop} failed, or null. */
    Throwable lastSaveFailure() {
        return lastSaveFailure;
    }

    /** Resolves the seeds now, in the background. */
    void resolveSeeds() {
        newSeeds.release();
    }

    /** Makes the threads exit, without waiting. */
    void stop() {
        ended.countDown();
        newSeeds.release();
    }

    /** Waits until the state is saved, and briefly for the other threads. */
    void awaitStop() {
        if (stateThread != null) {
            stateThread.awaitExit();
        }

        boolean interrupted = Thread.interrupted();
        try {
            for (Thread thread : threads) {
                thread.join(WORKER_GRACE_MILLIS);
            }
        } catch (InterruptedException _) {
            interrupted = true;
        }
        if (interrupted) {
            Thread.currentThread().interrupt();
        }
    }

    /** What a thread does beside the protocol. */
    @FunctionalInterface
    private interface Work {
        void run() throws IOException, InterruptedException;
    }

    /**
     * Starts a thread.
     *
     * @param work runs until the node has ended, and begins again after an error
     * @param last runs once afterwards
     */
    private NodeThread startThread(String name, Work work, Work last) {
        RateLimitedLog failures = new RateLimitedLog(logger, /* pauseSeconds= */ 60);
        RateLimitedLog lastFailure = new RateLimitedLog(logger, /* pauseSeconds= */ 60);
        Runnable untilEnded = () -> {
            while (ended.getCount() > 0) {
                attempt(work, name, failures, "; retrying");
            }
            attempt(last, name, lastFailure, "; the latest changes were not saved");
        };

        NodeThread worker = new NodeThread(untilEnded, "mumbai-gossip-" + name + "-" + port);
        worker.setDaemon(true);
        worker.start();
        threads.add(worker);
        return worker;
    }

    private static void attempt(Work work, String name, RateLimitedLog failures, String effect) {
        try {
            work.run();
        } catch (Throwable e) {
            try {
                failures.warn(() -> describe(e, name) + effect);
            } catch (Throwable _) {
                // Such as a second OutOfMemoryError.
            }
            NodeThread.pauseAfterError();
        }
    }

    private static String describe(Throwable error, String name) {
        if (error instanceof IOException) {
            return error.getMessage();
        }
        return "unexpected error in the thread for " + name + ": " + error;
    }

    /** Resolves the seeds periodically. It waits first, so that a persistent error does not cause a busy loop. */
    private void followSeeds(Seeds seeds, Supplier<Status> status, BooleanSupplier isLoaded, Seeds.User resolved)
            throws InterruptedException {
        for (int second = 1; ended.getCount() > 0; second++) {
            boolean isUrgent =
                    !isLoaded.getAsBoolean() || lacksPeers(seeds, status.get().members());
            int interval = isUrgent ? URGENT_LOOKUP_SECONDS : LOOKUP_SECONDS;
            boolean hasNewSeed = newSeeds.tryAcquire(1, TimeUnit.SECONDS);
            boolean isDue = hasNewSeed || second % interval == 0;
            if (isDue && ended.getCount() > 0) {
                seeds.resolve(resolved);
            }
        }
    }

    private static boolean lacksPeers(Seeds seeds, List<Status.MemberStatus> members) {
        boolean isAlone = members.stream().allMatch(member -> member.state() == State.DEAD);
        // A DEAD seed may have been replaced at another address.
        return isAlone
                || members.stream()
                        .anyMatch(member -> member.state() == State.DEAD && seeds.contains(member.address()));
    }

    private void followKeys(KeyFile keyFile, Supplier<Status> status) throws InterruptedException {
        Map<String, Long> reported = Map.of();
        for (int seconds = 1; !ended.await(1, TimeUnit.SECONDS); seconds++) {
            keyFile.check();

            Map<String, Long> accepted = status.get().acceptedByKey();
            // The operator learns of the first plaintext datagram at once.
            boolean isFirstPlaintext = accepted.containsKey(Keyring.PLAIN) && !reported.containsKey(Keyring.PLAIN);
            if (seconds == SEAL_REPORT_SECONDS || isFirstPlaintext) {
                keyFile.reportOtherSeals(accepted);
                reported = accepted;
                seconds = 0;
            }
        }
    }

    private static void appendJournal(Saver saver) {
        while (saver.queue().awaitEntries()) {
            saver.appendQueued();
        }
    }

    private void syncJournal(Saver saver) throws InterruptedException {
        while (!ended.await(SYNC_PAUSE_MILLIS, TimeUnit.MILLISECONDS)) {
            saver.syncBacklog();
        }
    }

    private void keepState(Saver saver, Supplier<Snapshot> state) throws IOException, InterruptedException {
        while (!ended.await(1, TimeUnit.SECONDS)) {
            saver.saveIfDue(state);
        }
    }
}
