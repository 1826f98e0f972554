package mumbai.gossip;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.net.DatagramSocket;
import java.net.InetAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Executor;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BooleanSupplier;
import java.util.stream.Collectors;
import mumbai.gossip.MumbaiGossipProtocol.GossipConfig;
import mumbai.gossip.config.Parameter;
import mumbai.gossip.runtime.UdpNode;
import mumbai.gossip.wire.Keyring;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class ThreadShortageTest {
    private static final long DEADLINE_SECONDS = 30;

    private final ThreadLimit limit = new ThreadLimit();
    private final List<MumbaiGossipProtocol> nodes = new ArrayList<>();
    private final Set<Thread> earlierThreads = Thread.getAllStackTraces().keySet();
    private final BlockingQueue<Object> received = new LinkedBlockingQueue<>();

    /**
     * Refuses new threads with the JVM's error, because real limits are neither portable nor binding for root. The JVM
     * calls {@link #childValue} whenever a thread that has a value creates a thread.
     */
    private static final class ThreadLimit extends InheritableThreadLocal<Boolean> {
        private final AtomicInteger room = new AtomicInteger(Integer.MAX_VALUE);
        private final AtomicInteger refusals = new AtomicInteger();

        @Override
        protected Boolean childValue(Boolean parentValue) {
            if (room.getAndDecrement() <= 0) {
                refusals.incrementAndGet();
                throw new OutOfMemoryError("unable to create native thread");
            }
            return parentValue;
        }

        void allow(int threads) {
            room.set(threads);
        }

        void lift() {
            allow(Integer.MAX_VALUE);
        }
    }

    @AfterEach
    void stopAll() {
        limit.lift();
        nodes.forEach(MumbaiGossipProtocol::kill);
    }

    private MumbaiGossipProtocol node(String id, int port, GossipConfig.Builder config) {
        // The node's threads inherit the limit from the test's thread.
        limit.set(true);
        config.set(Parameter.GOSSIP_INTERVAL, 100);
        MumbaiGossipProtocol node = new MumbaiGossipProtocol(id, "127.0.0.1", port, config.build());
        nodes.add(node);
        return node;
    }

    private MumbaiGossipProtocol started(String id, GossipConfig.Builder config) throws Exception {
        MumbaiGossipProtocol node = node(id, 0, config);
        node.start();
        return node;
    }

    private static void join(MumbaiGossipProtocol node, MumbaiGossipProtocol seed) {
        node.addNode("seed", "127.0.0.1", seed.getLocalAddress().getPort());
    }

    private static void await(BooleanSupplier condition) throws InterruptedException {
        long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(DEADLINE_SECONDS);
        while (!condition.getAsBoolean()) {
            assertTrue(System.nanoTime() < end, "it did not happen in time");
            Thread.sleep(5);
        }
    }

    private Object nextReceived() throws InterruptedException {
        return received.poll(DEADLINE_SECONDS, TimeUnit.SECONDS);
    }

    private Set<String> newLibraryThreads() {
        return Thread.getAllStackTraces().keySet().stream()
                .filter(thread -> !earlierThreads.contains(thread))
                .map(Thread::getName)
                .filter(name -> name.startsWith("mumbai-gossip"))
                .collect(Collectors.toSet());
    }

    /** Refuses all threads, and waits until no idle thread is left that the log could use. */
    private void beginShortage() throws InterruptedException {
        await(() -> !newLibraryThreads().contains("mumbai-gossip-log"));
        limit.allow(0);
    }

    @Test
    void aNodeKeepsRunningAndThenDeliversItsDelayedChangesAndLogLines() throws Exception {
        try (RecordedLog log = new RecordedLog(MumbaiGossipProtocol.class)) {
            MumbaiGossipProtocol peer = started("peer", GossipConfig.builder());
            MumbaiGossipProtocol node = started("node", GossipConfig.builder());
            node.watchKeys("", change -> received.add(change.newValue()));

            beginShortage();
            join(node, peer);
            for (Integer price : List.of(19, 20)) {
                peer.setLocalData("price", price);
                await(() -> price.equals(node.getClusterData("price")));
            }
            await(() -> limit.refusals.get() > 2);
            assertNull(received.peek());

            limit.lift();
            assertEquals(19, nextReceived());
            assertEquals(20, nextReceived());
            await(() -> log.contains("node: member peer"));
            assertTrue(node.isRunning());
        }
    }

    @Test
    void aFailureDuringAShortageIsLoggedAndReachesListenersAfterward() throws Exception {
        FailingValue metadata = new FailingValue();
        try (RecordedLog log = new RecordedLog(UdpNode.class)) {
            MumbaiGossipProtocol peer = started("peer", GossipConfig.builder());
            MumbaiGossipProtocol node = started("node", GossipConfig.builder().metadata(Map.of("x", metadata)));
            node.watchKeys("", new ChangeListener<>() {
                @Override
                public void changed(KeyChange change) {}

                @Override
                public void failed(IllegalStateException reason) {
                    received.add(reason.getCause().getMessage());
                }
            });

            beginShortage();
            // The node writes its metadata when it greets the peer.
            metadata.failNext(1);
            join(node, peer);
            String ownThread = "mumbai-gossip-" + node.getLocalAddress().getPort();
            await(() -> !newLibraryThreads().contains(ownThread));
            // Only the node that has failed is left to make the delayed calls.
            peer.kill();

            limit.lift();
            assertEquals("thrown by a test", nextReceived());
            await(() -> log.contains("has failed"));
            await(() -> newLibraryThreads().isEmpty());
        }
    }

    @Test
    void aStopNeedsNoThreadAndWhatItDelaysArrivesAfterward(@TempDir Path folder) throws Exception {
        try (RecordedLog log = new RecordedLog(MumbaiGossipProtocol.class)) {
            MumbaiGossipProtocol node = started("node", GossipConfig.builder().stateDir(folder));
            node.watchKeys("", change -> received.add(change.key()));

            beginShortage();
            node.setLocalData("last-write", 1);
            node.stop(Duration.ZERO);
            assertTrue(Files.readString(folder.resolve("state.json")).contains("last-write"));

            limit.lift();
            assertEquals("last-write", nextReceived());
            await(() -> log.contains("node: stopped"));
            await(() -> newLibraryThreads().isEmpty());
        }
    }

    @Test
    void aChangeArrivesWhenTheApplicationsExecutorGetsAThreadAgain() throws Exception {
        AtomicInteger attempts = new AtomicInteger();
        Executor executor = task -> {
            if (attempts.getAndIncrement() == 0) {
                throw new OutOfMemoryError("unable to create native thread");
            }
            task.run();
        };
        MumbaiGossipProtocol node = started("node", GossipConfig.builder().executor(executor));
        node.watchKeys("", change -> received.add(change.key()));

        node.setLocalData("k", 1);
        assertEquals("k", nextReceived());
    }

    @Test
    void aStartThatIsRefusedAnyThreadLeavesNothingOpen(@TempDir Path folder) throws Exception {
        Path keys = Files.writeString(folder.resolve("keys"), Keyring.generate());
        int port;
        try (DatagramSocket free = new DatagramSocket(0, InetAddress.getLoopbackAddress())) {
            port = free.getLocalPort();
        }
        MumbaiGossipProtocol node =
                node("node", port, GossipConfig.builder().keyFile(keys).stateDir(folder.resolve("state")));
        node.watchKeys("", change -> received.add(change.key()));
        node.setLocalData("queued", 1);

        limit.allow(0);
        assertThrows(OutOfMemoryError.class, node::start);
        for (int room = 1; !node.isRunning(); room++) {
            limit.allow(room);
            try {
                node.start();
            } catch (OutOfMemoryError _) {
                assertFalse(node.isRunning());
                limit.lift();
                await(() -> newLibraryThreads().isEmpty());
                assertNull(received.peek());
            }
        }

        limit.lift();
        assertEquals("queued", nextReceived());
    }
}
