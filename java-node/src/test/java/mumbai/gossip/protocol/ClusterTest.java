package mumbai.gossip.protocol;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.databind.node.TextNode;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import java.util.function.BooleanSupplier;
import mumbai.gossip.config.Parameter;
import mumbai.gossip.protocol.Simulation.Node;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.RefusedException;
import org.junit.jupiter.api.Test;

/** Clusters in virtual time with the default parameters. */
class ClusterTest {
    private static final long MINUTE = 60_000;

    private final Simulation network = new Simulation();

    /** Runs until a condition holds. It continues past the limit, so that a failure tells how long it took. */
    private void assertWithin(long limit, BooleanSupplier condition) {
        long took = network.until(condition, 2 * MINUTE);
        assertTrue(took >= 0, "it did not happen in two minutes");
        assertTrue(took <= limit, () -> "took " + took + " ms, not at most " + limit);
    }

    private boolean areAllAlive() {
        return network.notAlive() == 0;
    }

    private List<Node> joined(int count) {
        List<Node> nodes = network.cluster(count);
        assertWithin(10_000, this::areAllAlive);
        network.run(3_000);
        return nodes;
    }

    private boolean allRead(List<Node> nodes, String key, Integer value) {
        return nodes.stream().allMatch(node -> Objects.equals(node.read(key), value));
    }

    private static boolean reported(Node node, Class<? extends Event> kind) {
        return node.events.stream().anyMatch(kind::isInstance);
    }

    @Test
    void nodesFindEachOtherThroughOneSeed() {
        network.cluster(30);
        assertWithin(2_000, this::areAllAlive);
    }

    @Test
    void nodesFindEachOtherWhenAQuarterOfTheDatagramsIsLost() {
        network.loss = 0.25;
        network.cluster(30);
        assertWithin(20_000, this::areAllAlive);
    }

    @Test
    void aFullMemberListIsAWarning() {
        network.parameters.put(Parameter.MAX_MEMBERS, 3L);
        Node node = network.cluster(5).get(0);

        // The warning is repeated every ten minutes, so each of these consecutive periods contains it once.
        long warningPause = 10 * MINUTE;
        long untilBeforeRepetition = warningPause - 100_000;
        for (long period : new long[] {untilBeforeRepetition, warningPause}) {
            node.events.clear();
            network.run(period);

            List<String> warnings = node.warnings();
            assertEquals(1, warnings.size(), warnings::toString);
            String pattern =
                    "the member list is full with 3 members, so n\\d at 10.* was refused: .* Parameter.MAX_MEMBERS";
            assertTrue(warnings.get(0).matches(pattern), warnings::toString);
        }
    }

    @Test
    void aFullStoreIsAWarning() throws Exception {
        network.parameters.put(Parameter.MAX_ENTRIES, 1L);
        List<Node> nodes = joined(2);
        nodes.get(0).write("k", 1);

        nodes.forEach(node -> node.events.clear());
        network.run(MINUTE);

        for (Node node : nodes) {
            List<String> warnings = node.warnings();
            assertEquals(1, warnings.size(), warnings::toString);
            assertTrue(warnings.get(0).startsWith("the store is full with 1 entries"));
        }
    }

    @Test
    void noMemberIsSuspectWithoutFaults() {
        List<Node> nodes = joined(30);
        nodes.forEach(node -> node.events.clear());
        network.run(MINUTE);
        nodes.forEach(node -> assertEquals(List.of(), node.events));
    }

    @Test
    void aWriteReachesEveryNodeAtOnce() {
        List<Node> nodes = joined(30);
        nodes.get(7).write("k", 1);
        assertWithin(100, () -> allRead(nodes, "k", 1));
    }

    @Test
    void theLastOfManyWritesToAKeyReachesEveryNodeAtOnce() {
        List<Node> nodes = joined(3);
        for (int i = 0; i <= 10_000; i++) {
            nodes.get(0).write("k", i);
        }
        assertWithin(100, () -> allRead(nodes, "k", 10_000));
    }

    @Test
    void aWriteReachesEveryNodeDespiteLoss() {
        List<Node> nodes = joined(30);
        network.loss = 0.25;
        nodes.get(7).write("k", 1);
        assertWithin(3_000, () -> allRead(nodes, "k", 1));
    }

    @Test
    void aKilledNodeIsDeadEverywhereWithin7500MsAndRemovedLater() {
        List<Node> nodes = joined(10);
        Node killed = nodes.get(3);
        List<Node> others = nodes.stream().filter(node -> node != killed).toList();

        killed.kill();
        assertWithin(7_500, () -> others.stream().allMatch(node -> node.state(killed.address) == State.DEAD));
        assertWithin(62_000, () -> others.stream().allMatch(node -> node.state(killed.address) == null));
    }

    @Test
    void aNodeThatLeavesIsDeadWithinTheVerifyTimeout() {
        List<Node> nodes = joined(10);
        nodes.get(3).leave();
        assertWithin(2_500, () -> nodes.get(0).state(Simulation.address(3)) == State.DEAD);
        assertEquals(0, network.dead());
    }

