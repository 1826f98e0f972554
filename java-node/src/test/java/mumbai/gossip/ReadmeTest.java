package mumbai.gossip;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTimeoutPreemptively;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.ByteArrayOutputStream;
import java.io.File;
import java.io.IOException;
import java.net.BindException;
import java.net.DatagramSocket;
import java.net.InetAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.tools.ToolProvider;
import mumbai.gossip.config.Parameter;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/**
 * Compiles each Java example from the README's text, and runs it in a JVM of its own, on loopback. The recipes for
 * Spring Boot, SLF4J and Log4j run in {@code tests/install} instead, so that building the node does not download them.
 * The Spring Boot application there also runs the example of a flush.
 */
class ReadmeTest {
    private static final Pattern HEADING_OR_BLOCK = Pattern.compile("(?ms)^#+ (.*?)$|^```(\\w*)\\R(.*?)^```");
    private static final String CLASS_PATH = System.getProperty("java.class.path");

    /** Surrounds the members of a program with the imports that the README names, and with helpers. */
    private static final String PROGRAM = """
            import java.nio.file.*;
            import java.time.*;
            import java.util.*;
            import java.util.concurrent.*;
            import mumbai.gossip.*;
            import mumbai.gossip.MumbaiGossipProtocol.GossipConfig;
            import mumbai.gossip.MumbaiGossipProtocol.MumbaiNode.NodeState;
            import mumbai.gossip.config.Parameter;
            %s

            public class Example {
                %s

                static MumbaiGossipProtocol started(String id, int port, GossipConfig config) throws Exception {
                    var node = new MumbaiGossipProtocol(id, "127.0.0.1", port, config);
                    node.start();
                    return node;
                }

                static void join(MumbaiGossipProtocol node, MumbaiGossipProtocol seed) throws Exception {
                    node.addNode("seed", "127.0.0.1", seed.getLocalAddress().getPort());
                    until(() -> !node.members().isEmpty() && !seed.members().isEmpty());
                }

                static void until(Callable<Boolean> condition) throws Exception {
                    long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(40);
                    while (!condition.call()) {
                        if (System.nanoTime() > deadline) {
                            new TimeoutException().printStackTrace();
                            System.exit(1);
                        }
                        Thread.sleep(10);
                    }
                }
            }
            """;

    @TempDir
    private Path folder;

    private int nextPort = ThreadLocalRandom.current().nextInt(10_000, 19_000);

    private record Block(String heading, String language, String code) {}

    private record Output(List<String> lines, String log) {}

    @Test
    void everyJavaExampleHasATest() throws IOException {
        List<String> tested = List.of(
                "Run two nodes",
                "Wait for replication",
                "Watch keys",
                "Watch members",
                "Metadata",
                "Metadata",
                "Run on several hosts",
                "Containers",
                "Containers",
                "Start and stop",
                "Logging",
                "Test your application",
                "Spring Boot",
                "Micrometer");

        List<String> shown = blocks().stream()
                .filter(block -> block.language().equals("java"))
                .map(Block::heading)
                .toList();
        assertEquals(tested, shown);
    }

    @Test
    void gradleGetsTheSameVersionAsMaven() throws IOException {
        String version = code("Maven", "xml").get(0).split("</?version>", -1)[1];
        assertTrue(code("Gradle", "kotlin").get(0).contains(":mumbai-gossip:" + version + "\""));
    }

    @Test
    void theTwoNodeExamplePrintsWhatTheReadmeSays() throws Exception {
        Output output = run(example("Run two nodes"), Map.of());
        assertEquals(code("Run two nodes", "text").get(0).lines().toList(), output.lines());
    }

    @Test
    void theKeyListenerDropsServicesThatAreDeletedOrInMaintenance() throws Exception {
        String program = main("""
                record Service(int port) {}
                var services = new ConcurrentHashMap<String, Service>();
                try (var node = started("a", 0, new GossipConfig())) {
                    %s
                    node.register("api/deleted", new Service(1));
                    node.deleteLocalData("api/deleted");
                    node.register("api/paused", new Service(2));
                    node.register("api/paused", "maintenance");
                    node.register("api/last", new Service(3));
                    until(() -> services.containsKey("api/last"));
                    System.out.println(services);
                }
                """.formatted(example("Watch keys")));

        assertEquals(
                List.of("{api/last=Service[port=3]}"), run(program, Map.of()).lines());
    }

    @Test
    void theKeyListenerCatchesUpAfterMissingChanges() throws Exception {
        String program = main("""
                record Service(int port) {}
                var services = Collections.synchronizedMap(new TreeMap<String, Service>());
                try (var node = started("a", 0, new GossipConfig())) {
                    %s
                    node.register("api/deleted", new Service(1));
                    until(() -> !services.isEmpty());

                    // The listener blocks at the first of these changes, and the next two are dropped from its queue.
                    synchronized (services) {
                        node.register("api/busy", new Service(0));
                        node.deleteLocalData("api/deleted");
                        node.register("api/new", new Service(2));
                        for (int port = 1; port <= 10_100; port++) node.register("api/busy", new Service(port));
                    }
                    node.register("api/last", new Service(3));
                    until(() -> services.containsKey("api/last") && services.containsKey("api/new"));
                    System.out.println(services.keySet());
                }
                """.formatted(example("Watch keys")));

        assertEquals(
                List.of("[api/busy, api/last, api/new]"), run(program, Map.of()).lines());
    }

