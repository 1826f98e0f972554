package mumbai.gossip.protocol;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import mumbai.gossip.config.Parameter;
import mumbai.gossip.protocol.Simulation.Node;
import org.junit.jupiter.api.Test;

/** A clean stop (chapter 16), in virtual time. */
class CleanStopTest {

    private final Simulation network = new Simulation();

    private List<Node> joined(int count) {
        List<Node> nodes = network.cluster(count);
        network.run(4_000);
        return nodes;
    }

    @Test
    void theLastNodeDoesNotWaitForPeersThatHaveLeft() {
        List<Node> nodes = joined(3);
        nodes.get(0).stop();
        nodes.get(1).stop();
        network.run(50);
        nodes.get(2).write("k", 1);
        assertEquals(0, nodes.get(2).stop());
    }

    @Test
    void aJoiningNodeDoesNotWaitForASeedThatHasLeft() {
        List<Node> nodes = network.cluster(2);
        network.run(200);
        nodes.get(0).stop();
        network.run(50);
        nodes.get(1).write("k", 1);
        assertEquals(0, nodes.get(1).stop());
    }

    @Test
    void aNodeWaitsForAPeerThatHasLeftAndReturned() {
        List<Node> nodes = joined(2);
        nodes.get(1).stop();
        network.run(50);
        Node returned = network.start("n1", Simulation.address(1), Simulation.address(0));
        network.run(3_000);
        network.cut = (from, to) -> to.equals(returned.address);
        nodes.get(0).write("k", 1);
        assertEquals(5_000, nodes.get(0).stop());
    }

    private static List<Event> warningsDuring(Runnable action, Node node) {
        node.events.clear();
        action.run();
        return node.events.stream()
                .filter(Event.NetworkWarning.class::isInstance)
                .toList();
    }

    private static void assertWarnsAtStop(Node node) {
        String text = "recent writes may be lost: no peer acknowledged them before shutdown";
        assertEquals(List.of(new Event.NetworkWarning(text)), warningsDuring(node::stop, node));
    }

    @Test
    void aNodeWarnsIfItHasAlreadyRemovedItsUnreachablePeers() {
        network.parameters.put(Parameter.DEAD_RETENTION, 500L);
        Node node = joined(2).get(1);
        network.loss = 1;
        network.run(10_000);
        node.write("k", 1);
        assertWarnsAtStop(node);
    }

    @Test
    void aNodeWarnsIfItsPeersDoNotAnswerInTime() {
        Node node = joined(2).get(1);
        network.loss = 1;
        node.write("k", 1);
        assertWarnsAtStop(node);
    }

    @Test
    void aNodeWarnsIfItNeverHadAPeer() {
        Node node = joined(1).get(0);
        node.write("k", 1);
        assertWarnsAtStop(node);
    }

    @Test
    void aNodeIsQuietIfAPeerAcknowledgesItsWrites() {
        Node node = joined(2).get(1);
        node.write("k", 1);
        assertEquals(List.of(), warningsDuring(node::stop, node));
    }

    @Test
    void theLastNodeIsQuietAboutAcknowledgedWritesAfterAPeerHasCrashed() {
        Node last = joined(2).get(1);
        last.write("k", 1);
        network.run(2_000);
        network.loss = 1;
        network.run(7_000);
        assertEquals(List.of(), warningsDuring(last::stop, last));
    }

    @Test
    void theLastNodeIsQuietAboutDeletingItsOwnRegistrations() {
        List<Node> nodes = joined(2);
        Node last = nodes.get(1);
        last.register("service", 1);
        network.run(2_000);
        nodes.get(0).stop();
        network.run(50);
        assertEquals(List.of(), warningsDuring(last::stop, last));
    }

    @Test
    void aWriteAfterLeavingIsKeptLocallyWithAWarning() {
        Node node = joined(2).get(1);
        node.stop();
        String text = "a write will not be sent because this node has already left the cluster";
        assertEquals(List.of(new Event.NetworkWarning(text)), warningsDuring(() -> node.write("k", 1), node));
        assertEquals(1, node.read("k"));
    }

    @Test
    void aNodeThatHasLeftDoesNotProbeNewSeeds() {
        Node node = joined(1).get(0);
        node.stop();
        node.setSeeds(List.of(Simulation.address(1)));
        assertEquals(0, network.bytes);
    }
}
