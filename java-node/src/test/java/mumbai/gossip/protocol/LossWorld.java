package mumbai.gossip.protocol;

import static mumbai.gossip.protocol.Simulation.address;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Collectors;
import mumbai.gossip.protocol.LossSearch.Counts;
import mumbai.gossip.protocol.Simulation.Node;
import mumbai.gossip.wire.Entry;

/** The steps of the situations in {@link LossSearch}. Its verdicts read the nodes' stores, not their bookkeeping. */
final class LossWorld {
    final Simulation network;
    final List<Node> nodes = new ArrayList<>();
    /** The nodes whose stops count. */
    final List<Node> judged = new ArrayList<>();

    private final List<Node> running = new ArrayList<>();
    private final Map<Node, List<Entry>> written = new HashMap<>();
    private long longestStop;
    private int serial;

    LossWorld(int randomSeed) {
        network = new Simulation(randomSeed);
    }

    int choose(int... options) {
        return options[network.random.nextInt(options.length)];
    }

    Node start(Node... seeds) {
        return start(0, seeds);
    }

    /** Starts a node whose clock is ahead by {@code clock}. */
    Node start(long clock, Node... seeds) {
        String[] addresses = List.of(seeds).stream().map(seed -> seed.address).toArray(String[]::new);
        Node node = network.start("n" + nodes.size(), address(nodes.size()), clock, addresses);
        nodes.add(node);
        running.add(node);
        written.put(node, new ArrayList<>());
        return node;
    }

    Node join(Node seed) {
        Node node = start(seed);
        network.until(node.machine::isLoaded, 30_000);
        return node;
    }

    List<Node> cluster(int size) {
        List<Node> cluster = new ArrayList<>(List.of(start()));
        while (cluster.size() < size) {
            network.run(network.random.nextInt(400));
            cluster.add(start(cluster.get(0)));
        }
        network.run(2_500);
        return cluster;
    }

    /** Starts a few nodes, each of which has written some keys a while ago. */
    List<Node> settledCluster() {
        List<Node> cluster = cluster(choose(2, 3, 5));
        cluster.forEach(node -> write(node, 5));
        network.run(network.random.nextInt(1_000, 11_000));
        return cluster;
    }

    void write(Node node, int count) {
        for (int i = 0; i < count; i++) {
            write(node, "key/" + serial);
        }
    }

    void write(Node node, String key) {
        node.write(key, ++serial);
        written.get(node).add(node.machine.visibleEntries().get(key));
    }

    void writeAndStop(Node job) {
        write(job, choose(1, 20, 200));
        stop(List.of(job));
    }

    void cutOff(List<Node> side) {
        Set<String> addresses = side.stream().map(node -> node.address).collect(Collectors.toSet());
        network.cut = (from, to) -> addresses.contains(from) != addresses.contains(to);
    }

    void crash(Node node) {
        node.kill();
        running.remove(node);
    }

    void stop(List<Node> stopping) {
        stopWithin(0, stopping);
    }

    void stopAtOnce(List<Node> stopping) {
        stopWithin(choose(0, 20, 300), stopping);
    }

    void stopOneByOne(List<Node> stopping) {
        List<Node> left = new ArrayList<>(stopping);
        while (!left.isEmpty()) {
            stop(List.of(left.remove(network.random.nextInt(left.size()))));
            network.run(choose(0, 50, 3_000));
        }
    }

    void stopUnjudged(List<Node> stopping) {
        stopOneByOne(stopping);
        judged.removeAll(stopping);
    }

    /** Stops the nodes as the library does by default. They begin within {@code spread} milliseconds. */
    private void stopWithin(int spread, List<Node> stopping) {
        for (Node node : stopping) {
            network.at(network.now() + network.random.nextInt(spread + 1), node::beginDefaultStop);
        }

        long limit = 2 * Machine.MAX_DEFAULT_WAIT;
        long took = network.until(() -> stopping.stream().allMatch(node -> node.machine.hasLeft()), limit);
        longestStop = Math.max(longestStop, took < 0 ? limit : took - spread);
        judged.addAll(stopping);
        stopping.forEach(this::crash);
    }

    /** A write is lost if no other node has it. While some nodes stay, only they count. */
    void judgeStops(Counts counts) {
        network.cut = (_, _) -> false;
        network.loss = 0;
        network.run(3_000);

        for (Node stopped : judged) {
            List<Node> others = running.isEmpty()
                    ? nodes.stream().filter(node -> node != stopped).toList()
                    : running;
            boolean isLost = written.get(stopped).stream()
                    .anyMatch(entry -> others.stream().noneMatch(other -> holds(other, entry)));
            counts.add(isLost, !stopped.machine.lostWrites().isEmpty());
        }
        counts.longestStop = Math.max(counts.longestStop, longestStop);
    }

    private static boolean holds(Node node, Entry entry) {
        return entry.equals(node.machine.visibleEntries().get(entry.key()));
    }
}