    @Test
    void theMemberListenerSeesALeaveSkipSuspect() throws Exception {
        int port = freePort();
        // With these timeouts, a busy machine does not make the member SUSPECT.
        String program = main("""
                var patient = GossipConfig.builder()
                        .set(Parameter.SUSPECT_TIMEOUT, Duration.ofMinutes(1))
                        .set(Parameter.FAILURE_TIMEOUT, Duration.ofMinutes(2))
                        .build();
                try (var node = started("a", 0, patient); var peer = started("b", %d, patient)) {
                    %s
                    join(peer, node);
                    peer.stop();
                    until(() -> node.statistics().dead() == 1);
                }
                """.formatted(port, example("Watch members")));

        List<String> expected = List.of("b is up at 127.0.0.1:" + port, "b is down, and was ALIVE");
        assertEquals(expected, run(program, Map.of()).lines());
    }

    @Test
    void aPeerFindsANodeByItsMetadata() throws Exception {
        List<String> examples = code("Metadata", "java");
        String program = main("""
                %s
                try (var node = started("a", 0, new GossipConfig()); var server = started("b", 0, config)) {
                    join(server, node);
                    until(() -> !node.members().get(0).metadata().isEmpty());
                    %s
                    apiServers.forEach(member -> System.out.println(member.metadata().get("httpPort")));
                }
                """.formatted(examples.get(0), examples.get(1)));

        assertEquals(List.of("8080"), run(program, Map.of()).lines());
    }

    @Test
    void theNodeForSeveralHostsJoinsAnEncryptedClusterAndSavesItsEntries() throws Exception {
        int seedPort = freePort();
        String example = example("Run on several hosts")
                .replace("\"10.0.0.1\", 9100", loopback(seedPort))
                .replace("\"10.0.0.2\", 9100", loopback(freePort()));

        assertLoadsFromSeed(example, seedPort, Map.of());
        assertTrue(Files.readString(folder.resolve("gossip-state/state.json")).contains("from the seed"));
    }

    @Test
    void thePodJoinsThroughTheNameOfTheService() throws Exception {
        Files.writeString(folder.resolve("hosts"), "127.0.0.1 gossip\n");
        int seedPort = freePort();
        String example = code("Containers", "java")
                .get(0)
                .replace("\"gossip\", 9100", "\"gossip\", " + seedPort)
                .replace(", 9100, ", ", 0, ");

        Map<String, String> pod = Map.of("POD_NAME", "api-0", "POD_IP", "127.0.0.1");
        assertLoadsFromSeed(example, seedPort, pod);
    }

    @Test
    void theContainerWithAPublishedPortJoins() throws Exception {
        int seedPort = freePort();
        int port = freePort();
        // Nothing forwards a port here, so the node listens at the address that it advertises.
        String example = code("Containers", "java")
                .get(1)
                .replace("\"10.0.0.1\", 9101", loopback(seedPort))
                .replace("\"10.0.0.2\", 9101", loopback(port))
                .replace("\"0.0.0.0\", 9100", loopback(port));

        assertLoadsFromSeed(example, seedPort, Map.of());
    }

    @Test
    void theHookMakesADaemonNodeLeave() throws Exception {
        // Without the leave message, the peer would list the node as ALIVE for longer than this test waits.
        var patient = MumbaiGossipProtocol.GossipConfig.builder()
                .set(Parameter.SUSPECT_TIMEOUT, Duration.ofMinutes(10))
                .set(Parameter.FAILURE_TIMEOUT, Duration.ofMinutes(20));
        try (var peer = new MumbaiGossipProtocol("peer", "127.0.0.1", 0, patient.build())) {
            peer.start();
            String program = main("""
                    var node = started("a", 0, GossipConfig.builder().daemon(true).seed(%s).build());
                    node.setLocalData("k", 1);
                    %s
                    """.formatted(loopback(peer.getLocalAddress().getPort()), example("Start and stop")));

            run(program, Map.of());
            assertTimeoutPreemptively(Duration.ofMinutes(1), () -> {
                while (peer.statistics().dead() == 0) {
                    Thread.sleep(10);
                }
            });
        }
    }

    @Test
    void theLogLevelHidesInfoButNotWarnings() throws Exception {
        String program = PROGRAM.formatted("import java.util.logging.*;", """
                %s
                public static void main(String[] args) throws Exception {
                    System.gc();
                    try (var node = started("a", 0, new GossipConfig())) {
                        node.setLocalData("k", 1);
                    }
                }
                """.formatted(example("Logging")));

        String log = run(program, Map.of()).log();
        assertTrue(log.contains("recent writes may be lost"), log);
        assertFalse(log.contains("started at"), log);
    }

