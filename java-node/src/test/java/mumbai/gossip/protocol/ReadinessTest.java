package mumbai.gossip.protocol;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.HashSet;
import java.util.List;
import java.util.Set;
import mumbai.gossip.protocol.Simulation.Node;
import mumbai.gossip.wire.Message;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** What a node holds when it becomes ready while its peers restart. */
class ReadinessTest {
    private static final String OLDEST = Simulation.address(0);
    private static final String SECOND = Simulation.address(1);
    private static final String EMPTY_SEED = Simulation.address(2);
    private static final String READER = Simulation.address(3);

    private Simulation network = new Simulation();
    /** The nodes whose SYNC responses get lost. */
    private final Set<String> ignoresSync = new HashSet<>();

    /** The two oldest nodes hold a key. The empty seed never finishes loading. */
    @BeforeEach
    void startCluster() {
        network.start("oldest", OLDEST).write("key", 1);
        network.run(1_000);
        network.start("second", SECOND, OLDEST);
        network.run(110_000);

        network.omits = this::isDropped;
        network.start("empty", EMPTY_SEED, OLDEST);
        network.run(2_500);
    }

    /** Only the reader's SYNC requests arrive, so no other node loads anything. */
    private boolean isDropped(Message message) {
        if (message.body().digests() != null) {
            return !message.address().equals(READER);
        }
        return message.type() == Message.Type.SYNC && ignoresSync.contains(message.address());
    }

    /** Lets the reader sync with its seed, then find the oldest member, and then the second oldest. */
    private void joinThrough(String seed) {
        Set<String> hidden = new HashSet<>(Set.of(OLDEST, SECOND));
        hidden.remove(seed);
        network.cut = (from, to) -> to.equals(READER) && hidden.contains(from);
        Node reader = network.start("reader", READER, seed);
        network.until(() -> reader.machine.status().isSynchronized(), 5_000);

        hidden.remove(OLDEST);
        network.until(() -> reader.state(OLDEST) != null, 5_000);
        hidden.clear();
    }

    private void restartOldestDuringItsExchange() {
        network.run(1_200);
        network.nodes.get(OLDEST).kill();
        network.start("oldest", OLDEST);
        ignoresSync.clear();
    }

    private void assertWaitsForAResponse(long time) {
        ignoresSync.addAll(Set.of(SECOND, EMPTY_SEED));
        network.run(time);
        assertFalse(network.nodes.get(READER).machine.isLoaded());

        ignoresSync.clear();
        assertReadyWithin(5_000);
    }

    private void assertReadyWithin(long limit) {
        Machine reader = network.nodes.get(READER).machine;
        network.until(reader::isLoaded, limit);
        assertTrue(reader.isLoaded());
    }

    private void assertReadyWithKeyWithin(long limit) {
        assertReadyWithin(limit);
        assertEquals(1, network.nodes.get(READER).read("key"));
    }

    @Test
    void aNodeWhoseSeedIsStillLoadingWaitsForTheOldestMember() {
        joinThrough(EMPTY_SEED);
        assertReadyWithKeyWithin(1_500);
    }

    @Test
    void theOldestMemberIsAwaitedEvenIfYoungerMembersHaveFilledTheQueue() {
        network = new Simulation();
        network.start("oldest", OLDEST).write("key", 1);
        network.run(5_000);

        network.omits = this::isDropped;
        for (int number : List.of(10, 11, 12, 13)) {
            network.start("empty-" + number, Simulation.address(number), OLDEST);
            network.run(2_500);
        }
        network.start("empty", EMPTY_SEED, OLDEST);
        network.run(2_500);

        // The reader finds the members from the youngest to the oldest, during its first exchange.
        ignoresSync.add(EMPTY_SEED);
        long pause = 500;
        for (int number : List.of(13, 12, 11, 10)) {
            pause += 100;
            network.nodes.get(Simulation.address(number)).pause(pause);
        }
        network.nodes.get(OLDEST).pause(pause + 100);
        Node reader = network.start("reader", READER, EMPTY_SEED);
        network.until(() -> reader.state(OLDEST) != null, 2_000);

        ignoresSync.clear();
        assertReadyWithKeyWithin(1_500);
    }

    @Test
    void aNodeWithAnEstablishedSeedDoesNotWaitForTheOldestMember() {
        ignoresSync.add(OLDEST);
        joinThrough(SECOND);
        assertReadyWithKeyWithin(1_000);
    }

    @Test
    void aPartnerThatRestartsDuringTheInitialSyncIsReplaced() {
        ignoresSync.add(OLDEST);
        network.start("reader", READER, OLDEST);
        restartOldestDuringItsExchange();
        assertReadyWithKeyWithin(2_000);
    }

    @Test
    void anOldestMemberThatRestartsIsReplaced() {
        ignoresSync.add(OLDEST);
        joinThrough(EMPTY_SEED);
        restartOldestDuringItsExchange();
        assertWaitsForAResponse(2_500);
    }

    @Test
    void anOldestMemberThatCrashesIsReplaced() {
        joinThrough(EMPTY_SEED);
        ignoresSync.add(EMPTY_SEED);
        network.nodes.get(OLDEST).kill();
        assertReadyWithKeyWithin(10_000);
    }

    @Test
    void aNodeSyncsWithItsSeedAgainIfNoOlderMemberRemains() {
        ignoresSync.add(OLDEST);
        joinThrough(EMPTY_SEED);
        network.nodes.get(OLDEST).kill();
        network.nodes.get(SECOND).kill();
        assertWaitsForAResponse(15_000);
    }

    @Test
    void membersThatOnlyAnswerProbesDelayReadinessByAtMost30Intervals() {
        ignoresSync.addAll(Set.of(OLDEST, SECOND));
        joinThrough(EMPTY_SEED);
        ignoresSync.add(EMPTY_SEED);
        // The node notices the limit at its next tick.
        assertReadyWithin(30_500);
    }
}
