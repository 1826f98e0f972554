package mumbai.gossip.runtime;

import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.ByteBuffer;
import java.nio.channels.Selector;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.NavigableMap;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.ReentrantLock;
import mumbai.gossip.protocol.Effects;
import mumbai.gossip.protocol.Event;
import mumbai.gossip.protocol.Machine;
import mumbai.gossip.protocol.Now;
import mumbai.gossip.protocol.Outcome;
import mumbai.gossip.protocol.Snapshot;
import mumbai.gossip.protocol.State;
import mumbai.gossip.protocol.Status;
import mumbai.gossip.wire.Address;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.Keyring;
import mumbai.gossip.wire.Reason;

/**
 * A machine on a UDP socket. One thread receives, ticks and sends; other threads call the machine
 * under a lock. No error of the socket ends it (MGP1-ERR-004).
 */
public final class UdpNode {
    private static final System.Logger LOGGER = new BackgroundLogger(UdpNode.class);
    private static final int MAX_DATAGRAM = 65_507;
    /** Datagrams that are received in a row, unless a tick is due. */
    private static final int BATCH = 16;
    /** The pause after an error, in milliseconds, so that a persistent error does not cause a busy loop. */
    private static final long PAUSE_AFTER_ERROR = 20;
    /** How often a node that has failed tries to close its port and to report this. */
    private static final int LAST_TRIES = 50;
    /** Seconds between two look-ups while the node has no live member, or a seed is DEAD. */
    private static final int RESOLVE_SOON = 5;
    /** Seconds between two look-ups while nothing suggests that a name has changed. */
    private static final int RESOLVE = 60;

    private static final long SECOND = 1_000;
    /** The longest pause between two saves, in milliseconds. A state that is slow to write is saved less often. */
    private static final long LONGEST_STATE_PAUSE = 10_000;

    private static final int STATE_SHARE = 20;
    /** How long a stop waits by default for peers to acknowledge the last writes. */
    public static final Duration STOP_TIMEOUT = Duration.ofSeconds(5);
    /** How long a stop waits for a DNS lookup or a read of the key file that is in progress. */
    private static final long WORKER_GRACE_MILLIS = 200;

    private final long start = System.nanoTime();
    private final Seeds seeds;
    private final Observer observer;
    private final NonMemberBudget nonMembers = new NonMemberBudget(start);
    private final RateLimitedLog rejections = new RateLimitedLog(LOGGER, 10);
    private final RateLimitedLog errors = new RateLimitedLog(LOGGER, 10);
    private final RateLimitedLog unsent = new RateLimitedLog(LOGGER, 60);
    private final RateLimitedLog clocks = new RateLimitedLog(LOGGER, 60);
    /** Fair, so that a program that writes in a loop cannot hold up the protocol. */
    private final ReentrantLock lock = new ReentrantLock(true);

    private final ByteBuffer buffer = ByteBuffer.allocate(MAX_DATAGRAM);
    private final Selector selector;
    private final Sockets sockets;
    private final InetSocketAddress local;
    private final Machine machine;
    private final Thread thread;
    /** Null without a state directory. */
    private final StateFile stateFile;
    /** Writes the last state when the node has ended; null without a state file. */
    private final Thread stateThread;

    private final List<Thread> workers = new ArrayList<>();
    private final CountDownLatch ended = new CountDownLatch(1);
    /** Has a permit when there is a seed that was not looked up. */
    private final Semaphore newSeeds = new Semaphore(1);
    /** The pause before the state is saved again, in milliseconds. */
    private long statePause = SECOND;
    /** Freed when memory is short, to close the port and report the failure. */
    private byte[] reserve = new byte[1 << 18];
    // Allocated in advance, because they must still run after an OutOfMemoryError.
    private final Runnable closing = this::close;
    private final Runnable reporting = this::reportFailure;
    private final Runnable notifying = this::notifyObserver;
    private volatile boolean stopping;
    /** Whether the node sends a leave message when it stops. */
    private volatile boolean leaves = true;
    /** When the node leaves, even if its writes are unacknowledged. */
    private volatile long leavesBy = Long.MAX_VALUE;
    /** Whether the machine was loaded after the last step. */
    private boolean wasLoaded;
    /** What ended the node; null unless it has failed. */
    private volatile Throwable failure;
    /** When the machine wants its next tick. */
    private volatile long due;

