package mumbai.gossip.protocol;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import mumbai.gossip.protocol.Simulation.Node;
import org.junit.jupiter.api.Test;

/** Which seeds a node reports as silent. */
class SilentSeedTest {
    /** So many that a node does not probe every member within the failure timeout. */
    private static final int MEMBERS = 40;

    @Test
    void aNewSeedIsReportedOnlyIfItIsNotALiveMember() {
        Simulation network = new Simulation();
        Node node = network.cluster(MEMBERS).get(1);
        network.run(5_000);

        node.setSeeds(List.copyOf(network.nodes.keySet()));
        network.run(7_000);
        assertEquals(List.of(), reports(node));

        String silent = Simulation.address(MEMBERS);
        node.setSeeds(List.of(silent));
        network.run(7_000);
        assertEquals(List.of(new Event.SeedSilent(silent)), reports(node));
    }

    private static List<Event> reports(Node node) {
        return node.events.stream().filter(Event.SeedSilent.class::isInstance).toList();
    }
}
