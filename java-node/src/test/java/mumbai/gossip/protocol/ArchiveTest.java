package mumbai.gossip.protocol;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.databind.node.JsonNodeFactory;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import mumbai.gossip.config.Parameter;
import mumbai.gossip.protocol.Simulation.Node;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.Message;
import mumbai.gossip.wire.RefusedException;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** Deletions whose tombstones have expired (chapter 21). The suite's timelines check the requirements themselves. */
class ArchiveTest {
    private static final long RETENTION = 5_000;
    private static final int MAX_ARCHIVED = 65_536;

    private final Simulation network = new Simulation();
    private Node first;

    @BeforeEach
    void startFirstNode() {
        network.parameters.put(Parameter.TOMBSTONE_RETENTION, RETENTION);
        network.legacy = true;
        first = network.start("n0", Simulation.address(0));
    }

    private void deleteAndExpire(String key) throws RefusedException {
        first.delete(key);
        network.run(RETENTION + 1_000);
    }

    /** A second node saves the keys "live" and "gone", and returns after the tombstone of "gone" has expired. */
    private Node missDeletion() throws RefusedException {
        Node second = network.start("n1", Simulation.address(1), first.address);
        first.write("live", 1);
        first.write("gone", 1);
        network.run(4_000);

        second.kill();
        deleteAndExpire("gone");
        return network.restart("n1", second.address, second.machine.snapshot());
    }

    private static List<String> savedKeys(Node node) {
        return node.machine.snapshot().entries().stream().map(Entry::key).toList();
    }

    @Test
    void aReturningNodeReportsTheDeletionThatItHasMissed() throws RefusedException {
        Node second = missDeletion();
        network.run(60_000);

        assertTrue(second.events.contains(new Event.EntryChanged("gone", /* deleted= */ true)));
        assertEquals(Set.of("live"), first.machine.visibleEntries().keySet());
        assertEquals(Set.of("live"), second.machine.visibleEntries().keySet());
        assertEquals(List.of(), first.warnings());
    }

    @Test
    void aMemberThatKeepsADeletedKeyIsNamedOnce() throws RefusedException {
        Node second = missDeletion();
        network.omits = message ->
                message.type() == Message.Type.GOSSIP && message.body().pingId() == null;
        network.run(120_000);

        assertEquals(1, first.warnings().size());
        String warning = first.warnings().get(0);
        assertTrue(warning.startsWith("n1 at " + second.address + " keeps sending the key \"gone\""), warning);
        assertTrue(warning.contains("delete the key on that node"), warning);
        assertNull(first.read("gone"));
    }

    @Test
    void theSnapshotHasATombstoneThatCameAndExpiredSinceTheLastSnapshot() throws RefusedException {
        assertEquals(List.of(), savedKeys(first));

        first.write("gone", 1);
        deleteAndExpire("gone");
        assertEquals(List.of("gone"), savedKeys(first));
    }

    @Test
    void theTombstoneOfARegistrationIsNotArchived() throws RefusedException {
        first.register("service", 1);
        deleteAndExpire("service");
        assertEquals(List.of(), savedKeys(first));
    }

    @Test
    void aRestartArchivesTheNewestExpiredTombstonesAndStoresNone() throws RefusedException {
        List<Entry> tombstones = new ArrayList<>();
        for (long time = MAX_ARCHIVED + 1; time > 0; time--) {
            ObjectNode fields = JsonNodeFactory.instance.objectNode();
            fields.put("timestamp", time).put("sourceNode", "n").put("deleted", true);
            tombstones.add(Entry.read("k" + time, fields));
        }
        Node node = network.restart("n1", Simulation.address(1), new Snapshot(1, List.of(), tombstones));

        assertNull(node.machine.digest(""));
        assertEquals(MAX_ARCHIVED, savedKeys(node).size());
        assertFalse(savedKeys(node).contains("k1"));
    }

    @Test
    void aVersion0NodeNeitherRestoresADeletedKeyNorGetsAReply() throws RefusedException {
        first.write("gone", 1);
        deleteAndExpire("gone");

        String gossip = """
                {"type":"GOSSIP","senderId":"old","timestamp":1,
                 "data":{"localData":{"gone":{"value":1,"timestamp":1},"new":{"value":1,"timestamp":1}}}}""";
        first.receive(Simulation.address(9), gossip.getBytes(UTF_8));
        network.run(1_000);

        assertEquals(Set.of("new"), first.machine.visibleEntries().keySet());
        assertEquals(0, network.bytes);
    }

    @Test
    void theAllowanceOfRepliesIsRenewedInEachGossipInterval() {
        Replies replies = new Replies(new ConfigBuilder("n0", first.address).build());
        List<Long> admitted = new ArrayList<>();
        for (long now : List.of(0L, 999L, 1_000L)) {
            long count = 0;
            while (replies.admit(new Mono(now))) {
                count++;
            }
            admitted.add(count);
        }
        assertEquals(List.of(256L, 0L, 256L), admitted);
    }
}
