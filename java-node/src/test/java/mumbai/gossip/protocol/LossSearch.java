package mumbai.gossip.protocol;

import static mumbai.gossip.protocol.LossSearch.Expected.DELIVERED;
import static mumbai.gossip.protocol.LossSearch.Expected.NO_SILENT_LOSS;
import static mumbai.gossip.protocol.LossSearch.Expected.REPORTED;

import java.util.List;
import java.util.function.BiConsumer;
import java.util.function.Consumer;
import java.util.stream.Stream;
import mumbai.gossip.protocol.Simulation.Node;

/**
 * The situations in which a stop or a wrong clock can lose a write. {@link LostWritesTest} plays a few random seeds of
 * each, and {@link #main} prints the figures for a range of them.
 */
final class LossSearch {
    private static final long HOUR = 3_600_000;

    private LossSearch() {}

    /** What all stops of a situation must do. */
    enum Expected {
        /** No write is lost, and no stop fails. */
        DELIVERED,
        /** Each stop loses writes, and fails. */
        REPORTED,
        /** A stop that loses writes fails. */
        NO_SILENT_LOSS
    }

    /** The outcomes of stops, or of writes with a wrong clock. */
    static final class Counts {
        int cases;
        int lost;
        int errors;
        int silentLosses;
        long longestStop;

        void add(boolean isLost, boolean hasFailed) {
            cases++;
            lost += isLost ? 1 : 0;
            errors += hasFailed ? 1 : 0;
            silentLosses += isLost && !hasFailed ? 1 : 0;
        }

        @Override
        public String toString() {
            return "%d cases, %d lost, %d errors, %d lost without an error, longest stop %d ms"
                    .formatted(cases, lost, errors, silentLosses, longestStop);
        }
    }

    enum Stops {
        CLUSTER_STOPS_AT_ONCE(DELIVERED, world -> world.stopAtOnce(world.settledCluster())),
        CLUSTER_STOPS_ONE_BY_ONE(DELIVERED, world -> world.stopOneByOne(world.settledCluster())),
        CLUSTER_STOPS_ONE_BY_ONE_WITH_LOSS(DELIVERED, world -> {
            List<Node> nodes = world.settledCluster();
            world.network.loss = 0.2;
            world.stopOneByOne(nodes);
        }),
        CLUSTER_WITH_REGISTRATIONS_STOPS(DELIVERED, world -> {
            List<Node> nodes = world.settledCluster();
            nodes.forEach(node -> node.register("service/" + node.address, 1));
            world.stopOneByOne(nodes);
        }),
        CLUSTER_WRITES_AT_THE_LAST_MOMENT(NO_SILENT_LOSS, world -> {
            List<Node> nodes = world.settledCluster();
            nodes.forEach(node -> world.write(node, 1));
            world.stopAtOnce(nodes);
        }),
        LAST_NODE_STOPS_AFTER_A_PEER_LOADS_AND_LEAVES(DELIVERED, world -> {
            Node last = world.join(world.start());
            world.stop(world.nodes.subList(0, 1));
            world.write(last, 3);
            world.stop(List.of(world.join(last)));
            world.network.run(world.choose(20, 1_000));
            world.stop(List.of(last));
        }),
        LONE_NODE_AFTER_A_VISITOR(DELIVERED, world -> {
            Node lone = world.start();
            world.stop(List.of(world.join(lone)));
            world.network.run(world.choose(100, 5_000, 70_000));
            // There is no cluster to deliver to, so the write does not count as lost.
            lone.write("k", 1);
            world.stop(List.of(lone));
        }),
        JOB_ONLY_READS_AND_REGISTERS_WHILE_CUT_OFF(DELIVERED, world -> {
            Node job = world.join(world.settledCluster().get(0));
            world.cutOff(List.of(job));
            job.register("service", 1);
            world.stop(List.of(job));
        }),
        JOB_WRITES(
                DELIVERED,
                world -> world.writeAndStop(world.join(world.settledCluster().get(0)))),
        JOB_WRITES_AT_ONCE(
                DELIVERED,
                world -> world.writeAndStop(world.start(world.settledCluster().get(0)))),
        JOB_WRITES_WITH_LOSS(DELIVERED, world -> {
            Node job = world.join(world.settledCluster().get(0));
            world.network.loss = 0.2;
            world.writeAndStop(job);
        }),
        JOB_WRITES_OVER_A_SLOW_LINK(NO_SILENT_LOSS, world -> {
            Node job = world.join(world.settledCluster().get(0));
            world.network.bitsPerSecond = 1_000_000L;
            world.write(job, 2_000);
            world.stop(List.of(job));
        }),
        JOB_WRITES_WHILE_SEEDS_ARE_DOWN(REPORTED, world -> {
            List<Node> agents = world.settledCluster();
            world.cutOff(agents);
            world.writeAndStop(world.start(agents.get(0)));
        }),
        JOB_WRITES_AFTER_PEERS_CRASH(REPORTED, world -> afterPeers(world, nodes -> nodes.forEach(world::crash))),
        JOB_WRITES_AFTER_PEERS_LEAVE(REPORTED, world -> afterPeers(world, world::stopUnjudged)),
        JOB_WRITES_WHILE_CUT_OFF(REPORTED, world -> afterPeers(world, world::cutOff)),
        JOB_WITH_A_FAST_CLOCK_UPDATES_AT_ONCE(REPORTED, world -> updateAtOnce(world, 1)),
        JOB_WITH_A_SLOW_CLOCK_UPDATES_AT_ONCE(REPORTED, world -> updateAtOnce(world, -1)),
        TWO_JOBS(DELIVERED, world -> jobs(world, 2, _ -> {})),
        TWO_JOBS_WITH_LOSS(DELIVERED, world -> jobs(world, 2, _ -> world.network.loss = 0.2)),
        TWO_JOBS_CUT_OFF(REPORTED, world -> jobs(world, 2, world::cutOff)),
        TWELVE_JOBS(DELIVERED, world -> jobs(world, 12, _ -> {})),
        TWELVE_JOBS_WITH_LOSS(DELIVERED, world -> jobs(world, 12, _ -> world.network.loss = 0.2)),
        TWELVE_JOBS_CUT_OFF(REPORTED, world -> jobs(world, 12, world::cutOff)),
        NEWCOMER_STOPS_AFTER_THE_OLD_NODES_LEAVE(DELIVERED, world -> {
            List<Node> old = world.settledCluster();
            world.network.run(120_000);
            Node newcomer = world.join(old.get(0));
            world.join(old.get(0));
            world.network.run(1_000);
            world.stopUnjudged(old);
            world.writeAndStop(newcomer);
        });