    @Test
    void aNodeThatWasPausedSuspectsNoMember() {
        List<Node> nodes = joined(10);
        Node paused = nodes.get(3);
        paused.events.clear();

        paused.pause(30_000);
        network.run(30_000);
        assertWithin(1_500, this::areAllAlive);

        assertTrue(paused.events.stream()
                .noneMatch(event -> event instanceof Event.MemberChanged changed && changed.to() != State.ALIVE));
    }

    @Test
    void aRestartedNodeIsBackAtOnceEvenWithItsClockBehind() {
        List<Node> nodes = joined(10);

        nodes.get(3).kill();
        network.start("n3", Simulation.address(3), -60 * MINUTE, Simulation.address(0));
        assertWithin(2_500, this::areAllAlive);

        network.run(1_000);
        assertTrue(reported(nodes.get(0), Event.Restarted.class));
    }

    @Test
    void halvesOfAClusterFindEachOtherAgainAfterTheyForgotEachOther() {
        List<Node> nodes = joined(10);
        Set<String> half =
                Set.of(Simulation.address(0), Simulation.address(1), Simulation.address(2), Simulation.address(3));

        network.cut = (from, to) -> half.contains(from) != half.contains(to);
        network.run(10 * MINUTE);
        assertNull(nodes.get(0).state(Simulation.address(7)));

        nodes.get(0).write("a", 1);
        nodes.get(7).write("b", 2);
        network.run(5_000);

        network.cut = (_, _) -> false;
        assertWithin(12_000, this::areAllAlive);
        assertWithin(30_000, () -> allRead(nodes, "a", 1) && allRead(nodes, "b", 2));
    }

    @Test
    void aFounderThatReturnsHasTheEntriesOfItsClusterWhenItIsSynchronized() {
        List<Node> nodes = joined(2);
        Snapshot earlier = nodes.get(0).machine.snapshot();
        nodes.get(0).kill();
        nodes.get(1).write("k", 1);

        Node founder = network.restart("n0", Simulation.address(0), earlier);
        assertFalse(founder.machine.status().isSynchronized());
        assertWithin(3_000, () -> founder.machine.status().isSynchronized());
        assertEquals(1, founder.read("k"));

        founder.kill();
        nodes.get(1).kill();
        Node alone = network.restart("n0", Simulation.address(0), earlier);
        network.run(5_000);
        assertFalse(alone.machine.status().isSynchronized(), "the other could return");
        assertWithin(2_000, () -> alone.machine.status().isSynchronized());
    }

    @Test
    void twoNodesWithOneIdReportEachOther() {
        List<Node> nodes = joined(5);
        Node original = nodes.get(3);
        Node duplicate = network.start("n3", Simulation.address(40), Simulation.address(0));

        BooleanSupplier haveReportedEachOther = () -> original.events.contains(new Event.IdConflict(duplicate.address))
                && duplicate.events.contains(new Event.IdConflict(original.address));
        assertWithin(5_000, haveReportedEachOther);
        assertEquals(0, network.notAlive());
    }

    @Test
    void nodesWhoseClocksDifferByDaysAreMembersAndReportedByName() {
        List<Node> nodes = joined(5);
        long twoDays = 2 * 24 * 60 * MINUTE;
        Node shifted = network.start("shifted", Simulation.address(40), twoDays, Simulation.address(0));
        assertWithin(2_000, this::areAllAlive);

        Event.ClockSkew reported = (Event.ClockSkew) nodes.get(2).events.stream()
                .filter(Event.ClockSkew.class::isInstance)
                .findFirst()
                .orElseThrow();
        assertEquals("shifted", reported.id());
        assertEquals(twoDays, reported.difference(), 100);
        assertTrue(reported(shifted, Event.ClockSkew.class));

        network.run(20_000);
        assertEquals(0, network.notAlive());
    }

    @Test
    void aNodeWhoseSeedsAreResolvedLaterJoinsAndIsNotReadyBefore() {
        Node first = network.start("first", Simulation.address(0));
        String[] unresolvedSeeds = null;
        Node second = network.start("second", Simulation.address(1), unresolvedSeeds);
        network.run(MINUTE);
        assertFalse(reported(second, Event.Synchronized.class));

        second.setSeeds(List.of(second.address, first.address));
        assertWithin(5_000, () -> reported(second, Event.Synchronized.class));
        assertEquals(0, network.notAlive());
    }

    @Test
    void aNodeWhoseOnlySeedIsItselfIsReady() {
        Node node = network.start("first", Simulation.address(0), Simulation.address(0));
        assertTrue(reported(node, Event.Synchronized.class));
    }

