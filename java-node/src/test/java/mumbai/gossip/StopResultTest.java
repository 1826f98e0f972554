package mumbai.gossip;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.net.DatagramSocket;
import java.net.InetAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.logging.Level;
import java.util.logging.Logger;
import mumbai.gossip.MumbaiGossipProtocol.GossipConfig;
import mumbai.gossip.config.Parameter;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** How an application learns whether a stop may have lost writes. */
class StopResultTest {
    private static final Duration PATIENCE = Duration.ofMinutes(1);

    @Test
    void aStopIsConfirmedOnlyIfThePeerHasEveryWrite() throws Exception {
        try (var peer = new MumbaiGossipProtocol("peer", "127.0.0.1", 0);
                var node = new MumbaiGossipProtocol("node", "127.0.0.1", 0)) {
            peer.start();
            node.addNode("peer", "127.0.0.1", peer.getLocalAddress().getPort());
            node.start();
            assertTrue(node.awaitLoaded(PATIENCE));

            node.setLocalData("early", 1);
            assertFalse(node.isStopConfirmed());

            node.stop(PATIENCE);
            assertTrue(node.isStopConfirmed());
            assertEquals(1, peer.getClusterData("early"));

            // The last node takes the entry with it.
            peer.stop();
            assertFalse(peer.isStopConfirmed());
        }
    }

    @Test
    void aStopThatLosesWritesFailsOnceAndTheNextRunDeliversThem() throws Exception {
        try (var silent = new DatagramSocket(0, InetAddress.ofLiteral("127.0.0.1"));
                var peer = new MumbaiGossipProtocol("peer", "127.0.0.1", 0);
                var node = new MumbaiGossipProtocol("node", "127.0.0.1", 0)) {
            node.addNode("silent", "127.0.0.1", silent.getLocalPort());
            node.start();
            node.setLocalData("order", "paid");
            node.register("service", 1);

            StopException loss = assertThrows(StopException.class, () -> node.stop(Duration.ZERO));
            assertEquals(List.of("order"), loss.keys());
            assertFalse(loss.hasSaveFailed());
            assertTrue(loss.getMessage().endsWith("start and stop this node again"), loss::getMessage);
            assertFalse(node.isRunning());
            node.stop();

            peer.start();
            node.addNode("peer", "127.0.0.1", peer.getLocalAddress().getPort());
            node.start();
            node.stop(PATIENCE);
            assertEquals("paid", peer.getClusterData("order"));
        }
    }

    @Test
    void theErrorOfAStopDoesNotReplaceTheExceptionOfATryBlock() throws Exception {
        try (var silent = new DatagramSocket(0, InetAddress.ofLiteral("127.0.0.1"))) {
            GossipConfig config = GossipConfig.builder()
                    .seed("127.0.0.1", silent.getLocalPort())
                    .set(Parameter.GOSSIP_INTERVAL, 20)
                    .build();

            ArithmeticException thrown = assertThrows(ArithmeticException.class, () -> {
                try (var node = new MumbaiGossipProtocol("node", "127.0.0.1", 0, config)) {
                    node.start();
                    node.setLocalData("order", "paid");
                    throw new ArithmeticException();
                }
            });
            assertInstanceOf(StopException.class, thrown.getSuppressed()[0]);
        }
    }

    @ParameterizedTest
    @CsvSource({"WARNING, 1", "OFF, 0"})
    void aStopInAShutdownHookReportsLostWritesUnlessTheLoggerIsOff(String level, int warnings, @TempDir Path directory)
            throws Exception {
        Path output = directory.resolve("output");
        String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
        Process process = new ProcessBuilder(
                        java,
                        "-XX:TieredStopAtLevel=1",
                        "-cp",
                        System.getProperty("java.class.path"),
                        Application.class.getName(),
                        level)
                .redirectErrorStream(true)
                .redirectOutput(output.toFile())
                .start();

        try {
            assertTrue(process.waitFor(PATIENCE.toSeconds(), TimeUnit.SECONDS), "the application did not exit");

            String text = Files.readString(output);
            long logged = text.lines()
                    .filter(line -> line.contains("recent writes may be lost"))
                    .count();
            assertEquals(warnings, logged, text);
            assertTrue(text.contains("confirmed: false"), text);
        } finally {
            process.destroyForcibly();
        }
    }

    /** Writes after its only peer has crashed, and stops once the JVM has reset the loggers. */
    static final class Application {
        private static final Logger LIBRARY = Logger.getLogger("mumbai.gossip");

        private Application() {}

        public static void main(String[] arguments) throws Exception {
            var peer = new MumbaiGossipProtocol("peer", "127.0.0.1", 0);
            var node = new MumbaiGossipProtocol("node", "127.0.0.1", 0);
            peer.start();
            node.addNode("peer", "127.0.0.1", peer.getLocalAddress().getPort());
            peer.kill();
            node.start();

            LIBRARY.setLevel(Level.parse(arguments[0]));
            node.setLocalData("order", "paid");

            Runtime.getRuntime().addShutdownHook(new Thread(() -> {
                while (Logger.getLogger("").getHandlers().length > 0 || LIBRARY.getLevel() != null) {
                    LockSupport.parkNanos(1_000_000);
                }
                assertThrows(StopException.class, () -> node.stop(Duration.ZERO));
                System.out.println("confirmed: " + node.isStopConfirmed());
            }));
            System.exit(0);
        }
    }
}
