import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.Optional;
import java.util.logging.LogManager;
import mumbai.gossip.MumbaiGossipProtocol;
import mumbai.gossip.MumbaiGossipProtocol.GossipConfig;

/** A node in Java, for the measurements of {@code ../measure.py}. */
final class GossipNode {
    private GossipNode() {
    }

    public static void main(String[] args) throws IOException, InterruptedException {
        if (args.length != 5) {
            System.err.println("usage: GossipNode ID HOST PORT SEED-HOST SEED-PORT");
            System.exit(2);
        }
        LogManager.getLogManager().reset();
        GossipConfig.Builder config = GossipConfig.builder();
        path("BENCHMARK_KEY_FILE").ifPresent(config::keyFile);
        path("BENCHMARK_STATE_DIR").ifPresent(config::stateDir);
        MumbaiGossipProtocol node =
                new MumbaiGossipProtocol(args[0], args[1], Integer.parseInt(args[2]), config.build());
        if (!args[4].equals(args[2])) {
            node.addNode("seed", args[3], Integer.parseInt(args[4]));
        }
        node.watchMembers(change -> {
            if (change.newState() != null) {
                report("member " + change.id() + " " + change.newState());
            }
        });
        node.start();

        StringBuilder arrivals = new StringBuilder();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.split(" ");
            switch (words[0]) {
                case "set" -> node.setLocalData(words[1], words[2]);
                case "register" -> node.register(words[1], words[2]);
                case "delete" -> node.deleteLocalData(words[1]);
                case "watch" -> node.watchKeys("", change -> report("entry " + change.key()));
                case "entries" -> {
                    StringBuilder entries = new StringBuilder("entries");
                    node.getAll("").forEach((key, value) -> entries.append(' ').append(key).append('=').append(value));
                    System.out.println(entries);
                }
                case "record" -> node.watchKeys("", change -> {
                    String number = String.valueOf(change.newValue()).split(":", 2)[0];
                    synchronized (arrivals) {
                        arrivals.append(' ').append(number).append('=').append(micros());
                    }
                });
                case "arrivals" -> {
                    synchronized (arrivals) {
                        System.out.println("arrivals" + arrivals);
                        arrivals.setLength(0);
                    }
                }
                case "collect" -> System.gc();
                case "load" -> {
                    if (node.awaitLoaded(Duration.ofDays(1))) {
                        report("loaded");
                    }
                }
                default -> throw new IllegalArgumentException("unknown command " + line);
            }
        }
        node.kill();
    }

    private static Optional<Path> path(String variable) {
        return Optional.ofNullable(System.getenv(variable)).map(Path::of);
    }

    private static void report(String text) {
        System.out.println(text + " " + micros());
    }

    private static long micros() {
        return ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
    }
}
