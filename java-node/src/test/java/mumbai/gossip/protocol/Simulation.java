package mumbai.gossip.protocol;

import com.fasterxml.jackson.databind.node.IntNode;
import com.fasterxml.jackson.databind.node.TextNode;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.EnumMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.PriorityQueue;
import java.util.Set;
import java.util.SplittableRandom;
import java.util.function.BiPredicate;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import java.util.function.Predicate;
import java.util.function.Supplier;
import mumbai.gossip.config.Parameter;
import mumbai.gossip.protocol.Status.MemberStatus;
import mumbai.gossip.wire.Codec;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.Keyring;
import mumbai.gossip.wire.Message;
import mumbai.gossip.wire.RefusedException;

/**
 * Machines in virtual time on a network that delays and loses datagrams. The same seed gives the
 * same run. All times are milliseconds.
 *
 * <p>Time passes only in {@link #run}, {@link #until} and {@link Node#stop}, which execute the scheduled deliveries and
 * ticks in order. A test changes the network at any time by assigning to the fields.
 */
final class Simulation {
    private static final long WALL = 1_760_000_000_000L;
    /** How often {@link #until} checks its condition. */
    private static final long CHECK_INTERVAL = 50;

    private static final int MAX_DELAY = 10;
    private static final int MAX_STRAGGLER_DELAY = 3_000;
    /** The IPv4 and UDP headers, in bytes. */
    private static final int HEADERS = 28;

    final Map<String, Node> nodes = new LinkedHashMap<>();
    final Map<Parameter, Long> parameters = new EnumMap<>(Parameter.class);
    final SplittableRandom random;
    /** Makes the keys of the next node; null for a node without keys. */
    Supplier<Keyring> keyring = () -> null;

    /** Whether the next node accepts version 0 messages. */
    boolean legacy;

    /** The probability that a datagram gets lost. */
    double loss;
    /** If set, all datagrams queue for one link with this rate. */
    Long bitsPerSecond;
    /** Whether a datagram from one address to another gets lost. */
    BiPredicate<String, String> cut = (_, _) -> false;
    /** If set, drops plaintext messages, to imitate a node that never sends them. */
    Predicate<Message> omits;
    /** If set, a plaintext message that it accepts arrives twice, and each copy takes up to three seconds. */
    Predicate<Message> straggles;
    /** Gets each datagram when a node sends it. */
    Consumer<Effects.Outbound> observer = _ -> {};

    /** The bytes that all nodes have sent, including the lost ones. */
    long bytes;

    private final PriorityQueue<Action> actions =
            new PriorityQueue<>(Comparator.comparingLong(Action::at).thenComparingLong(Action::number));
    private long now;
    private long nextNumber;
    /** When the link has carried all queued datagrams, in microseconds. */
    private long linkFreeAt;

    /** {@code number} keeps actions with the same time in the order in which they were scheduled. */
    private record Action(long at, long number, Runnable run) {}

    Simulation() {
        this(1);
    }

    Simulation(long randomSeed) {
        random = new SplittableRandom(randomSeed);
    }

    /** A machine with its clock. */
    final class Node {
        final String address;
        final Machine machine;
        final List<Event> events = new ArrayList<>();

        /** How far this node's wall clock is ahead. */
        long clock;

        private final long start = now;

        private boolean up = true;
        private long pausedUntil;
        /** The time of the tick that is scheduled. An earlier tick replaces it. */
        private long wake = Long.MAX_VALUE;

        private Node(String id, String address, long clock, Snapshot earlier, String... seeds) {
            this.address = address;
            this.clock = clock;

            Config config = new ConfigBuilder(id, address)
                    .seeds(seeds == null ? null : List.of(seeds))
                    .legacy(legacy)
                    .keyring(keyring.get())
                    .randomSeed(random.nextLong())
                    .parameters(parameters)
                    .build();
            this.machine = new Machine(config, time(), earlier, Map.of());
            finish();
        }

