package mumbai.gossip.protocol;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;

import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Set;
import mumbai.gossip.config.Parameter;
import mumbai.gossip.protocol.Simulation.Node;
import mumbai.gossip.wire.Entry;
import org.junit.jupiter.api.Test;

/** Single rules of the state machine, in virtual time. */
class RulesTest {
    private final Simulation network = new Simulation();

    private static long timestamp(Node node, String key) {
        return node.machine.visibleEntries().get(key).timestamp();
    }

    @Test
    void aDeletedRegistrationStaysDeletedEvenIfItsTombstoneIsDroppedAtOnce() {
        network.parameters.put(Parameter.MAX_TOMBSTONES, 1L);
        network.parameters.put(Parameter.TOMBSTONE_RETENTION, 8_000L);
        List<Node> nodes = network.cluster(2);
        Node owner = nodes.get(0);
        Node peer = nodes.get(1);
        network.run(2_000);

        network.cut = (from, _) -> from.equals(owner.address);
        owner.register("a", 1);
        long written = timestamp(owner, "a");

        // The store has room for only one tombstone, and keeps the newer one.
        receiveTombstone(owner, peer, written, "b", written + 2);
        receiveTombstone(owner, peer, written, "a", written + 1);

        network.cut = (_, _) -> false;
        network.run(5_000);
        nodes.forEach(node -> assertNull(node.read("a")));
    }

    /** Delivers a GOSSIP from {@code peer}, whose id is n1, with a tombstone that is dated {@code deleted}. */
    private static void receiveTombstone(Node node, Node peer, long sent, String key, long deleted) {
        String template = """
                {"protocolVersion":1,"type":"GOSSIP","senderId":"n1","address":"%s","updated":%s,"timestamp":%s,
                 "data":{"localData":{"%s":{"deleted":true,"sourceNode":"n1","timestamp":%s,"value":null}}}}""";
        long updated = peer.machine.status().self().updated();

        String message = template.formatted(peer.address, updated, sent, key, deleted);
        node.receive(peer.address, message.getBytes(StandardCharsets.UTF_8));
    }

    @Test
    void aJoiningCloneLeavesTheOriginalsRegistrationsAlone() {
        List<Node> nodes = network.cluster(2);
        nodes.get(1).register("a", 1);
        network.run(15_000);

        Set<Entry> before = Set.copyOf(nodes.get(0).machine.allEntries());
        Node clone = network.start("n1", Simulation.address(2), Simulation.address(0));
        network.run(5_000);
        assertEquals(before, Set.copyOf(clone.machine.allEntries()));
    }

    @Test
    void eachRegistrationIsRenewedWhenItIsOld() {
        network.parameters.put(Parameter.TOMBSTONE_RETENTION, 8_000L);
        Node node = network.cluster(1).get(0);
        long start = node.machine.status().self().updated();

        for (String key : List.of("a", "b", "a")) {
            node.register(key, 1);
            network.run(1_000);
        }
        network.run(2_500);

        assertEquals(start + 2_000, timestamp(node, "a"), "still dated at its second write");
        assertEquals(start + 5_250, timestamp(node, "b"), "renewed after half the retention");
    }

    @Test
    void anAddressIsReportedOnceAMinuteEvenIfItsMemberIsRemoved() {
        network.parameters.put(Parameter.DEAD_RETENTION, 0L);
        Node node = network.cluster(1).get(0);

        introduceClone(node);
        assertEachReported(1, node);

        network.run(3_000);
        introduceClone(node);
        assertEachReported(1, node);

        network.run(60_000);
        introduceClone(node);
        assertEachReported(2, node);
    }

    /** Runs a node with the same id and a clock that is seven seconds ahead, and lets it leave. */
    private void introduceClone(Node node) {
        Node clone = network.start("n0", Simulation.address(1), 7_000, node.address);
        network.run(2_000);
        clone.leave();
    }

    private static void assertEachReported(long times, Node node) {
        for (Class<?> type : List.of(Event.ClockSkew.class, Event.IdConflict.class)) {
            long reports = node.events.stream().filter(type::isInstance).count();
            assertEquals(times, reports, type::getName);
        }
    }

    @Test
    void aFutureDatedRegistrationIsRenewedWithTheStartTimeIfTheClockIsBeforeTheStart() throws Exception {
        network.parameters.put(Parameter.MAX_FUTURE_SKEW, 5_000L);
        Node node = network.cluster(1).get(0);
        long start = node.machine.status().self().updated();
        network.run(2_000);
        node.register("a", 1);

        node.machine.tick(new Now(start - 5_000, 2_250));
        assertEquals(start, timestamp(node, "a"));
    }
}
