package mumbai.gossip;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.io.RandomAccessFile;
import java.net.DatagramSocket;
import java.net.InetAddress;
import java.nio.file.FileAlreadyExistsException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.stream.IntStream;
import mumbai.gossip.MumbaiGossipProtocol.GossipConfig;
import mumbai.gossip.config.Parameter;
import mumbai.gossip.runtime.StateFile;
import mumbai.gossip.wire.Entry;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.condition.DisabledOnOs;
import org.junit.jupiter.api.condition.OS;
import org.junit.jupiter.api.io.TempDir;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.json.JsonMapper;

/** What starts and stops do with a state directory that is damaged, removed or not writable. */
@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
public class SavedStateTest {
    private static final Duration PATIENCE = Duration.ofMinutes(1);
    private static final Duration RETENTION = Duration.ofSeconds(1);

    private final List<MumbaiGossipProtocol> nodes = new ArrayList<>();

    @TempDir
    private Path folder;

    /** Makes every further snapshot fail, even for root, and returns the directory that is in the way. */
    public static Path obstructSaves(Path directory) throws IOException {
        while (true) {
            try {
                return Files.createDirectory(directory.resolve("state.json.new"));
            } catch (FileAlreadyExistsException _) {
                // A save is in progress.
            }
        }
    }

    /** Makes appends fail, if the journal that the snapshot names has no line yet. */
    public static void obstructJournal(Path directory) throws IOException {
        Files.createDirectory(currentJournal(directory));
    }

    @AfterEach
    void stopAll() {
        nodes.forEach(MumbaiGossipProtocol::kill);
    }

    private MumbaiGossipProtocol node(int port, GossipConfig.Builder config) {
        MumbaiGossipProtocol node = new MumbaiGossipProtocol("n" + nodes.size(), "127.0.0.1", port, config.build());
        nodes.add(node);
        return node;
    }

    private GossipConfig.Builder saving() {
        return GossipConfig.builder().stateDir(folder.resolve("state"));
    }

    private Path file() {
        return folder.resolve("state/state.json");
    }

    private void damageState() throws IOException {
        Files.createDirectories(file().getParent());
        Files.writeString(file(), "{");
    }

    private int freePort() throws IOException {
        MumbaiGossipProtocol node = node(0, GossipConfig.builder());
        node.start();
        node.kill();
        return node.getLocalAddress().getPort();
    }

    @Test
    @DisabledOnOs(OS.WINDOWS)
    void aStalledDiskDelaysAConfirmationAndAWriteOnlyBrieflyAndLosesNothingOnceItRecovers() throws Exception {
        warmUpFlush();
        MumbaiGossipProtocol node = node(0, saving());
        node.start();
        MumbaiGossipProtocol job = node(
                0,
                GossipConfig.builder().seed("127.0.0.1", node.getLocalAddress().getPort()));
        job.start();
        assertTrue(job.awaitLoaded(PATIENCE));

        // Opening a named pipe for writing blocks until the pipe has a reader.
        Path journal = currentJournal(file().getParent());
        assertEquals(0, new ProcessBuilder("mkfifo", journal.toString()).start().waitFor());
        long stalled = System.nanoTime();
        job.setLocalData("theirs", 1);
        job.flush(PATIENCE);
        assertTrue(System.nanoTime() - stalled >= Duration.ofMillis(100).toNanos(), "the datagram did not wait");
        node.setLocalData("own", 1);
        assertTrue(System.nanoTime() - stalled >= Duration.ofSeconds(1).toNanos(), "the write did not wait");

        try (var _ = new RandomAccessFile(journal.toFile(), "rw")) {
            node.stop();
        }
        assertEquals(Set.of("own", "theirs"), Set.copyOf(savedKeys()));
    }

    /** The first flush of a JVM loads classes for so long that it could pass for a wait for the disk. */
    private void warmUpFlush() throws Exception {
        MumbaiGossipProtocol seed = node(0, GossipConfig.builder());
        seed.start();
        MumbaiGossipProtocol writer = node(
                0,
                GossipConfig.builder().seed("127.0.0.1", seed.getLocalAddress().getPort()));
        writer.start();
        writer.setLocalData("k", 1);
        writer.flush(PATIENCE);
    }

    /** Returns the journal that the snapshot in a directory names. */
    private static Path currentJournal(Path directory) {
        JsonNode state = JsonMapper.shared().readTree(directory.resolve("state.json"));
        return directory.resolve("journal." + state.get("journal").longValue());
    }

    private List<String> savedKeys() throws IOException {
        return StateFile.inspect(file().getParent(), "", Long.MAX_VALUE, () -> false).entries().stream()
                .map(Entry::key)
                .toList();
    }

    @Test
    void aNodeThatWasDownForLongIsReadyOnlyWithoutTheKeysThatWereDeleted() throws Exception {
        // More than the first exchange can delete.
        List<String> keys = IntStream.range(0, 3_000).mapToObj(i -> "k" + i).toList();
        MumbaiGossipProtocol before = node(0, saving());
        keys.forEach(key -> before.setLocalData(key, 1));
        before.start();
        before.stop();

        MumbaiGossipProtocol peer = node(0, GossipConfig.builder().set(Parameter.TOMBSTONE_RETENTION, RETENTION));
        peer.start();
        keys.forEach(key -> peer.setLocalData(key, 2));
        keys.forEach(peer::deleteLocalData);
        // The peer archives the tombstones at its next tick after the retention.
        Thread.sleep(RETENTION.multipliedBy(3));

        MumbaiGossipProtocol node = node(
                0,
                saving().set(Parameter.TOMBSTONE_RETENTION, RETENTION)
                        .seed("127.0.0.1", peer.getLocalAddress().getPort()));
        node.start();
        assertTrue(node.awaitLoaded(PATIENCE));
        assertEquals(0, node.statistics().entries());
    }