    private volatile Traffic traffic = new Traffic(0, 0, 0, 0, 0);
    private volatile Status status;

    /** Traffic of the socket. */
    public record Traffic(
            long sentDatagrams, long sentBytes, long failedSends, long receivedDatagrams, long receivedBytes) {
        private Traffic sent(int bytes) {
            return new Traffic(sentDatagrams + 1, sentBytes + bytes, failedSends, receivedDatagrams, receivedBytes);
        }

        private Traffic failed() {
            return new Traffic(sentDatagrams, sentBytes, failedSends + 1, receivedDatagrams, receivedBytes);
        }

        private Traffic received(int bytes) {
            return new Traffic(sentDatagrams, sentBytes, failedSends, receivedDatagrams + 1, receivedBytes + bytes);
        }
    }

    /** Learns what happens to a node, in its thread. */
    @FunctionalInterface
    public interface Observer {
        /** Handles an event. An {@link Error} ends the node. */
        void observe(Event event);

        /** The node has failed, and its port is free. */
        default void failed(Throwable cause) {
            // The node has already logged the failure.
        }
    }

    /** Makes the machine of a node. */
    @FunctionalInterface
    public interface Creation<E extends Exception> {
        /** The machine of a node that listens on a port. */
        Machine create(int port, Now now) throws E;
    }

    /** A call of the machine, which may fail. */
    @FunctionalInterface
    public interface Call<T, E extends Exception> {
        /** Runs under the lock of the machine. */
        T on(Machine machine, Now now) throws E;
    }

    /**
     * Binds a socket and starts.
     *
     * @param listen where to listen; port 0 for any free one
     * @param seeds the seeds, which the node resolves again and again
     * @param keyFile the file with the keys of the configuration, or null
     * @param stateFile the file that keeps the state for the next start, or null; closed when the
     *     node has ended
     * @param daemon whether the node's thread lets the JVM exit
     * @throws IOException when the port is taken, the address is not one of this host, or the state
     *     cannot be written
     */
    public <E extends Exception> UdpNode(
            InetSocketAddress listen,
            Creation<E> creation,
            Seeds seeds,
            KeyFile keyFile,
            StateFile stateFile,
            Observer observer,
            boolean daemon)
            throws IOException, E {
        this.seeds = seeds;
        this.observer = observer;
        this.stateFile = stateFile;
        selector = Selector.open();
        sockets = open(selector, listen);
        boolean started = false;
        try {
            local = sockets.local();
            machine = creation.create(local.getPort(), now());
            sockets.advertise(Address.socket(machine.status().self().address()).getAddress());
            if (stateFile != null) {
                stateFile.writeFirst(machine.snapshot());
            }
            status = machine.status();
            thread = new NodeThread(this::run, "mumbai-gossip-" + local.getPort());
            thread.setDaemon(daemon);
            thread.start();
            // Threads of their own, because file systems and name services can block.
            startThread("seeds", this::followSeeds, () -> {});
            stateThread = stateFile == null
                    ? null
                    : startThread("state", this::keepState, () -> {
                        try (stateFile) {
                            saveState();
                        }
                    });
            if (keyFile != null) {
                startThread("keys", () -> followKeys(keyFile), () -> {});
            }
            started = true;
        } finally {
            if (!started) {
                leaves = false;
                stopping = true;
                close();
            }
        }
    }

    /** Where the node listens. */
    public InetSocketAddress localAddress() {
        return local;
    }

    /** Whether the node has neither stopped nor failed. */
    public boolean isRunning() {
        return failure == null && thread.isAlive();
    }

    /** Whether an error ended the node, and {@link #stop} was not called. */
    public boolean hasFailed() {
        return failure != null && !stopping;
    }

    /** The status at the last tick or change of a member. Does not wait for the node. */
    public Status status() {
        return status;
    }

    /** The entries that a reader sees, now and later. Does not wait for the node. */
    public NavigableMap<String, Entry> visibleEntries() {
        return machine.visibleEntries();
    }

    /** The traffic of the socket since the start. */
    public Traffic traffic() {
        return traffic;
    }

    /** How often the state file could not be written. */
    public long failedSaves() {
        return stateFile == null ? 0 : stateFile.failedSaves();
    }

