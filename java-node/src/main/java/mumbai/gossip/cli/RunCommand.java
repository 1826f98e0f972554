package mumbai.gossip.cli;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.IOException;
import java.io.PrintStream;
import java.net.InetAddress;
import java.net.UnknownHostException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.EnumMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.BiFunction;
import java.util.regex.Pattern;
import mumbai.gossip.MumbaiGossipProtocol;
import mumbai.gossip.MumbaiGossipProtocol.GossipConfig;
import mumbai.gossip.config.Parameter;
import mumbai.gossip.config.Plain;
import mumbai.gossip.protocol.Config;
import mumbai.gossip.runtime.BackgroundLogger;
import mumbai.gossip.wire.Address;

/** {@code run}: one node until SIGINT or SIGTERM. */
final class RunCommand {
    private static final int MAX_PORT = 65_535;
    private static final long POLL_INTERVAL_MILLIS = 1_000;
    /** A name, an IPv4 address, or an IPv6 address with or without brackets. */
    private static final Pattern HOST =
            Pattern.compile("[^\\s:/,\\[\\]]+|\\[?[0-9A-Fa-f]*:[0-9A-Fa-f]*:[0-9A-Fa-f:.]*(%\\w+)?]?");

    private RunCommand() {}

    /** The name of this host. A service may not see the file that the kernel has. */
    private static String hostname() throws UsageException {
        for (String file : List.of("/proc/sys/kernel/hostname", "/etc/hostname")) {
            try {
                String name = Files.readString(Path.of(file)).strip();
                if (!name.isEmpty()) {
                    return name;
                }
            } catch (IOException e) {
                // The next one may work.
            }
        }
        try {
            return InetAddress.getLocalHost().getHostName();
        } catch (UnknownHostException e) {
            throw new UsageException("cannot determine this host's name; pass an explicit --id");
        }
    }

    static String id(Options options) throws UsageException {
        String given = options.text("id", null);
        boolean isEncrypted = options.has("key-file");
        if (given == null) {
            throw new UsageException(options.misplaced().stream()
                    .filter(misplaced -> misplaced.key().equals("id"))
                    .map(misplaced -> misplaced.describe(isEncrypted))
                    .findFirst()
                    .orElse("--id is missing, and MUMBAI_GOSSIP_ID is not set; see --help"));
        }
        return given.equals("@hostname") ? hostname() : given;
    }

    /** Starts the log, and returns a node with its writes queued. */
    static MumbaiGossipProtocol prepare(String id, Options options) throws UsageException, IOException {
        boolean isEncrypted = options.has("key-file");
        ProcessLog.start(id, options.text("log", "info"), options.text("log-format", "text"));
        for (Misplaced misplaced : options.misplaced()) {
            if (misplaced.disablesEncryption(isEncrypted)) {
                ProcessLog.alert(RunCommand.class, misplaced.describe(isEncrypted));
            } else if (!misplaced.key().equals("id") && !misplaced.isInComment()) {
                // A node that starts has its id from elsewhere.
                warn(misplaced.describe(isEncrypted));
            }
        }
        MumbaiGossipProtocol node;
        try {
            node = new MumbaiGossipProtocol(id, options.text("host", "127.0.0.1"), port(options), config(options));
            options.pairs("set").forEach(node::setLocalData);
            options.pairs("register").forEach(node::register);
        } catch (IllegalArgumentException e) {
            if (e.getCause() instanceof UnknownHostException) {
                // The name service may know it later.
                throw new IOException(e.getMessage(), e);
            }
            throw new UsageException(e.getMessage());
        }
        return node;
    }

    static void run(Options options, PrintStream out) throws UsageException, IOException, InterruptedException {
        String id = id(options);
        MumbaiGossipProtocol node = prepare(id, options);
        System.Logger background = new BackgroundLogger(RunCommand.class);
        AtomicBoolean hasStarted = new AtomicBoolean();
        AtomicBoolean isLeaving = new AtomicBoolean();
        Thread leave = new Thread(() -> {
            isLeaving.set(true);
            // A blocked standard error must not keep the node from leaving.
            background.log(System.Logger.Level.INFO, "received " + signalName() + "; leaving the cluster");
            boolean hasFailed = hasStarted.get() && !node.isRunning();
            node.stop();
            // The JVM would report the signal; a node that has left reports success (MGP1-LIV-020).
            Runtime.getRuntime().halt(hasFailed ? CommandLine.FAILURE : 0);
        });
        // Before the start, so that no signal is missed.
        Runtime.getRuntime().addShutdownHook(leave);
        try {
            start(node);
            hasStarted.set(true);
            background.log(System.Logger.Level.INFO, describeEncryption(options));
            out.println("mumbai-gossip " + id + " listening on " + Address.of(node.getLocalAddress()));
            out.flush();
            while (node.isRunning() || isLeaving.get()) {
                Thread.sleep(POLL_INTERVAL_MILLIS);
            }
            // Completes the log and the state file.
            node.stop();
            throw new IOException("the node has failed; see the log for the cause");
        } finally {
            removeHook(leave);
        }
    }