    @Test
    void theTestOfACrashPasses() throws Exception {
        String program =
                PROGRAM.formatted("import org.junit.jupiter.api.*;", """
                %s
                public static void main(String[] args) throws Exception {
                    new Example().aCrashedServiceDisappears();
                    System.out.println("passed");
                }
                """.formatted(example("Test your application")));

        assertEquals(List.of("passed"), run(program, Map.of()).lines());
    }

    @Test
    void theMetersFollowTheStatistics() throws Exception {
        String program =
                PROGRAM.formatted("import io.micrometer.core.instrument.*;", """
                public static void main(String[] args) throws Exception {
                    var registry = new io.micrometer.core.instrument.simple.SimpleMeterRegistry();
                    try (var node = started("a", 0, new GossipConfig()); var peer = started("b", 0, new GossipConfig())) {
                        %s
                        join(peer, node);
                        System.out.println(registry.get("mumbai_gossip.members").gauge().value());
                        System.out.println(registry.get("mumbai_gossip.sent_bytes").functionCounter().count() > 0);
                    }
                }
                """.formatted(example("Micrometer")));

        assertEquals(List.of("1.0", "true"), run(program, Map.of()).lines());
    }

    /** Starts the {@code node} that an example declares, and expects it to load an entry from an encrypted seed. */
    private void assertLoadsFromSeed(String example, int seedPort, Map<String, String> environment) throws Exception {
        assertFalse(example.contains("10.0.0."), "the example would send to another host");
        Files.writeString(folder.resolve("cluster.key"), "1".repeat(64));
        String program = main("""
                %s
                var encrypted = GossipConfig.builder().keyFile(Path.of("cluster.key")).build();
                try (node; var seed = started("seed", %d, encrypted)) {
                    seed.setLocalData("k", "from the seed");
                    node.start();
                    until(() -> node.awaitLoaded(Duration.ZERO));
                    System.out.println(node.get("k", String.class));
                }
                """.formatted(example.replace("/etc/gossip/", ""), seedPort));

        assertEquals(List.of("from the seed"), run(program, environment).lines());
    }

    private static String main(String statements) {
        return PROGRAM.formatted("", "public static void main(String[] args) throws Exception {\n" + statements + "}");
    }

    /** Compiles and runs the class {@code Example}. It resolves host names only through the file {@code hosts}. */
    private Output run(String program, Map<String, String> environment) throws Exception {
        Path source = Files.writeString(folder.resolve("Example.java"), program);
        ByteArrayOutputStream messages = new ByteArrayOutputStream();
        int status = ToolProvider.getSystemJavaCompiler()
                .run(null, messages, messages, "-proc:none", "-cp", CLASS_PATH, source.toString());
        assertEquals(0, status, messages::toString);

        String java = Path.of(System.getProperty("java.home"), "bin", "java").toString();
        String classPath = folder + File.pathSeparator + CLASS_PATH;
        List<String> command =
                List.of(java, "-XX:TieredStopAtLevel=1", "-Djdk.net.hosts.file=hosts", "-cp", classPath, "Example");

        Path output = folder.resolve("output");
        Path log = folder.resolve("log");
        ProcessBuilder builder = new ProcessBuilder(command)
                .directory(folder.toFile())
                .redirectOutput(output.toFile())
                .redirectError(log.toFile());
        builder.environment().putAll(environment);

        Process process = builder.start();
        try {
            assertTrue(process.waitFor(3, TimeUnit.MINUTES), "the example did not exit");
            assertEquals(0, process.exitValue(), Files.readString(log));
            return new Output(Files.readAllLines(output), Files.readString(log));
        } finally {
            process.destroyForcibly();
        }
    }

    /** Returns a host and a port as Java arguments. */
    private static String loopback(int port) {
        return "\"127.0.0.1\", " + port;
    }

    /** Returns a new port below the ephemeral range, so that no socket on port 0 takes it before the example does. */
    private int freePort() throws IOException {
        while (nextPort < 20_000) {
            try (DatagramSocket socket = new DatagramSocket(nextPort++, InetAddress.ofLiteral("127.0.0.1"))) {
                return socket.getLocalPort();
            } catch (BindException _) {
                // Try the next port.
            }
        }
        throw new BindException("no free port below 20000");
    }

    private static String example(String heading) throws IOException {
        return code(heading, "java").get(0);
    }

    private static List<String> code(String heading, String language) throws IOException {
        return blocks().stream()
                .filter(block -> block.heading().equals(heading))
                .filter(block -> block.language().equals(language))
                .map(Block::code)
                .toList();
    }

    private static List<Block> blocks() throws IOException {
        List<Block> blocks = new ArrayList<>();
        String heading = "";
        Matcher found = HEADING_OR_BLOCK.matcher(Files.readString(Path.of("README.md")));
        while (found.find()) {
            if (found.group(1) != null) {
                heading = found.group(1);
            } else {
                blocks.add(new Block(heading, found.group(2), found.group(3)));
            }
        }
        return blocks;
    }
}
