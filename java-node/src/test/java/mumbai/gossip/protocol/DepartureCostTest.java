package mumbai.gossip.protocol;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.management.ThreadMXBean;
import java.lang.management.ManagementFactory;
import java.util.List;
import mumbai.gossip.protocol.Simulation.Node;
import org.junit.jupiter.api.Test;

/** Measures work in allocated bytes, which unlike time do not depend on the machine's load. */
class DepartureCostTest {
    private static final int KEYS = 3_000;
    private static final ThreadMXBean THREADS = (ThreadMXBean) ManagementFactory.getThreadMXBean();

    @Test
    void theDepartureOfTheOnlyWitnessDoesNotCostMembersTimesEntries() {
        long small = costOfDeparture(3);
        long large = costOfDeparture(20);
        assertTrue(large < 2 * small, () -> small + " bytes with 3 members, but " + large + " with 20");
    }

    private static long costOfDeparture(int members) {
        Simulation network = new Simulation();
        List<Node> nodes = network.cluster(members);
        Node writer = nodes.get(0);
        Node node = nodes.get(1);
        network.run(4_000);

        // Each peer becomes the witness of some entry.
        nodes.forEach(peer -> peer.write(peer.address, 1));
        network.run(4_000);

        network.cut = (_, to) -> !to.equals(node.address);
        for (int key = 0; key < KEYS; key++) {
            writer.write("k" + key, key);
        }
        network.run(1_000);

        writer.leave();
        network.run(50);
        assertEquals(KEYS + members, node.machine.visibleEntries().size());

        // A stop looks for orphaned entries at once.
        long before = THREADS.getCurrentThreadAllocatedBytes();
        node.beginStop(5_000);
        return THREADS.getCurrentThreadAllocatedBytes() - before;
    }
}
