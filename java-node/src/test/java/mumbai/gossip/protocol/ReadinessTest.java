package mumbai.gossip.protocol;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.stream.Stream;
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
    /** An address at which no node runs. */
    private static final String SILENT_SEED = Simulation.address(4);
    /** More members than the queue of preferred partners holds, from the youngest to the oldest. */
    private static final List<String> BY_AGE =
            Stream.of(13, 12, 11, 10, 0).map(Simulation::address).toList();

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

    /** Replaces the cluster with one of the empty seed and {@link #BY_AGE}, in which only the oldest holds the key. */
    private void startClusterOfEmptyMembers() {
        network = new Simulation();
        Node writer = network.start("oldest", OLDEST);
        writer.write("key", 1);

        // The restart empties the broadcast queue, which would give the key to the first member.
        writer.kill();
        network.restart("oldest", OLDEST, writer.machine.snapshot());
        network.run(5_000);

        network.omits = this::isDropped;
        for (int number : List.of(10, 11, 12, 13)) {
            network.start("empty-" + number, Simulation.address(number), OLDEST);
            network.run(2_500);
        }
        network.start("empty", EMPTY_SEED, OLDEST);
        network.run(2_500);
    }

    /** Pauses the members of {@link #BY_AGE} for {@code time}, after which one of them resumes at each {@code step}. */
    private void pauseByAge(long time, long step) {
        long pause = time;
        for (String member : BY_AGE) {
            pause += step;
            network.nodes.get(member).pause(pause);
        }
    }

    /** Replaces the cluster with a reader that has no seeds, and remembers one member, which is down. */
    private Node restartWithoutSeeds() {
        network = new Simulation();
        return network.restart("reader", READER, new Snapshot(/* updated= */ 1, List.of(OLDEST), List.of()));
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
        startClusterOfEmptyMembers();

        // The reader finds the members from the youngest to the oldest, during its first exchange.
        ignoresSync.add(EMPTY_SEED);
        pauseByAge(/* time= */ 500, /* step= */ 100);
        Node reader = network.start("reader", READER, EMPTY_SEED);
        network.until(() -> reader.state(OLDEST) != null, 2_000);

        ignoresSync.clear();
        assertReadyWithKeyWithin(1_500);
    }

    @Test
    void theOldestMemberIsAwaitedEvenIfItReturnsToAFullQueue() {
        startClusterOfEmptyMembers();
        ignoresSync.add(OLDEST);
        joinThrough(EMPTY_SEED);
        network.run(600);

        // All members become SUSPECT, and then return between two ticks of the reader, the oldest last.
        network.nodes.get(EMPTY_SEED).pause(4_400);
        pauseByAge(/* time= */ 4_400, /* step= */ 15);
        network.run(4_550);

        ignoresSync.clear();
        assertReadyWithKeyWithin(3_000);
    }

    @Test
    void aShortOutageOfAllMembersDoesNotEndTheWait() {
        joinThrough(EMPTY_SEED);
        network.cut = (_, to) -> to.equals(READER);
        network.run(5_000);
        assertFalse(network.nodes.get(READER).machine.isLoaded());

        network.cut = (_, _) -> false;
        assertReadyWithin(5_000);
    }

    @Test
    void theFirstExchangeWaitsForAnOlderSeedThatAnswersLate() {
        network.nodes.get(OLDEST).pause(350);
        network.nodes.get(SECOND).pause(350);
        Node reader = network.start("reader", READER, EMPTY_SEED, OLDEST);

        network.until(() -> reader.machine.status().isSynchronized(), 1_350);
        assertEquals(1, reader.read("key"));
    }

    @Test
    void aNodeThatGetsANewSeedWaitsForHeartbeatsAgain() {
        ignoresSync.add(SECOND);
        network.cut = (from, to) -> to.equals(READER) && !from.equals(SECOND);
        Node reader = network.start("reader", READER, SECOND);
        network.run(1_500);

        network.omits = message -> {
            boolean isLongAnswer =
                    message.type() == Message.Type.PONG && message.body().heartbeats() != null;
            return isDropped(message) || isLongAnswer;
        };
        network.run(50);
        reader.setSeeds(List.of(SECOND, SILENT_SEED));
        ignoresSync.clear();
        network.run(2_500);
        assertTrue(reader.machine.status().isSynchronized());
        assertFalse(reader.machine.isLoaded());

        network.omits = this::isDropped;
        assertReadyWithKeyWithin(3_000);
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
    void aPartnerThatLeavesIsReplacedOnlyAfterTheSuspectTimeout() {
        ignoresSync.add(OLDEST);
        Node reader = network.start("reader", READER, OLDEST);
        network.run(600);
        network.nodes.get(OLDEST).leave();

        network.run(2_700);
        assertEquals(State.DEAD, reader.state(OLDEST));
        assertFalse(reader.machine.status().isSynchronized());
        assertReadyWithKeyWithin(2_000);
    }

    @Test
    void anOldestMemberThatRestartsRightAfterTheInitialSyncIsReplaced() {
        ignoresSync.addAll(Set.of(OLDEST, EMPTY_SEED));
        network.cut = (from, to) -> to.equals(READER) && !from.equals(EMPTY_SEED);
        Node reader = network.start("reader", READER, EMPTY_SEED);
        network.run(600);
        network.cut = (from, to) -> to.equals(READER) && from.equals(SECOND);
        network.until(() -> reader.state(OLDEST) != null, 2_000);
        network.run(600);

        // The reader learns of the restart before its next tick.
        ignoresSync.remove(EMPTY_SEED);
        network.until(() -> reader.machine.status().isSynchronized(), 1_000);
        ignoresSync.add(EMPTY_SEED);
        network.nodes.get(OLDEST).kill();
        network.start("oldest", OLDEST, READER);
        network.run(2_500);
        assertFalse(reader.machine.isLoaded());

        ignoresSync.clear();
        assertReadyWithin(5_000);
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

    @Test
    void aRestartedNodeLooksForItsMembersForAFailureTimeout() {
        Node reader = restartWithoutSeeds();
        network.run(5_900);
        assertFalse(reader.machine.status().isSynchronized());
        assertReadyWithin(600);
    }

    @Test
    void aRestartedNodeThatExpectsASeedDoesNotStartAlone() {
        Node reader = restartWithoutSeeds();
        reader.expectSeed();
        network.run(10_000);
        assertFalse(reader.machine.status().isSynchronized());
    }
}