    /** Java has no supported API for signals, but OpenJDK names the thread that handles one after it. */
    private static String signalName() {
        return Thread.getAllStackTraces().keySet().stream()
                .map(Thread::getName)
                .filter(name -> name.matches("SIG[A-Z]+ handler"))
                .map(name -> name.substring(0, name.indexOf(' ')))
                .findFirst()
                .orElse("a signal");
    }

    static String describeEncryption(Options options) throws UsageException {
        if (!options.has("key-file")) {
            return "gossip is not encrypted, because no key file is set";
        }
        return switch (plain(options.text("plain", "refuse"))) {
            case SEND -> "gossip is not encrypted, because `plain` is `send`";
            case ACCEPT -> "gossip is encrypted, but plaintext is accepted too";
            case REFUSE -> "gossip is encrypted";
        };
    }

    private static int port(Options options) throws UsageException {
        long port = options.number("port", 0);
        if (port < 0 || port > MAX_PORT) {
            throw new UsageException("--port must be 0 to " + MAX_PORT + ", not " + port);
        }
        return (int) port;
    }

    /** Tolerates port 0, as the Rust and Python nodes do, although no node can listen there. */
    private static GossipConfig.Builder seed(GossipConfig.Builder config, String host, int port) {
        if (port != 0) {
            return config.seed(host, port);
        }
        warn("ignoring seed " + host + ":0 because no node can listen on port 0");
        return config;
    }

    /** The logger is no constant, because the log starts after this class loads. */
    private static void warn(String text) {
        System.getLogger(RunCommand.class.getName()).log(System.Logger.Level.WARNING, text);
    }

    private static void start(MumbaiGossipProtocol node) throws UsageException, IOException {
        try {
            node.start();
        } catch (IllegalArgumentException e) {
            throw new UsageException(e.getMessage());
        }
    }

    private static void removeHook(Thread hook) {
        try {
            Runtime.getRuntime().removeShutdownHook(hook);
        } catch (IllegalStateException e) {
            // The hook runs already, and ends the process.
        }
    }

    private static GossipConfig config(Options options) throws UsageException {
        Map<String, JsonNode> metadata = options.pairs("metadata");
        GossipConfig.Builder config = GossipConfig.builder()
                .cluster(options.text("cluster", ""))
                .legacy(options.flag("legacy"))
                .lease(Duration.ofMillis(options.number("lease-ms", 0)))
                .metadata(metadata);
        parameters(options).forEach(config::set);
        if (options.has("key-file")) {
            config.keyFile(Path.of(options.text("key-file", null)));
        }
        if (options.has("plain")) {
            config.plain(plain(options.text("plain", null)));
        }
        if (options.has("state-dir")) {
            config.stateDir(Path.of(options.text("state-dir", null)));
        }
        for (String seed : options.all("seed")) {
            if (seed.contains(",")) {
                throw new UsageException(
                        "`" + seed + "` is not one HOST:PORT; repeat --seed, or give `seed` one string for each seed");
            }
            address(seed, (host, port) -> seed(config, host, port));
        }
        if (options.has("advertise")) {
            advertised(options.text("advertise", null), config::advertise);
        }
        return config.build();
    }

    static Map<Parameter, Long> parameters(Options options) throws UsageException {
        Map<Parameter, Long> parameters = new EnumMap<>(Parameter.class);
        for (Parameter parameter : Parameter.values()) {
            parameters.put(parameter, options.number(parameter.flag(), parameter.defaultValue()));
        }
        try {
            return Config.checkParameters(parameters);
        } catch (IllegalArgumentException e) {
            String error = e.getMessage();
            for (Parameter parameter : Parameter.values()) {
                error = error.replace(parameter.code(), "--" + parameter.flag());
            }
            throw new UsageException(error);
        }
    }

    static Plain plain(String name) throws UsageException {
        for (Plain plain : Plain.values()) {
            if (plain.name().toLowerCase(Locale.ROOT).equals(name)) {
                return plain;
            }
        }
        throw new UsageException("--plain must be send, accept or refuse, not " + name);
    }

    /** Whether a text is an IPv6 address without brackets, as Kubernetes gives it. */
    private static boolean isV6(String text) {
        return !text.startsWith("[") && text.indexOf(':') != text.lastIndexOf(':');
    }

    /** Reads an address whose port is optional. */
    static <T> T advertised(String text, BiFunction<String, Integer, T> use) throws UsageException {
        boolean isHost = text.endsWith("]") || text.indexOf(':') < 0 || isV6(text);
        return address(isHost ? text + ":0" : text, use);
    }

    static <T> T address(String text, BiFunction<String, Integer, T> use) throws UsageException {
        int colon = text.lastIndexOf(':');
        try {
            String host = text.substring(0, colon);
            if (!HOST.matcher(host).matches()) {
                throw new NumberFormatException();
            }
            return use.apply(host, Integer.parseInt(text.substring(colon + 1)));
        } catch (IndexOutOfBoundsException | NumberFormatException e) {
            throw new UsageException(text + " is not HOST:PORT such as 127.0.0.1:9100 or [::1]:9100");
        }
    }
}