    /**
     * Calls the machine and returns its result. Works after {@link #stop}, too.
     *
     * @throws E what the call throws
     */
    public <T, E extends Exception> T call(Call<T, E> call) throws E {
        lock.lock();
        boolean urgent = false;
        try {
            T result = call.on(machine, now());
            urgent = machine.wake() < due;
            return result;
        } finally {
            lock.unlock();
            if (urgent) {
                // Only the node's thread sends, because an interrupt of the caller would close the socket.
                selector.wakeup();
            }
        }
    }

    /** Adds a seed, and resolves it in the background. */
    public void addSeed(InetSocketAddress seed) {
        call((node, now) -> {
            node.expectSeed(now);
            seeds.add(seed);
            status = node.status();
            return null;
        });
        resolveSeeds();
    }

    /** Resolves the seeds in the background. */
    void resolveSeeds() {
        newSeeds.release();
    }

    /** Returns whether a stop has been requested. */
    public boolean isStopping() {
        return stopping;
    }

    /** Requests a stop with the default timeout, and waits for it. */
    public void stop(boolean leave) {
        requestStop(leave, STOP_TIMEOUT);
        awaitStop();
    }

    /**
     * Makes the node stop, without waiting. If {@code leave} is true, the node first waits up to
     * {@code timeout} for peers to confirm its writes, and then leaves the cluster. A later
     * request can shorten a stop, but cannot extend it.
     */
    public synchronized void requestStop(boolean leave, Duration timeout) {
        long millis = Math.min(TimeUnit.MILLISECONDS.convert(timeout), Long.MAX_VALUE / 2);
        leavesBy = Math.min(leavesBy, now().mono() + millis);
        leaves &= leave;
        stopping = true;
        selector.wakeup();
    }

    /** Waits until the port is free and the state is saved, even if the node has failed. */
    public void awaitStop() {
        boolean interrupted = false;
        while (thread.isAlive() || stateThread != null && stateThread.isAlive()) {
            try {
                thread.join();
                if (stateThread != null) {
                    stateThread.join();
                }
            } catch (InterruptedException e) {
                interrupted = true;
            }
        }
        // After an OutOfMemoryError, the node's thread may have failed to close the sockets.
        close();
        try {
            for (Thread worker : workers) {
                worker.join(WORKER_GRACE_MILLIS);
            }
        } catch (InterruptedException e) {
            interrupted = true;
        }
        if (interrupted) {
            Thread.currentThread().interrupt();
        }
    }

    private void run() {
        try {
            while (!isDone()) {
                try {
                    step();
                } catch (IOException | RuntimeException e) {
                    errors.warn(() -> "the node continues after an unexpected error: " + e, e);
                    pause(PAUSE_AFTER_ERROR);
                }
            }
            underLock(() -> {});
        } catch (Throwable e) {
            // Such as OutOfMemoryError: the machine may have stopped halfway through a change.
            failure = e;
            reserve = null;
        }
        boolean wasStopping = stopping;
        retry(closing);
        ended.countDown();
        newSeeds.release();
        if (failure != null) {
            retry(reporting);
        }
        if (failure != null && !wasStopping) {
            retry(notifying);
        }
    }

    /** Passes a stop request on to the machine, and returns whether the node's thread can exit. */
    private boolean isDone() {
        // A request that arrives during this method must not skip the leave message.
        boolean isStopping = stopping;
        if (isStopping && leaves) {
            underLock(() -> {
                Now now = now();
                machine.stop(now, leavesBy - now.mono());
            });
            return call((node, now) -> node.hasLeft());
        }
        return isStopping;
    }

    private void reportFailure() {
        LOGGER.log(
                System.Logger.Level.ERROR,
                "the node at " + Address.of(local) + " has failed and stopped sending; start it again",
                failure);
    }

    private void notifyObserver() {
        observer.failed(failure);
    }

    /** Tries again after an error, because memory can be short for a moment. */
    private static void retry(Runnable work) {
        for (int i = 0; i < LAST_TRIES; i++) {
            try {
                work.run();
                return;
            } catch (Throwable e) {
                pause(PAUSE_AFTER_ERROR);
            }
        }
    }

