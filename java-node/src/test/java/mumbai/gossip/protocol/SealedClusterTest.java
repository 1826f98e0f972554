package mumbai.gossip.protocol;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import mumbai.gossip.config.Plain;
import mumbai.gossip.protocol.Simulation.Node;
import mumbai.gossip.wire.Keyring;
import org.junit.jupiter.api.Test;

/** Clusters with keys, in virtual time. */
class SealedClusterTest {
    private static final int NODES = 5;
    private static final long MINUTE = 60_000;
    private static final String OLD = Keyring.generate() + "\n";
    private static final String NEW = Keyring.generate() + "\n";

    private final Simulation network = new Simulation();
    private final List<Keyring> keyrings = new ArrayList<>();

    private List<Node> sealedCluster() {
        network.keyring = () -> {
            Keyring keyring = new Keyring(OLD, Plain.REFUSE);
            keyrings.add(keyring);
            return keyring;
        };

        List<Node> nodes = network.cluster(NODES);
        assertJoined("at the start");
        network.run(3_000);
        return nodes;
    }

    private void assertJoined(String when) {
        assertTrue(network.until(() -> network.notAlive() == 0, MINUTE) >= 0, () -> when + ", not all nodes are ALIVE");
    }

    /** Gives each node the keys at another time. */
    private void replaceKeys(String text) {
        for (int i = 0; i < NODES; i++) {
            Keyring keyring = keyrings.get(i);
            network.at(network.now() + i * 700L, () -> keyring.replace(text));
        }
        network.run(NODES * 700L);
    }

    private static long count(Node node, String reason) {
        return node.machine.status().counters().getOrDefault(reason, 0L);
    }

    private static List<Long> otherKeyCounts(List<Node> nodes) {
        return nodes.stream().map(node -> count(node, "seal.other-key")).toList();
    }

    @Test
    void aKeyIsReplacedWithoutASuspectMemberOrALostDatagram() {
        List<Node> nodes = sealedCluster();
        nodes.forEach(node -> node.events.clear());

        replaceKeys(OLD + NEW);
        nodes.get(1).write("k", 1);
        replaceKeys(NEW + OLD);
        List<Long> counted = otherKeyCounts(nodes);
        assertTrue(counted.stream().allMatch(count -> count > 0));

        network.run(MINUTE);
        assertEquals(counted, otherKeyCounts(nodes), "counts when all use the new key");

        replaceKeys(NEW);
        network.run(MINUTE);
        for (Node node : nodes) {
            assertEquals(1, node.read("k"));
            assertTrue(
                    node.events.stream().noneMatch(Event.MemberChanged.class::isInstance),
                    () -> "reports " + node.events);
            assertEquals(
                    Set.of("seal.other-key"), node.machine.status().counters().keySet());
        }
    }

    @Test
    void aClusterChangesToSealedDatagramsWhileItRuns() {
        List<Node> nodes = new ArrayList<>(network.cluster(NODES));
        assertJoined("without keys");
        nodes.get(1).write("k", 1);

        for (Plain plain : Plain.values()) {
            network.keyring = () -> new Keyring(OLD, plain);
            for (int i = 0; i < NODES; i++) {
                nodes.get(i).leave();
                nodes.set(i, network.start("n" + i, Simulation.address(i), Simulation.address((i + 1) % NODES)));
                assertJoined("after a restart with plain " + plain);
                network.run(1_000);
                assertEquals(1, nodes.get(i).read("k"));
            }
        }

        network.run(MINUTE);
        String keyId = OLD.substring(OLD.indexOf('#') + 1).strip();
        for (Node node : nodes) {
            Status status = node.machine.status();
            assertTrue(status.counters().keySet().stream().noneMatch(reason -> reason.startsWith("seal.")));
            assertEquals(Set.of(keyId), status.acceptedByKey().keySet());
        }
    }

    @Test
    void copiesOfOldMessagesCauseFewDatagramsWithEntries() {
        network.keyring = () -> new Keyring(OLD, Plain.REFUSE);
        Node node = network.cluster(2).get(0);
        List<Effects.Outbound> sent = new ArrayList<>();
        network.observer = sent::add;
        network.run(10_000);
        List<byte[]> old = sent.stream()
                .filter(outbound -> outbound.to().equals(node.address))
                .map(Effects.Outbound::datagram)
                .toList();

        node.write("k", 1);
        network.run(200);

        // The first replay finds out which datagrams are probes.
        int answered = 0;
        for (byte[] datagram : old) {
            sent.clear();
            node.receive(Simulation.address(1), datagram);
            if (!sent.isEmpty()) {
                answered++;
            }
        }
        assertTrue(answered > 0);

        sent.clear();
        for (int i = 0; i < 10; i++) {
            old.forEach(datagram -> node.receive(Simulation.address(1), datagram));
        }
        assertEquals(10 * answered, sent.size(), "an answer to each, and no more entries");
    }

    @Test
    void aHostWithoutTheKeyNeitherJoinsNorReads() {
        List<Node> nodes = sealedCluster();
        nodes.get(1).write("k", 1);

        network.keyring = () -> null;
        Node outsider = network.start("outsider", Simulation.address(40), Simulation.address(0));
        network.run(MINUTE);

        assertNull(nodes.get(0).state(outsider.address));
        assertTrue(count(nodes.get(0), "seal.missing") > 0);
        assertNull(outsider.read("k"));
        assertEquals(List.of(), outsider.machine.status().members());
    }
}
