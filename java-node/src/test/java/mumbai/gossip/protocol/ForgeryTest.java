package mumbai.gossip.protocol;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.databind.node.IntNode;
import com.fasterxml.jackson.databind.node.JsonNodeFactory;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.atomic.AtomicInteger;
import mumbai.gossip.protocol.Simulation.Node;
import mumbai.gossip.protocol.Status.MemberStatus;
import mumbai.gossip.wire.Codec;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.Message;
import mumbai.gossip.wire.Message.Body;
import mumbai.gossip.wire.Message.Type;
import mumbai.gossip.wire.RefusedException;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.EnumSource;

/** An attacker that can forge any datagram and source address, but receives no answers. */
class ForgeryTest {
    private static final String ATTACKER = "203.0.113.9:666";
    private static final int NODES = 10;
    private static final long WALL = 1_760_000_000_000L;

    private final Simulation network = new Simulation();

    enum Forgery {
        /** The attacker's own GOSSIP has heartbeats for the members. */
        HEARTBEATS,
        /** A GOSSIP from a member's address has any member's id. */
        IDENTITY,
        /** A leave message comes from a member's address. */
        LEAVE,
        /** A PING claims a member's id for an invented address. */
        MOVED,
        /** A PONG from a member's address guesses the ping id. */
        PONG,
        /** A PING introduces an invented node. */
        INVENTED
    }

    private void forge(Forgery kind, Node to) {
        String victim = Simulation.address(network.random.nextInt(NODES));
        String invented =
                "198.51.100." + (1 + network.random.nextInt(250)) + ":" + (1 + network.random.nextInt(60_000));
        String id = "n" + network.random.nextInt(NODES);
        long[] startTimes = {0, WALL, WALL + 1, 1L << 52};
        long updated = startTimes[network.random.nextInt(startTimes.length)];

        Map<String, Long> heartbeats = new TreeMap<>();
        for (int i = 0; i < NODES; i++) {
            heartbeats.put(Simulation.address(i), network.random.nextBoolean() ? 1 : 1L << 40);
        }

        switch (kind) {
            case HEARTBEATS ->
                send(to, ATTACKER, ATTACKER, id, updated, Type.GOSSIP, Body.gossip(null, heartbeats, List.of()));
            case IDENTITY -> send(to, victim, victim, id, updated, Type.GOSSIP, Body.gossip(null, Map.of(), List.of()));
            case LEAVE -> send(to, victim, victim, id, updated, Type.MEMBERSHIP, Body.EMPTY);
            case MOVED -> send(to, ATTACKER, invented, id, updated, Type.PING, Body.ping("x"));
            case PONG -> {
                ObjectNode metadata = JsonNodeFactory.instance.objectNode();
                send(to, victim, victim, id, updated, Type.PONG, Body.pong("guess", metadata, heartbeats, List.of()));
            }
            case INVENTED -> send(to, ATTACKER, invented, "x", updated, Type.PING, Body.ping("x"));
        }
    }

    /** Delivers a message from the UDP address {@code source} that claims to be from {@code address}. */
    private void send(Node to, String source, String address, String id, long updated, Type type, Body body) {
        Message message = new Message(null, "", type, id, address, updated, WALL + network.now(), body);
        to.receive(source, Codec.encode(message, /* compressionThreshold= */ 200, /* maxSize= */ 1_400));
    }

    @ParameterizedTest
    @EnumSource(Forgery.class)
    void noFloodOfForgeriesTakesALiveMemberAway(Forgery kind) {
        List<Node> nodes = network.cluster(NODES);
        network.run(10_000);

        for (int i = 0; i < 10_000; i++) {
            network.at(network.now() + i, () -> forge(kind, nodes.get(0)));
            network.at(network.now() + i, () -> forge(kind, nodes.get(1 + network.random.nextInt(NODES - 1))));
        }

        for (int second = 0; second < 10; second++) {
            network.run(1_000);
            assertEquals(0, network.dead(), "after " + second + " s");
            for (MemberStatus member : nodes.get(0).machine.status().members()) {
                int number = Integer.parseInt(member.id().substring(1));
                assertEquals(member.address(), Simulation.address(number), "took a false identity");
            }
        }

        long healed = network.until(() -> network.notAlive() == 0, 60_000);
        assertTrue(healed >= 0, "not all ALIVE again after a minute");
        assertTrue(healed <= 8_000, () -> "all ALIVE again after " + healed + " ms");
        assertEquals(NODES - 1, nodes.get(0).machine.status().members().size());
    }

    @ParameterizedTest
    @CsvSource({"10.0.0.2:9100", ATTACKER})
    void entriesOfAnUnverifiedSenderAreIgnored(String address) throws RefusedException {
        List<Node> nodes = network.cluster(3);
        network.run(5_000);

        Entry entry = Entry.of("k", new IntNode(1), WALL, "n1", /* deleted= */ false, /* registered= */ false);
        send(nodes.get(0), address, address, "n1", 5, Type.GOSSIP, Body.gossip(null, Map.of(), List.of(entry)));

        assertEquals(List.of(), nodes.get(0).machine.allEntries());
        assertEquals(1, nodes.get(0).machine.status().counters().get("sender.unknown"));
    }

    @ParameterizedTest
    @CsvSource({"1,3", "1000,12"})
    void probesToOneHostStayFewForAnyNumberOfClaimedPorts(int datagrams, int mostProbes) {
        List<Node> nodes = network.cluster(1);
        AtomicInteger probes = new AtomicInteger();
        network.observer = outbound -> {
            if (outbound.to().startsWith("198.51.100.7:")) {
                probes.incrementAndGet();
            }
        };

        for (int i = 0; i < datagrams; i++) {
            String address = "198.51.100.7:" + (i + 1);
            network.at(
                    network.now() + i * 5L,
                    () -> send(nodes.get(0), ATTACKER, address, "x", 1, Type.PING, Body.ping("x")));
        }
        network.run(5_000);

        assertTrue(probes.get() >= 1, () -> probes + " probes");
        assertTrue(probes.get() <= mostProbes, () -> probes + " probes");
    }
}