    private void step() throws IOException {
        selector.select(Math.max(1, due - now().mono()));
        selector.selectedKeys().clear();
        for (int i = 0; i < BATCH && receive() && now().mono() < due; i++) {
            // A tick that waited for a slow batch would mark silent members too late.
        }
        underLock(() -> {
            if (now().mono() >= due) {
                machine.tick(now());
                status = machine.status();
            }
        });
    }

    private boolean receive() throws IOException {
        buffer.clear();
        InetSocketAddress from = sockets.receive(buffer);
        if (from == null) {
            return false;
        }
        byte[] datagram = new byte[buffer.flip().remaining()];
        buffer.get(datagram);
        traffic = traffic.received(datagram.length);
        String source = Address.of(from);
        underLock(() -> {
            boolean nonMember = !machine.isMember(source);
            long begin = System.nanoTime();
            if (nonMember && !nonMembers.isLeft(begin)) {
                machine.dropUnread();
                return;
            }
            Outcome outcome = machine.receive(now(), source, datagram);
            nonMembers.spend(nonMember ? System.nanoTime() - begin : 0);
            if (outcome.rejected() == Reason.SEAL_TIME) {
                if (machine.isAlive(source)) {
                    // An ALIVE member's clock is in range, so this is a replay of an old datagram.
                    return;
                }
                double seconds = (Keyring.time(datagram) - System.currentTimeMillis()) / 1_000.0;
                clocks.warn(() -> String.format(
                        Locale.ROOT,
                        "rejected a datagram because its sender's clock differs from this node's; "
                                + "synchronize the clocks (the clock of %s differs by %+.1f seconds)",
                        source,
                        seconds));
            } else if (outcome.rejected() != null) {
                rejections.warn(() -> describe(outcome.rejected(), datagram) + " ("
                        + outcome.rejected().code() + ", " + datagram.length + " bytes from " + source + ")");
            }
        });
        return true;
    }

    /** Describes a rejection, with advice if the two nodes are configured differently. */
    private static String describe(Reason reason, byte[] datagram) {
        if (reason == Reason.FRAME_UNKNOWN && Keyring.isSealed(datagram)) {
            return "rejected an encrypted datagram; start this node with Builder.keyFile";
        }
        return switch (reason) {
            case SEAL_MISSING -> "rejected a plaintext datagram; start its sender with Builder.keyFile";
            case SEAL_KEY -> "rejected a datagram encrypted with an unknown key; give its sender this node's key file";
            case CLUSTER_MISMATCH ->
                "rejected a datagram from another cluster; all nodes of a cluster need the same Builder.cluster";
            default -> "rejected a datagram";
        };
    }

    /** A thread that ends only with the node: an interrupt would also close the socket. */
    private static final class NodeThread extends Thread {
        NodeThread(Runnable work, String name) {
            super(work, name);
        }

