package mumbai.gossip.cli;

import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.JsonNodeFactory;
import java.io.IOException;
import java.io.PrintStream;
import java.net.InetSocketAddress;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.TreeSet;
import mumbai.gossip.config.Plain;
import mumbai.gossip.protocol.Config;
import mumbai.gossip.runtime.KeyFile;
import mumbai.gossip.runtime.StateFile;
import mumbai.gossip.wire.Address;

/** {@code validate}: checks the settings of {@code run} without opening a port or changing a file. */
final class ValidateCommand {
    private ValidateCommand() {}

    /** Prints the effective settings, or throws the error with which {@code run} would refuse them. */
    static void run(Options options, PrintStream out) throws UsageException, IOException {
        String id = RunCommand.id(options);
        InetSocketAddress listen = RunCommand.prepare(id, options).getLocalAddress();
        try {
            checkStart(id, listen, options);
        } catch (IllegalArgumentException e) {
            throw new UsageException(e.getMessage());
        }
        System.getLogger(ValidateCommand.class.getName())
                .log(System.Logger.Level.INFO, RunCommand.describeEncryption(options));
        out.writeBytes(new ObjectMapper().writerWithDefaultPrettyPrinter().writeValueAsBytes(effective(id, options)));
        out.println();
    }

    /** The checks that a node leaves to its start: its advertised address, its encryption keys and its state. */
    private static void checkStart(String id, InetSocketAddress listen, Options options)
            throws UsageException, IOException {
        InetSocketAddress advertised = options.has("advertise")
                ? RunCommand.advertised(options.text("advertise", null), InetSocketAddress::new)
                : listen;
        Plain plain = RunCommand.plain(options.text("plain", "refuse"));
        Config config = new Config(
                id,
                Address.of(advertised.getAddress(), Math.max(1, advertised.getPort())),
                options.text("cluster", ""),
                JsonNodeFactory.instance.objectNode(),
                List.of(),
                options.flag("legacy"),
                options.has("key-file") ? new KeyFile(Path.of(options.text("key-file", null)), plain).keyring() : null,
                0,
                RunCommand.parameters(options));
        if (options.has("state-dir")) {
            StateFile.inspect(Path.of(options.text("state-dir", null)), config.cluster());
        }
    }

    /** Every setting by its key in the file. Entries appear without their values, which may be secret. */
    private static Map<String, Object> effective(String id, Options options) throws UsageException {
        Map<String, Object> all = new TreeMap<>();
        all.put("id", id);
        all.put("host", options.text("host", "127.0.0.1"));
        all.put("port", options.number("port", 0));
        all.put("advertise", options.text("advertise", null));
        all.put("seed", options.all("seed"));
        all.put("cluster", options.text("cluster", ""));
        all.put("legacy", options.flag("legacy"));
        all.put("metadata", options.pairs("metadata"));
        all.put("set", new TreeSet<>(options.pairs("set").keySet()));
        all.put("register", new TreeSet<>(options.pairs("register").keySet()));
        all.put("key_file", options.text("key-file", null));
        all.put("plain", options.has("key-file") ? options.text("plain", "refuse") : null);
        all.put("lease_ms", options.number("lease-ms", 0));
        all.put("state_dir", options.text("state-dir", null));
        all.put("log", options.text("log", "info"));
        all.put("log_format", options.text("log-format", "text"));
        RunCommand.parameters(options)
                .forEach((parameter, value) -> all.put(parameter.flag().replace('-', '_'), value));
        return all;
    }
}