    @Test
    void aRunThatNeverLoadsDoesNotEndALongAbsence() throws Exception {
        MumbaiGossipProtocol node = node(0, GossipConfig.builder().set(Parameter.TOMBSTONE_RETENTION, RETENTION));
        node.setLocalData("k", 1);
        node.start();
        node.kill();
        node.addNode("down", "127.0.0.1", freePort());
        Thread.sleep(RETENTION.plusMillis(10));

        try (RecordedLog log = new RecordedLog(StateFile.class)) {
            node.start();
            node.kill();
            node.start();

            assertEquals(2, log.count("this node was down"));
        }
    }

    @Test
    void aNodeWithADamagedFileIsNotReadyUntilItHasSyncedWithAPeer() throws Exception {
        damageState();
        int port = freePort();
        int peerPort = freePort();
        MumbaiGossipProtocol node = node(
                port,
                saving().seed("127.0.0.1", port)
                        .seed("127.0.0.1", peerPort)
                        .set(Parameter.GOSSIP_INTERVAL, 20)
                        .set(Parameter.RECONNECT_INTERVAL, 50)
                        .set(Parameter.SUSPECT_TIMEOUT, 300)
                        .set(Parameter.FAILURE_TIMEOUT, 500));
        node.start();
        assertFalse(node.awaitLoaded(Duration.ofSeconds(1)));

        MumbaiGossipProtocol peer = node(peerPort, GossipConfig.builder());
        peer.setLocalData("k", 1);
        peer.start();
        assertTrue(node.awaitLoaded(PATIENCE));
        assertEquals(1, node.getClusterData("k"));
        assertEquals("{", Files.readString(file().resolveSibling("state.json.invalid")));
    }

    @Test
    void aStateStaysDamagedAcrossRestartsUntilTheNodeHasSynced() throws Exception {
        damageState();
        MumbaiGossipProtocol emptyPeer = node(0, GossipConfig.builder());
        try (DatagramSocket silent = new DatagramSocket(0, InetAddress.ofLiteral("127.0.0.1"))) {
            for (int run = 0; run < 2; run++) {
                MumbaiGossipProtocol node = node(0, saving().seed("127.0.0.1", silent.getLocalPort()));
                node.setLocalData("queued/" + run, 1);
                for (int start = 0; start < 2; start++) {
                    node.start();
                    node.setLocalData("written/" + run + start, 1);
                    node.stop(Duration.ZERO);
                }
                assertThrows(IllegalArgumentException.class, node(0, saving())::start);
            }
        }
        assertEquals("{", Files.readString(file().resolveSibling("state.json.invalid")));
        assertTrue(Files.notExists(file().resolveSibling("state.json.invalid.2")));

        emptyPeer.start();
        MumbaiGossipProtocol node =
                node(0, saving().seed("127.0.0.1", emptyPeer.getLocalAddress().getPort()));
        node.start();
        assertTrue(node.awaitLoaded(PATIENCE));
        node.stop();

        MumbaiGossipProtocol recovered = node(0, saving());
        recovered.start();
        assertEquals(6, recovered.statistics().entries());
    }

    @Test
    void aStopFailsOnceIfEntriesAreNeitherSavedNorConfirmedAndCanBeRetried() throws Exception {
        MumbaiGossipProtocol node = node(freePort(), saving());
        node.start();
        Path obstacle = obstructSaves(file().getParent());
        obstructJournal(file().getParent());
        node.setLocalData("precious", 1);

        assertThrows(StopException.class, node::stop);
        node.stop();

        // The start needs the port and the lock.
        Files.delete(obstacle);
        node.start();
        node.stop();
        assertTrue(Files.readString(file()).contains("precious"));
    }

    @Test
    void aFailedSnapshotIsNoErrorWhileTheJournalsHaveEveryEntry() throws Exception {
        MumbaiGossipProtocol node = node(0, saving());
        node.start();
        obstructSaves(file().getParent());
        try (RecordedLog log = new RecordedLog(StateFile.class)) {
            node.setLocalData("first", 1);
            node.stop();
            node.start();
            node.setLocalData("second", 1);
            node.stop();
            assertEquals(2, log.count("; the journal has the latest changes"));
        }
        assertEquals(List.of("first", "second"), savedKeys());

        node.start();
        Files.delete(currentJournal(file().getParent()));
        assertThrows(StopException.class, node::stop);
    }

    @Test
    void aTombstoneThatExpiresIsSavedAndKeepsItsKeyDeletedAfterTwoRestarts() throws Exception {
        // This node is away while the key is deleted.
        MumbaiGossipProtocol absent = node(0, GossipConfig.builder());
        absent.setLocalData("deleted", 1);
        absent.setLocalData("live", 1);
        absent.start();
        absent.kill();

        GossipConfig.Builder forgetful = saving().set(Parameter.TOMBSTONE_RETENTION, RETENTION);
        MumbaiGossipProtocol node = node(0, forgetful);
        node.start();
        node.setLocalData("deleted", 2);
        node.deleteLocalData("deleted");
        Thread.sleep(RETENTION.plusMillis(1));

        for (int restart = 0; restart < 2; restart++) {
            node.stop();
            node = node(0, forgetful);
            node.start();
        }

        absent.addNode("seed", "127.0.0.1", node.getLocalAddress().getPort());
        absent.start();
        while (absent.getClusterData("deleted") != null || node.getClusterData("live") == null) {
            assertNull(node.getClusterData("deleted"));
            Thread.sleep(5);
        }
    }
}
