package mumbai.gossip.protocol;

import static mumbai.gossip.protocol.Simulation.address;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.Base64;
import java.util.List;
import java.util.Map;
import mumbai.gossip.protocol.LossSearch.Clock;
import mumbai.gossip.protocol.LossSearch.Counts;
import mumbai.gossip.protocol.LossSearch.Stops;
import mumbai.gossip.protocol.Simulation.Node;
import mumbai.gossip.wire.Entry;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;

/** A stop reports the writes that it loses and no others, and a wrong clock refuses a write instead of losing it. */
class LostWritesTest {
    private static final int SEEDS = 3;

    private final Simulation world = new Simulation();

    @ParameterizedTest
    @EnumSource
    void aStopReportsExactlyTheWritesThatItLoses(Stops situation) {
        Counts counts = LossSearch.play(situation::play, 0, SEEDS);
        switch (situation.expected) {
            case DELIVERED -> assertEquals(0, counts.lost + counts.errors, counts::toString);
            case REPORTED -> assertEquals(List.of(counts.cases, counts.cases), List.of(counts.lost, counts.errors));
            case NO_SILENT_LOSS -> assertEquals(0, counts.silentLosses, counts::toString);
        }
        assertTrue(counts.longestStop <= Machine.MAX_DEFAULT_WAIT, counts::toString);
    }

    @ParameterizedTest
    @EnumSource
    void aWriteIsRefusedExactlyIfMostClocksDisagree(Clock situation) {
        Counts counts = LossSearch.play(situation::play, 0, SEEDS);
        assertEquals(situation.refuses ? counts.cases : 0, counts.errors, counts::toString);
        assertEquals(0, counts.silentLosses, counts::toString);
    }

    @Test
    void aDefaultStopWithoutAnyConfirmationEndsAfterFiveSeconds() {
        Node job = world.cluster(2).get(1);
        world.run(3_000);
        world.loss = 1;
        job.write("k", 1);

        job.beginDefaultStop();
        assertEquals(5_000, world.until(job.machine::hasLeft, Machine.MAX_DEFAULT_WAIT));
        assertEquals(List.of("k"), job.machine.lostWrites());
    }

    @Test
    void aDefaultStopSendsItsWholeQueueEvenIfNoConfirmationArrives() throws Exception {
        List<Node> nodes = world.cluster(2);
        Node job = nodes.get(1);
        world.run(3_000);
        world.cut = (_, to) -> to.equals(job.address);

        int writes = 3_000;
        writeLargeValues(job, writes);

        job.beginDefaultStop();
        world.until(job.machine::hasLeft, Machine.MAX_DEFAULT_WAIT);
        assertEquals(writes, nodes.get(0).machine.visibleEntries().size());
    }

    @Test
    void aDefaultStopThatHasGotConfirmationsOutlastsAnOutage() throws Exception {
        Node job = world.cluster(2).get(1);
        world.run(3_000);
        writeLargeValues(job, 1_000);

        job.beginDefaultStop();
        world.run(200);
        world.loss = 1;
        world.run(Stop.OVERTIME_AFTER);
        assertFalse(job.machine.hasLeft());

        world.loss = 0;
        world.run(Machine.MAX_DEFAULT_WAIT - Stop.OVERTIME_AFTER);
        assertTrue(job.machine.hasLeft());
        assertEquals(List.of(), job.machine.lostWrites());
    }

    /** Writes random text, which does not compress, so that few entries fit into a datagram. */
    private void writeLargeValues(Node node, int count) throws Exception {
        byte[] noise = new byte[375];
        for (int i = 0; i < count; i++) {
            world.random.nextBytes(noise);
            node.write("key/" + i, Base64.getEncoder().encodeToString(noise));
        }
    }

    @Test
    void theDeletionOfAKeyIsReportedButNotThatOfAnOwnRegistration() throws Exception {
        Node job = world.cluster(2).get(1);
        job.write("key", 1);
        job.register("service", 1);
        world.run(3_000);

        world.loss = 1;
        job.delete("key");
        job.delete("service");
        job.stop();
        assertEquals(List.of("key"), job.machine.lostWrites());
    }

    @Test
    void theNextRunOfTheSameObjectDeliversLostWritesWithTheirTimestamps() {
        Node job = world.start("job", address(1), address(0));
        job.write("k", 1);
        job.stop();
        Map<String, Entry> written = Map.copyOf(job.machine.visibleEntries());

        Node second = world.resume(job, "job", address(0));
        second.stop();
        assertEquals(List.of("k"), second.machine.lostWrites());

        Node agent = world.start("agent", address(0));
        Node third = world.resume(second, "job", address(0));
        third.stop();
        assertEquals(List.of(), third.machine.lostWrites());
        assertEquals(written, Map.copyOf(agent.machine.visibleEntries()));
    }

    @Test
    void theNextRunOfALoneNodeKnowsThatItsVisitorHasLeft() {
        List<Node> nodes = world.cluster(2);
        world.run(3_000);
        nodes.get(1).stop();
        world.run(100);
        nodes.get(0).stop();

        Node again = world.resume(nodes.get(0), "n0");
        again.write("k", 1);
        again.stop();
        assertFalse(again.machine.areEntriesConfirmed());
        assertEquals(List.of(), again.machine.lostWrites());
    }
}