        final Expected expected;

        @SuppressWarnings("ImmutableEnumChecker") // The lambdas have no state.
        private final Consumer<LossWorld> steps;

        Stops(Expected expected, Consumer<LossWorld> steps) {
            this.expected = expected;
            this.steps = steps;
        }

        void play(LossWorld world, Counts counts) {
            steps.accept(world);
            world.judgeStops(counts);
        }
    }

    /** A job joins, something happens to all its peers, and it writes some time later. */
    private static void afterPeers(LossWorld world, Consumer<List<Node>> happening) {
        List<Node> agents = world.settledCluster();
        Node job = world.join(agents.get(0));
        happening.accept(agents);
        world.network.run(world.choose(0, 3_000, 8_000, 70_000));
        world.writeAndStop(job);
    }

    private static void updateAtOnce(LossWorld world, int direction) {
        Node agent = world.settledCluster().get(0);
        agent.write("k", 0);
        Node job = world.start(direction * world.choose(25, 72) * HOUR, agent);
        world.write(job, "k");
        world.stop(List.of(job));
    }

    /** Jobs join agents that have run for minutes. Two of them write, and all stop at once. */
    private static void jobs(LossWorld world, int count, Consumer<List<Node>> beforeWriting) {
        Node agent = world.settledCluster().get(0);
        world.network.run(world.choose(2, 11) * 60_000L);
        List<Node> jobs = Stream.generate(() -> world.join(agent)).limit(count).toList();
        world.network.run(world.choose(0, 1_000));

        beforeWriting.accept(jobs);
        world.network.run(world.choose(0, 0, 8_000));
        List<Node> writers = jobs.subList(0, 2);
        writers.forEach(job -> world.write(job, world.choose(1, 20, 300)));
        world.stopAtOnce(jobs);
        world.judged.retainAll(writers);
    }

    /** Which clocks are wrong by how many hours while the first node writes. */
    enum Clock {
        WRITER_IS_FAST(true, 25, 0, 1),
        WRITER_IS_SLOW(true, -72, 0, 1),
        WRITER_IS_SOME_HOURS_FAST(false, 23, 0, 1),
        ONE_PEER_IS_FAST(false, 72, 1, 2),
        ONE_PEER_IS_SLOW(false, -72, 1, 2),
        ALL_PEERS_ARE_SLOW(true, -72, 1, Integer.MAX_VALUE),
        ALL_CLOCKS_JUMP(false, 72, 0, Integer.MAX_VALUE);

        final boolean refuses;
        private final int hours;
        private final int firstWrong;
        private final int endOfWrong;

        Clock(boolean refuses, int hours, int firstWrong, int endOfWrong) {
            this.refuses = refuses;
            this.hours = hours;
            this.firstWrong = firstWrong;
            this.endOfWrong = endOfWrong;
        }

        void play(LossWorld world, Counts counts) {
            List<Node> nodes = world.cluster(world.choose(3, 4, 5));
            nodes.get(1).write("k", 0);
            world.network.run(2_000);

            List<Node> wrong = nodes.subList(firstWrong, Math.min(endOfWrong, nodes.size()));
            wrong.forEach(node -> node.clock = hours * HOUR);
            // After a common jump, each node still has the old readings of its peers' clocks for a moment.
            world.network.run(this == ALL_CLOCKS_JUMP ? world.choose(0, 300) : 6_000);

            Node writer = nodes.get(0);
            boolean isRefused = writer.isRefusedForItsClock();
            if (!isRefused) {
                writer.write("k", 1);
            }

            world.network.run(5_000);
            if (this != ALL_CLOCKS_JUMP) {
                wrong.forEach(node -> node.clock = 0);
            }
            world.network.run(25_000);
            boolean isEverywhere =
                    nodes.stream().allMatch(node -> Integer.valueOf(1).equals(node.read("k")));
            counts.add(!isRefused && !isEverywhere, isRefused);
        }
    }

    /** Plays a situation with each random seed from {@code first} to below {@code end}. */
    static Counts play(BiConsumer<LossWorld, Counts> situation, int first, int end) {
        Counts counts = new Counts();
        for (int seed = first; seed < end; seed++) {
            situation.accept(new LossWorld(seed), counts);
        }
        return counts;
    }

    /** Takes the first random seed and the end of the range. */
    public static void main(String[] arguments) {
        int first = Integer.parseInt(arguments[0]);
        int end = Integer.parseInt(arguments[1]);
        for (Stops situation : Stops.values()) {
            System.out.println(situation + ": " + play(situation::play, first, end));
        }
        for (Clock situation : Clock.values()) {
            System.out.println(situation + ": " + play(situation::play, first, end));
        }
    }
}
