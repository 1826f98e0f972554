package mumbai.gossip;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.lang.ref.WeakReference;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.temporal.ChronoUnit;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import mumbai.gossip.MumbaiGossipProtocol.GossipConfig;
import mumbai.gossip.MumbaiGossipProtocol.RefusedWriteException;
import mumbai.gossip.config.Parameter;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** Calls before the start, during a stop and after it, and the isolation of listeners. */
@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class LifecycleTest {
    private static final Duration FOREVER = ChronoUnit.FOREVER.getDuration();

    private final List<MumbaiGossipProtocol> nodes = new ArrayList<>();

    @AfterEach
    void stopAll() {
        nodes.forEach(MumbaiGossipProtocol::kill);
    }

    private MumbaiGossipProtocol node(GossipConfig.Builder config) {
        MumbaiGossipProtocol node = new MumbaiGossipProtocol("n" + nodes.size(), "127.0.0.1", 0, config.build());
        nodes.add(node);
        return node;
    }

    private MumbaiGossipProtocol node() {
        return node(GossipConfig.builder());
    }

    private static int port(MumbaiGossipProtocol node) {
        return node.getLocalAddress().getPort();
    }

    private static Set<Thread> libraryThreads() {
        return Thread.getAllStackTraces().keySet().stream()
                .filter(thread -> thread.getName().startsWith("mumbai-gossip"))
                .collect(Collectors.toSet());
    }

    @Test
    void everyReadShowsQueuedWrites() {
        MumbaiGossipProtocol node = node();
        node.setLocalData("k", 1);
        node.setLocalData("gone", 1);
        assertTrue(node.deleteLocalData("gone"));
        assertFalse(node.deleteLocalData("gone"));

        assertEquals(Map.of("k", 1), node.getAll(""));
        assertEquals(1, node.statistics().entries());
        assertEquals("", node.getClusterEntry("k").version);
        assertEquals(Set.of("k"), ((Map<?, ?>) node.getClusterStatus().get("localData")).keySet());
    }

    @Test
    void aStoppedNodeRefusesWritesUntilItsNextStart() throws Exception {
        MumbaiGossipProtocol node = node();
        node.start();
        node.setLocalData("k", "old");
        node.stop();
        node.stop();

        assertThrows(IllegalStateException.class, () -> node.setLocalData("k", "new"));
        assertThrows(IllegalStateException.class, () -> node.register("k", "new"));
        assertThrows(IllegalStateException.class, () -> node.deleteLocalData("k"));
        assertEquals(Map.of("k", "old"), node.getAll(""));

        node.start();
        assertTrue(node.deleteLocalData("k"));
    }

    @Test
    void aRestartReportsOnlyWhatDoesNotReturnAsRemoved() throws Exception {
        MumbaiGossipProtocol node = node();
        MumbaiGossipProtocol staying = node();
        MumbaiGossipProtocol crashing = node();
        node.start();
        for (MumbaiGossipProtocol peer : List.of(staying, crashing)) {
            peer.register(peer == staying ? "staying" : "crashing", 1);
            peer.addNode("seed", "127.0.0.1", port(node));
            peer.start();
        }
        while (node.getAll("").size() < 2) {
            Thread.sleep(5);
        }

        BlockingQueue<String> removedMembers = new LinkedBlockingQueue<>();
        BlockingQueue<String> removedKeys = new LinkedBlockingQueue<>();
        node.watchMembers(change -> {
            if (change.newState() == null) {
                removedMembers.add(change.id());
            }
        });
        node.watchKeys("", change -> {
            if (change.deleted()) {
                removedKeys.add(change.key());
            }
        });

        node.stop();
        crashing.kill();
        node.start();
        assertEquals("n2", removedMembers.take());
        assertEquals("crashing", removedKeys.take());

        node.stop();
        assertEquals(List.of(), List.copyOf(removedMembers));
        assertEquals(List.of(), List.copyOf(removedKeys));
    }

    @Test
    void aStartReportsOnlyTheLastQueuedWriteToAKeyUnlessTheWritesCancelOut() throws Exception {
        MumbaiGossipProtocol node = node();
        BlockingQueue<KeyChange> changes = new LinkedBlockingQueue<>();
        node.watchKeys("", changes::add);

        node.setLocalData("cancelled", 1);
        node.deleteLocalData("cancelled");
        node.setLocalData("replaced", 1);
        node.setLocalData("replaced", 2);
        node.start();

        assertEquals(new KeyChange("cancelled", null, 1, false), changes.take());
        assertEquals(new KeyChange("cancelled", 1, null, true), changes.take());
        assertEquals(new KeyChange("replaced", null, 2, false), changes.take());
    }

    @Test
    void aWriteThatWouldFailTheStartIsRefusedAtTheCall() throws Exception {
        MumbaiGossipProtocol node = node(GossipConfig.builder().set(Parameter.MAX_ENTRIES, 1));
        node.setLocalData("z", 1);
        node.setLocalData("z", 2);

        RefusedWriteException full = assertThrows(RefusedWriteException.class, () -> node.setLocalData("a", 1));
        assertEquals("entry.capacity", full.reason());
        assertTrue(full.getMessage().contains("Parameter.MAX_ENTRIES"), full::getMessage);

        node.deleteLocalData("z");
        node.setLocalData("a", 1);
        node.start();
        assertEquals(Map.of("a", 1), node.getAll(""));
    }

    @Test
    void aLoneNodeThatGetsASeedWaitsForTheClustersEntries() throws Exception {
        MumbaiGossipProtocol first = node();
        for (int i = 0; i < 500; i++) {
            first.setLocalData("k" + i, i);
        }
        first.start();

        MumbaiGossipProtocol second = node();
        second.start();
        assertTrue(second.awaitLoaded(Duration.ZERO));

        second.addNode("first", "127.0.0.1", port(first));
        assertTrue(second.awaitLoaded(FOREVER));
        assertEquals(500, second.getAll("").size());
    }

    @Test
    void aRegistrationMadeBeforeJoiningIsWrittenAgainOnceTheNodeIsLoaded() throws Exception {
        MumbaiGossipProtocol first = node();
        first.start();
        MumbaiGossipProtocol second = node();
        BlockingQueue<String> changes = new LinkedBlockingQueue<>();
        second.watchKeys("", change -> changes.add(change.key()));

        second.start();
        second.register("service", 1);
        long before = second.getClusterEntry("service").timestamp;

        second.addNode("first", "127.0.0.1", port(first));
        while (first.getClusterEntry("service") == null || first.getClusterEntry("service").timestamp == before) {
            Thread.sleep(5);
        }

        second.setLocalData("last", 1);
        assertEquals("service", changes.take());
        assertEquals("last", changes.take());
    }

    @Test
    void aNodeThatCanReadItsStateButNotSaveItStartsAndRetries(@TempDir Path folder) throws Exception {
        MumbaiGossipProtocol before = node(GossipConfig.builder().stateDir(folder));
        before.setLocalData("k", 1);
        before.start();
        before.stop();
        assertEquals(0, before.failedSaves());

        // Directories in place of these files keep even root from writing them.
        Files.delete(folder.resolve("lock"));
        Files.createDirectory(folder.resolve("lock"));
        Path obstacle = Files.createDirectory(folder.resolve("state.json.new"));

        MumbaiGossipProtocol node = node(GossipConfig.builder().stateDir(folder));
        node.start();
        assertEquals(1, node.getClusterData("k"));
        assertTrue(node.failedSaves() > 0);
        assertTrue(node.unsavedAge().isPositive());

        node.setLocalData("later", 2);
        Files.delete(obstacle);
        while (!Files.readString(folder.resolve("state.json")).contains("later")
                || node.unsavedAge().isPositive()) {
            Thread.sleep(20);
        }
    }

    @Test
    void loneNodesThatAddEachOtherOrThemselvesBecomeReady() throws Exception {
        // Seeds that name each other found their cluster after the failure timeout.
        GossipConfig.Builder fast = GossipConfig.builder()
                .set(Parameter.GOSSIP_INTERVAL, 100)
                .set(Parameter.SUSPECT_TIMEOUT, 1_000)
                .set(Parameter.FAILURE_TIMEOUT, 2_000)
                .set(Parameter.VERIFY_TIMEOUT, 500);
        MumbaiGossipProtocol left = node(fast);
        MumbaiGossipProtocol right = node(fast);
        MumbaiGossipProtocol alone = node();
        List<MumbaiGossipProtocol> all = List.of(left, right, alone);
        for (MumbaiGossipProtocol node : all) {
            node.start();
        }

        left.addNode("seed", "127.0.0.1", port(right));
        right.addNode("seed", "127.0.0.1", port(left));
        alone.addNode("seed", "127.0.0.1", port(alone));

        for (MumbaiGossipProtocol node : all) {
            assertTrue(node.awaitLoaded(FOREVER));
        }
    }

    @Test
    void aWaitingStopBlocksNoOtherCallAndAShorterTimeoutEndsIt() throws Exception {
        MumbaiGossipProtocol peer = node();
        peer.start();

        // The peer stays a live member after its crash, so the first stop would wait for an hour.
        MumbaiGossipProtocol node = node(GossipConfig.builder()
                .set(Parameter.SUSPECT_TIMEOUT, Duration.ofHours(1))
                .set(Parameter.FAILURE_TIMEOUT, Duration.ofHours(2))
                .seed("127.0.0.1", port(peer)));
        node.start();
        assertTrue(node.awaitLoaded(FOREVER));

        peer.kill();
        node.setLocalData("k", 1);
        Thread stop = new Thread(() -> node.stop(FOREVER));
        stop.start();
        assertThrows(IllegalStateException.class, () -> {
            while (true) {
                node.setLocalData("k", 1);
                Thread.sleep(5);
            }
        });

        assertFalse(node.pingNode("n0"));
        assertTrue(node.isRunning());

        Thread restart = new Thread(() -> assertDoesNotThrow(node::start));
        restart.start();
        while (restart.getState() != Thread.State.WAITING) {
            Thread.sleep(5);
        }

        node.stop(Duration.ZERO);
        stop.join();
        restart.join();
        assertTrue(node.isRunning());
        assertEquals(1, node.getClusterData("k"));
    }

    @Test
    void holdingTheNodesMonitorKeepsOtherThreadsFromWritingOrStarting() throws Exception {
        MumbaiGossipProtocol node = node();
        List<Thread> others = Stream.<Runnable>of(
                        () -> node.setLocalData("k", 2),
                        () -> node.deleteLocalData("other"),
                        () -> assertDoesNotThrow(node::start))
                .map(Thread::new)
                .toList();

        synchronized (node) {
            for (Thread other : others) {
                other.start();
                while (other.getState() != Thread.State.BLOCKED) {
                    assertTrue(other.isAlive());
                    Thread.sleep(5);
                }
            }

            node.start();
            node.setLocalData("k", 1);
            assertEquals(1, node.getClusterData("k"));
            node.stop();
            node.start();
        }

        for (Thread other : others) {
            other.join();
        }
        assertEquals(2, node.getClusterData("k"));
    }

    @Test
    void invalidArgumentsAreRefusedAtTheCall() {
        MumbaiGossipProtocol node = node();
        assertThrows(NullPointerException.class, () -> node.watchKeys(null, _ -> {}));
        assertThrows(NullPointerException.class, () -> node.watchKeys("", null));
        assertThrows(NullPointerException.class, () -> node.watchMembers(null));
        assertThrows(NullPointerException.class, () -> node.keyChanges(null));
        assertThrows(NullPointerException.class, () -> node.memberChanges().subscribe(null));
        assertThrows(NullPointerException.class, () -> node.setLocalData(null, 1));
        assertThrows(IllegalArgumentException.class, () -> node.stop(Duration.ofSeconds(-1)));

        GossipConfig.Builder outOfRange = GossipConfig.builder().set(Parameter.DEAD_RETENTION, FOREVER);
        assertThrows(IllegalArgumentException.class, outOfRange::build);
    }

    @Test
    void aStopBeforeTheStartKeepsSubscriptionsAndListenersRunOnTheExecutor() throws Exception {
        ExecutorService executor = Executors.newSingleThreadExecutor(task -> new Thread(task, "application"));
        try {
            MumbaiGossipProtocol node = node(GossipConfig.builder().executor(executor));
            BlockingQueue<String> threads = new LinkedBlockingQueue<>();
            node.watchKeys("", _ -> threads.add(Thread.currentThread().getName()));
            node.stop();
            node.start();

            node.setLocalData("k", 1);
            assertEquals("application", threads.take());

            node.close();
            assertFalse(executor.isShutdown());
        } finally {
            executor.shutdown();
        }
    }

    @Test
    void aListenerCanStopTheNodeEvenOnADirectExecutor() throws Exception {
        MumbaiGossipProtocol node = node(GossipConfig.builder().executor(Runnable::run));
        CountDownLatch stopped = new CountDownLatch(1);
        node.watchKeys("", _ -> {
            node.stop();
            stopped.countDown();
        });

        node.start();
        node.setLocalData("k", 1);
        stopped.await();
        assertFalse(node.isRunning());
    }

    @Test
    void theBuilderDecidesWhetherTheNodeKeepsTheJvmAlive() throws Exception {
        for (boolean daemon : List.of(true, false)) {
            MumbaiGossipProtocol node = node(GossipConfig.builder().daemon(daemon));
            node.start();

            String name = "mumbai-gossip-" + port(node);
            List<Boolean> daemonFlags = libraryThreads().stream()
                    .filter(thread -> thread.getName().equals(name))
                    .map(Thread::isDaemon)
                    .toList();
            assertEquals(List.of(daemon), daemonFlags);
        }
    }

    @Test
    void noThreadOutlivesClose(@TempDir Path folder) throws Exception {
        Set<Thread> before = libraryThreads();
        MumbaiGossipProtocol node = node(GossipConfig.builder().stateDir(folder));
        CountDownLatch called = new CountDownLatch(1);
        node.watchKeys("", _ -> called.countDown());
        node.start();
        node.setLocalData("k", 1);
        called.await();

        node.close();
        for (Thread thread : libraryThreads()) {
            if (!before.contains(thread)) {
                // The wait in close() is bounded, so a busy machine may need longer.
                thread.join(Duration.ofSeconds(30).toMillis());
                assertFalse(thread.isAlive(), thread::getName);
            }
        }
    }

    @Test
    void aThreadThatCompressedADatagramDoesNotPinTheClassLoader() throws Exception {
        WeakReference<ClassLoader> loader = compressInOwnClassLoader();
        for (int i = 0; i < 100 && loader.get() != null; i++) {
            System.gc();
            Thread.sleep(20);
        }
        assertNull(loader.get());
    }

    private static WeakReference<ClassLoader> compressInOwnClassLoader() throws Exception {
        URL classes =
                MumbaiGossipProtocol.class.getProtectionDomain().getCodeSource().getLocation();
        try (URLClassLoader loader = new URLClassLoader(new URL[] {classes}, ClassLoader.getPlatformClassLoader())) {
            var deflate = loader.loadClass("mumbai.gossip.wire.Frame").getDeclaredMethod("deflate", byte[].class);
            deflate.setAccessible(true);
            deflate.invoke(null, (Object) new byte[300]);
            return new WeakReference<>(loader);
        }
    }
}