    @Test
    void aNewNodeLoadsTheStoreAndReportsIt() {
        Node first = network.start("n0", Simulation.address(0));
        assertTrue(reported(first, Event.Synchronized.class));
        for (int i = 0; i < 5_000; i++) {
            first.write("key-" + i, i);
        }

        Node second = network.start("n1", Simulation.address(1), Simulation.address(0));
        assertWithin(5_000, () -> reported(second, Event.Synchronized.class));
        assertEquals(first.machine.digest(""), second.machine.digest(""));
        assertEquals(4_999, second.read("key-4999"));
    }

    @Test
    void tenTimesAsManyDeletionsAsEntriesLeaveRoomForTheNextWrite() throws Exception {
        network.parameters.put(Parameter.MAX_ENTRIES, 200L);
        List<Node> nodes = joined(3);
        for (int i = 0; i < 2_000; i++) {
            nodes.get(i % 3).write("short-lived-" + i, i);
            nodes.get(i % 3).delete("short-lived-" + i);
        }

        network.run(1_000);
        nodes.get(0).write("next", 1);
        assertWithin(100, () -> allRead(nodes, "next", 1));
    }

    @Test
    void aSlowInitialSyncThatMakesProgressDoesNotBlameTheNetwork() {
        Node first = joined(1).get(0);
        for (int i = 0; i < 40_000; i++) {
            first.write("key-" + network.random.nextLong(), i);
        }
        network.run(MINUTE);

        long gossipInterval = 20;
        network.parameters.put(Parameter.GOSSIP_INTERVAL, gossipInterval);
        Node added = network.start("new", Simulation.address(1), first.address);
        long took = network.until(added.machine::isLoaded, MINUTE);

        // A node warns after 30 intervals without progress. Ten more intervals give a wrong warning time to appear.
        assertTrue(took > (30 + 10) * gossipInterval, "the sync must outlast the patience of 30 intervals");
        assertFalse(reported(added, Event.NetworkWarning.class));
    }

    @Test
    void storesThatFillUpAtTheSameTimeBecomeEqualAndQuiet() {
        long maxEntries = 100;
        network.parameters.put(Parameter.MAX_ENTRIES, maxEntries);
        List<Node> nodes = joined(4);

        network.cut = (_, _) -> true;
        for (Node node : nodes) {
            for (int i = 0; i < maxEntries; i++) {
                node.write("from-" + node.address + "-" + i, i);
            }
        }
        network.run(1_000);

        network.cut = (_, _) -> false;
        assertWithin(60_000, () -> haveEqualStores(nodes));
        // Local writes stop at the limit, but a store keeps received entries up to twice the limit.
        assertEquals(2 * maxEntries, nodes.get(0).machine.allEntries().size());

        // A node that relayed the entries which it drops on arrival would send them forever.
        network.run(10_000);
        network.bytes = 0;
        long seconds = 10;
        network.run(seconds * 1_000);
        long rate = network.bytes / nodes.size() / seconds;
        assertTrue(rate < 2_000, () -> rate + " bytes per node and second");
    }

    private static boolean haveEqualStores(List<Node> nodes) {
        long digests =
                nodes.stream().map(node -> node.machine.digest("")).distinct().count();
        return digests == 1;
    }

    @Test
    void aRegistrationIsVisibleOnlyWhileItsWriterIsAMember() {
        List<Node> nodes = joined(5);
        nodes.get(3).register("service", 1);
        assertWithin(100, () -> allRead(nodes, "service", 1));

        nodes.get(3).kill();
        assertWithin(7_500, () -> nodes.get(0).read("service") == null);

        Node restarted = network.start("n3", Simulation.address(41), Simulation.address(0));
        assertWithin(3_000, () -> restarted.machine.allEntries().stream().anyMatch(Entry::deleted));

        restarted.register("service", 2);
        assertWithin(100, () -> Integer.valueOf(2).equals(nodes.get(0).read("service")));
    }

    @Test
    void aFutureDatedEntryThatIsTooLargeToRewriteStaysAndIsNotCounted() throws RefusedException {
        // The entry fits with the id of its writer, but not with the longest id.
        TextNode large = new TextNode("x".repeat(570));
        Entry future = Entry.of("k", large, 9_000_000_000_000L, "p", /* deleted= */ false, /* registered= */ false);
        Node peer = joined(1).get(0);
        Snapshot earlier = new Snapshot(0, List.of(peer.address), List.of(future));

        Node node = network.restart("n".repeat(64), Simulation.address(1), earlier);

        network.run(5_000);
        assertEquals(List.of(future), node.machine.allEntries());
        assertFalse(node.machine.status().counters().containsKey("entry.size"));
    }

    @Test
    void registrationsAreRenewedBeforeTheyExpire() {
        network.parameters.put(Parameter.TOMBSTONE_RETENTION, 20_000L);
        List<Node> nodes = joined(3);
        nodes.get(1).register("service", 1);

        for (int i = 0; i < 60; i++) {
            network.run(1_000);
            assertEquals(1, nodes.get(0).read("service"));
        }
        assertNotNull(nodes.get(1).read("service"));
    }
}
