package mumbai.gossip.protocol;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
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
}
