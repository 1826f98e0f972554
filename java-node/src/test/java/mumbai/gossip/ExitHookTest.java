package mumbai.gossip;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import mumbai.gossip.MumbaiGossipProtocol.GossipConfig;
import mumbai.gossip.config.Parameter;
import mumbai.gossip.runtime.StateFile;
import mumbai.gossip.wire.Entry;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;

/** A program that ends without a stop still hands off and saves its writes, and retracts its registrations. */
class ExitHookTest {
    private static final Duration PATIENCE = Duration.ofMinutes(1);
    /** More than one broadcast carries. */
    private static final int WRITES = 300;

    enum Ending {
        MAIN_RETURNS,
        EXIT_WITH_THE_NODES_MONITOR,
        OWN_HOOK_WRITES
    }

    @ParameterizedTest
    @EnumSource
    void anExitLosesNoWriteAndLeavesNoRegistration(Ending ending, @TempDir Path folder) throws Exception {
        // This peer does not hide a registration merely because its writer is silent.
        GossipConfig patient = GossipConfig.builder()
                .set(Parameter.SUSPECT_TIMEOUT, Duration.ofHours(1))
                .set(Parameter.FAILURE_TIMEOUT, Duration.ofHours(2))
                .build();
        var peer = new MumbaiGossipProtocol("peer", "127.0.0.1", 0, patient);
        try (AutoCloseable _ = peer::kill) {
            peer.start();
            Path log = folder.resolve("log");
            Process process = new ProcessBuilder(
                            Path.of(System.getProperty("java.home"), "bin", "java")
                                    .toString(),
                            "-XX:TieredStopAtLevel=1",
                            "-cp",
                            System.getProperty("java.class.path"),
                            Application.class.getName(),
                            ending.name(),
                            Integer.toString(peer.getLocalAddress().getPort()),
                            folder.toString())
                    .redirectErrorStream(true)
                    .redirectOutput(log.toFile())
                    .start();

            try {
                assertTrue(process.waitFor(2 * PATIENCE.toSeconds(), TimeUnit.SECONDS), "the application did not exit");
                assertEquals(0, process.exitValue(), Files.readString(log));
            } finally {
                process.destroyForcibly();
            }

            assertEquals(WRITES, peer.getAll("key/").size(), Files.readString(log));
            assertEquals(Ending.OWN_HOOK_WRITES == ending, peer.getClusterData("late") != null);
            assertEquals(Map.of(), peer.getAll("api/"));
            List<Entry> saved =
                    StateFile.inspect(folder, "", Long.MAX_VALUE, () -> false).entries();
            assertTrue(saved.stream()
                    .map(Entry::key)
                    .toList()
                    .containsAll(peer.getAll("").keySet()));
        }
    }

    static final class Application {
        private Application() {}

        public static void main(String[] arguments) throws Exception {
            Ending ending = Ending.valueOf(arguments[0]);
            GossipConfig config = GossipConfig.builder()
                    .seed("127.0.0.1", Integer.parseInt(arguments[1]))
                    .stateDir(Path.of(arguments[2]))
                    .daemon(true)
                    .build();
            var node = new MumbaiGossipProtocol("node", "127.0.0.1", 0, config);
            node.start();
            assertTrue(node.awaitLoaded(PATIENCE));
            node.register("api/early", 1);

            for (int i = 0; i < WRITES; i++) {
                node.setLocalData("key/" + i, "x".repeat(200));
            }

            if (ending == Ending.OWN_HOOK_WRITES) {
                Runtime.getRuntime().addShutdownHook(new Thread(() -> writeAfterTheLibrarysHook(node)));
            } else if (ending == Ending.EXIT_WITH_THE_NODES_MONITOR) {
                synchronized (node) {
                    System.exit(0);
                }
            }
        }

        private static void writeAfterTheLibrarysHook(MumbaiGossipProtocol node) {
            do {
                LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(100));
            } while (Thread.getAllStackTraces().keySet().stream()
                    .anyMatch(thread -> thread.getName().equals("mumbai-gossip-exit")));
            node.setLocalData("late", 1);
            node.register("api/late", 1);
            node.register("key/0", "would replace a permanent value");
        }
    }
}