        private Now time() {
            return new Now(WALL + now + clock, now - start);
        }

        void write(String key, int value) {
            write(key, value, /* registered= */ false);
        }

        void write(String key, String value) throws RefusedException {
            machine.write(time(), key, new TextNode(value), /* registered= */ false);
            finish();
        }

        void register(String key, int value) {
            write(key, value, /* registered= */ true);
        }

        private void write(String key, int value, boolean registered) {
            try {
                machine.write(time(), key, new IntNode(value), registered);
            } catch (RefusedException e) {
                throw new IllegalStateException(e.reason().code());
            } finally {
                finish();
            }
        }

        void setSeeds(List<String> seeds) {
            machine.setSeeds(time(), seeds, /* isComplete= */ true);
            finish();
        }

        void expectSeed() {
            machine.expectSeed(time());
            finish();
        }

        void delete(String key) throws RefusedException {
            machine.delete(time(), key);
            finish();
        }

        Integer read(String key) {
            Entry entry = machine.visibleEntries().get(key);
            return entry == null ? null : entry.value().intValue();
        }

        void receive(String from, byte[] datagram) {
            if (up && pausedUntil > now) {
                at(pausedUntil, () -> receive(from, datagram));
            } else if (up) {
                machine.receive(time(), from, datagram);
                finish();
            }
        }

        void pause(long milliseconds) {
            pausedUntil = now + milliseconds;
        }

        void kill() {
            up = false;
        }

        /** Stops with a timeout of five seconds, and returns how long the node waited. */
        long stop() {
            return stop(5_000);
        }

        long stop(long timeout) {
            long begin = now;
            beginStop(timeout);
            until(machine::hasLeft, timeout);
            up = false;
            return now - begin;
        }

        void beginStop(long timeout) {
            machine.stop(time(), timeout);
            finish();
        }

        void beginDefaultStop() {
            machine.stop(time(), Machine.MAX_DEFAULT_WAIT, /* needsProgress= */ true);
            finish();
        }

        boolean isRefusedForItsClock() {
            try {
                machine.checkClock(time());
                return false;
            } catch (RefusedException _) {
                return true;
            }
        }

        void leave() {
            machine.leave(time());
            finish();
            up = false;
        }

        /** Carries out the effects of the last call, and schedules the next tick. */
        private void finish() {
            Effects effects = machine.takeEffects();
            events.addAll(effects.events());
            effects.sent().forEach(this::send);

            long due = start + machine.wake();
            if (due < wake) {
                wake = due;
                at(due, () -> tick(due));
            }
        }

        private void send(Effects.Outbound outbound) {
            if (omits != null && omits.test(decoded(outbound.datagram(), address))) {
                return;
            }

            observer.accept(outbound);
            bytes += outbound.datagram().length;
            if (random.nextDouble() < loss || cut.test(address, outbound.to())) {
                return;
            }

            if (straggles != null && straggles.test(decoded(outbound.datagram(), address))) {
                deliverWithin(MAX_STRAGGLER_DELAY, outbound);
                deliverWithin(MAX_STRAGGLER_DELAY, outbound);
            } else {
                deliverWithin(MAX_DELAY, outbound);
            }
        }

        private void deliverWithin(int time, Effects.Outbound outbound) {
            long departure = queueForLink(outbound.datagram());
            at(departure + 1 + random.nextInt(time), () -> {
                Node to = nodes.get(outbound.to());
                if (to != null) {
                    to.receive(address, outbound.datagram());
                }
            });
        }

        private void tick(long due) {
            if (up && pausedUntil > now) {
                at(pausedUntil, () -> tick(due));
            } else if (up && due == wake) {
                wake = Long.MAX_VALUE;
                machine.tick(time());
                finish();
            }
        }

        /** Returns the texts of the warnings among {@link #events}. */
        List<String> warnings() {
            return events.stream()
                    .filter(Event.NetworkWarning.class::isInstance)
                    .map(event -> ((Event.NetworkWarning) event).text())
                    .toList();
        }