        @Override
        public void interrupt() {
            // Ignored, because an interrupt would close the socket.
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
    private Thread startThread(String name, Work work, Work last) {
        RateLimitedLog failures = new RateLimitedLog(LOGGER, 60);
        RateLimitedLog lastFailure = new RateLimitedLog(LOGGER, 60);
        Thread worker = new NodeThread(
                () -> {
                    while (ended.getCount() > 0) {
                        attempt(work, name, failures, "; retrying");
                    }
                    attempt(last, name, lastFailure, "; the latest changes were not saved");
                },
                "mumbai-gossip-" + name + "-" + local.getPort());
        worker.setDaemon(true);
        worker.start();
        workers.add(worker);
        return worker;
    }

    private static void attempt(Work work, String name, RateLimitedLog failures, String effect) {
        try {
            work.run();
        } catch (Throwable e) {
            try {
                failures.warn(() -> (e instanceof IOException
                                ? e.getMessage()
                                : "unexpected error in the thread for " + name + ": " + e)
                        + effect);
            } catch (Throwable unreported) {
                // Such as a second OutOfMemoryError.
            }
            pause(PAUSE_AFTER_ERROR);
        }
    }

    /** Resolves the seeds periodically. It waits first, so that a persistent error does not cause a busy loop. */
    private void followSeeds() throws InterruptedException {
        for (int second = 1; ended.getCount() > 0; second++) {
            // A DEAD seed may have been replaced at another address.
            boolean isUrgent = status.members().stream().allMatch(member -> member.state() == State.DEAD)
                    || status.members().stream()
                            .anyMatch(member -> member.state() == State.DEAD && seeds.contains(member.address()));
            boolean isDue =
                    newSeeds.tryAcquire(1, TimeUnit.SECONDS) || second % (isUrgent ? RESOLVE_SOON : RESOLVE) == 0;
            if (isDue && ended.getCount() > 0) {
                seeds.resolve((addresses, isComplete) -> call((node, now) -> {
                    node.setSeeds(now, addresses, isComplete);
                    return null;
                }));
            }
        }
    }

    private void followKeys(KeyFile keyFile) throws InterruptedException {
        Map<String, Long> reported = Map.of();
        for (int seconds = 1; !ended.await(1, TimeUnit.SECONDS); seconds++) {
            keyFile.check();
            Map<String, Long> accepted = status.acceptedByKey();
            // The operator learns of the first plaintext datagram at once.
            if (seconds == 60 || accepted.containsKey(Keyring.PLAIN) && !reported.containsKey(Keyring.PLAIN)) {
                keyFile.reportOtherSeals(accepted);
                reported = accepted;
                seconds = 0;
            }
        }
    }

    private void keepState() throws IOException, InterruptedException {
        while (!ended.await(statePause, TimeUnit.MILLISECONDS)) {
            saveState();
        }
    }

    private void saveState() throws IOException {
        Snapshot current = call((node, now) -> node.snapshot());
        long begin = System.nanoTime();
        try {
            stateFile.write(current);
        } finally {
            statePause = Math.min(
                    LONGEST_STATE_PAUSE, Math.max(SECOND, STATE_SHARE * (System.nanoTime() - begin) / 1_000_000));
        }
    }

    /** Calls the machine, then sends its datagrams and reports its events. */
    private void underLock(Runnable work) {
        Effects effects;
        lock.lock();
        try {
            work.run();
            renewAfterLoading();
            effects = machine.takeEffects();
            due = machine.wake();
            if (!effects.events().stream().allMatch(UdpNode::isAboutEntry)) {
                status = machine.status();
            }
        } finally {
            lock.unlock();
        }
        effects.sent().forEach(this::send);
        sockets.answered();
        effects.events().forEach(observer::observe);
    }

    /** Peers ignore a broadcast until they have verified its sender, so early registrations need another. */
    private void renewAfterLoading() {
        if (machine.isLoaded() && !wasLoaded && !stopping && !machine.isAlone()) {
            machine.renewRegistrations(now());
        }
        wasLoaded = machine.isLoaded();
    }

    private static boolean isAboutEntry(Event event) {
        return event instanceof Event.EntryChanged || event instanceof Event.KeyChanged;
    }

    private void send(Effects.Outbound outbound) {
        try {
            int sent = sockets.send(outbound.datagram(), Address.socket(outbound.to()));
            traffic = sent > 0 ? traffic.sent(sent) : traffic.failed();
        } catch (IOException | RuntimeException e) {
            traffic = traffic.failed();
            unsent.warn(() -> "cannot send to " + outbound.to() + ": " + e.getMessage() + "; " + remedy(outbound.to()));
        }
    }

    private String remedy(String to) {
        boolean isForThisHost = local.getAddress().isLoopbackAddress()
                && !Address.socket(to).getAddress().isLoopbackAddress();
        return isForThisHost
                ? "this node listens only on loopback: start it with a non-loopback host"
                : "check this host's addresses, routes and firewall";
    }

    private static Sockets open(Selector selector, InetSocketAddress listen) throws IOException {
        try {
            return new Sockets(selector, listen);
        } catch (IOException | RuntimeException e) {
            selector.close();
            throw e;
        }
    }

    private static void pause(long milliseconds) {
        try {
            Thread.sleep(milliseconds);
        } catch (InterruptedException e) {
            Thread.currentThread().interrupt();
        }
    }

    private void close() {
        try {
            sockets.close();
            selector.close();
        } catch (IOException e) {
            LOGGER.log(System.Logger.Level.DEBUG, "closing failed", e);
        }
    }

    private Now now() {
        return new Now(System.currentTimeMillis(), (System.nanoTime() - start) / 1_000_000);
    }
}