        /** The state of the member at an address, or null. */
        State state(String other) {
            return machine.status().members().stream()
                    .filter(member -> member.address().equals(other))
                    .map(MemberStatus::state)
                    .findFirst()
                    .orElse(null);
        }
    }

    /** Queues a datagram for the link, and returns when the link has carried it. */
    private long queueForLink(byte[] datagram) {
        if (bitsPerSecond == null) {
            return now;
        }

        long bits = 8L * (HEADERS + datagram.length);
        linkFreeAt = Math.max(linkFreeAt, now * 1_000) + bits * 1_000_000 / bitsPerSecond;
        return linkFreeAt / 1_000;
    }

    private static Message decoded(byte[] datagram, String source) {
        try {
            return new Codec(null, false).decode(datagram, source).message();
        } catch (RefusedException e) {
            throw new IllegalStateException(e);
        }
    }

    long now() {
        return now;
    }

    static String address(int number) {
        return "10.0." + number / 250 + "." + (number % 250 + 1) + ":9100";
    }

    Node start(String id, String address, String... seeds) {
        return start(id, address, 0, seeds);
    }

    /** Starts a node whose wall clock is ahead by {@code clock}. */
    Node start(String id, String address, long clock, String... seeds) {
        Node node = new Node(id, address, clock, null, seeds);
        nodes.put(address, node);
        return node;
    }

    Node restart(String id, String address, Snapshot earlier) {
        Node node = new Node(id, address, 0, earlier);
        nodes.put(address, node);
        return node;
    }

    /** Starts the next run of a stopped node, as the library does for the same object. */
    Node resume(Node stopped, String id, String... seeds) {
        Node node = new Node(id, stopped.address, 0, stopped.machine.snapshot(), seeds);
        node.machine.inheritWrites(stopped.machine);
        nodes.put(node.address, node);
        return node;
    }

    /** Nodes 0 to {@code count - 1}; all others find the cluster through node 0. */
    List<Node> cluster(int count) {
        List<Node> started = new ArrayList<>();
        for (int i = 0; i < count; i++) {
            started.add(i == 0 ? start("n0", address(0)) : start("n" + i, address(i), address(0)));
        }
        return started;
    }

    void at(long time, Runnable action) {
        actions.add(new Action(Math.max(time, now), nextNumber++, action));
    }

    void run(long milliseconds) {
        until(() -> false, milliseconds);
    }

    /** Runs until the condition holds, and returns how long that took, or -1 if it took more than the limit. */
    long until(BooleanSupplier condition, long limit) {
        long start = now;
        for (long next = now; next <= start + limit; next += CHECK_INTERVAL) {
            while (!actions.isEmpty() && actions.peek().at() <= next) {
                Action action = actions.poll();
                now = action.at();
                action.run().run();
            }

            now = next;
            if (condition.getAsBoolean()) {
                return now - start;
            }
        }
        return -1;
    }

    /** Pairs of running nodes of which the first does not consider the second ALIVE. */
    int notAlive() {
        return countPairsOutside(Set.of(State.ALIVE));
    }

    /** Pairs of running nodes of which the first considers the second DEAD or unknown. */
    int dead() {
        return countPairsOutside(Set.of(State.ALIVE, State.SUSPECT));
    }

    private int countPairsOutside(Set<State> accepted) {
        List<Node> running = nodes.values().stream()
                .filter(node -> node.up && node.pausedUntil <= now)
                .toList();

        int wrong = 0;
        for (Node node : running) {
            Map<String, State> states = new LinkedHashMap<>();
            node.machine.status().members().forEach(member -> states.put(member.address(), member.state()));

            for (Node other : running) {
                State state = states.get(other.address);
                boolean isAccepted = state != null && accepted.contains(state);
                if (node != other && !isAccepted) {
                    wrong++;
                }
            }
        }
        return wrong;
    }
}
