package mumbai.gossip.protocol;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.databind.node.TextNode;
import java.util.HashSet;
import java.util.List;
import java.util.Objects;
import java.util.Set;
import mumbai.gossip.config.Parameter;
import mumbai.gossip.protocol.Simulation.Node;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.RefusedException;
import org.junit.jupiter.api.Test;

/** Clusters in virtual time with the default parameters. */
class ClusterTest {
    private static final long MINUTE = 60_000;

    private final Simulation network = new Simulation();

    private static void within(long limit, long actual) {
        assertTrue(actual >= 0 && actual <= limit, () -> "took " + actual + " ms, not at most " + limit);
    }

    private List<Node> joined(int count) {
        List<Node> nodes = network.cluster(count);
        within(10_000, network.until(() -> network.notAlive() == 0, MINUTE));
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
        within(2_000, network.until(() -> network.notAlive() == 0, MINUTE));
    }

    @Test
    void nodesFindEachOtherWhenAQuarterOfTheDatagramsIsLost() {
        network.loss = 0.25;
        network.cluster(30);
        within(20_000, network.until(() -> network.notAlive() == 0, MINUTE));
    }

    @Test
    void aFullMemberListIsAWarning() {
        network.parameters.put(Parameter.MAX_MEMBERS, 3L);
        Node node = network.cluster(5).get(0);
        for (int milliseconds : new int[] {500_000, 600_000}) {
            node.events.clear();
            network.run(milliseconds);
            List<Event> warnings = node.events.stream()
                    .filter(Event.NetworkWarning.class::isInstance)
                    .toList();
            assertEquals(1, warnings.size(), warnings::toString);
            String text = ((Event.NetworkWarning) warnings.get(0)).text();
            assertTrue(
                    text.matches(
                            "the member list is full with 3 members, so n\\d at 10.* was refused: .* Parameter.MAX_MEMBERS"),
                    text);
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
            List<Event> warnings = node.events.stream()
                    .filter(Event.NetworkWarning.class::isInstance)
                    .toList();
            assertEquals(1, warnings.size(), warnings::toString);
            assertTrue(((Event.NetworkWarning) warnings.get(0)).text().startsWith("the store is full with 1 entries"));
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
        within(100, network.until(() -> allRead(nodes, "k", 1), MINUTE));
    }

    @Test
    void theLastOfManyWritesToAKeyReachesEveryNodeAtOnce() {
        List<Node> nodes = joined(3);
        for (int i = 0; i <= 10_000; i++) {
            nodes.get(0).write("k", i);
        }
        within(100, network.until(() -> allRead(nodes, "k", 10_000), MINUTE));
    }

    @Test
    void aWriteReachesEveryNodeDespiteLoss() {
        List<Node> nodes = joined(30);
        network.loss = 0.25;
        nodes.get(7).write("k", 1);
        within(3_000, network.until(() -> allRead(nodes, "k", 1), MINUTE));
    }

    @Test
    void aKilledNodeIsDeadEverywhereWithin7500MsAndRemovedLater() {
        List<Node> nodes = joined(10);
        nodes.get(3).kill();
        List<Node> others = nodes.stream().filter(node -> node != nodes.get(3)).toList();
        within(
                7_500,
                network.until(
                        () -> others.stream().allMatch(node -> node.state(Simulation.address(3)) == State.DEAD),
                        MINUTE));
        within(
                62_000,
                network.until(
                        () -> others.stream().allMatch(node -> node.state(Simulation.address(3)) == null), 2 * MINUTE));
    }

    @Test
    void aNodeThatLeavesIsDeadWithinTheVerifyTimeout() {
        List<Node> nodes = joined(10);
        nodes.get(3).leave();
        within(2_500, network.until(() -> nodes.get(0).state(Simulation.address(3)) == State.DEAD, MINUTE));
        assertEquals(0, network.dead());
    }

    @Test
    void aNodeThatWasPausedSuspectsNoMember() {
        List<Node> nodes = joined(10);
        nodes.get(3).events.clear();
        nodes.get(3).pause(30_000);
        network.run(30_000);
        within(1_500, network.until(() -> network.notAlive() == 0, MINUTE));
        assertTrue(nodes.get(3).events.stream()
                .noneMatch(event -> event instanceof Event.MemberChanged changed && changed.to() != State.ALIVE));
    }

    @Test
    void aRestartedNodeIsBackAtOnceEvenWithItsClockBehind() {
        List<Node> nodes = joined(10);
        nodes.get(3).kill();
        network.start("n3", Simulation.address(3), -3_600_000, Simulation.address(0));
        within(2_500, network.until(() -> network.notAlive() == 0, MINUTE));
        network.run(1_000);
        assertTrue(reported(nodes.get(0), Event.Restarted.class));
    }

    @Test
    void halvesOfAClusterFindEachOtherAgainAfterTheyForgotEachOther() {
        List<Node> nodes = joined(10);
        Set<String> half = new HashSet<>(
                List.of(Simulation.address(0), Simulation.address(1), Simulation.address(2), Simulation.address(3)));
        network.cut = (from, to) -> half.contains(from) != half.contains(to);
        network.run(10 * MINUTE);
        assertNull(nodes.get(0).state(Simulation.address(7)));
        nodes.get(0).write("a", 1);
        nodes.get(7).write("b", 2);
        network.run(5_000);
        network.cut = (from, to) -> false;
        within(12_000, network.until(() -> network.notAlive() == 0, MINUTE));
        within(30_000, network.until(() -> allRead(nodes, "a", 1) && allRead(nodes, "b", 2), MINUTE));
    }

    @Test
    void aFounderThatReturnsHasTheEntriesOfItsClusterWhenItIsSynchronized() {
        List<Node> nodes = joined(2);
        Snapshot earlier = nodes.get(0).machine.snapshot();
        nodes.get(0).kill();
        nodes.get(1).write("k", 1);
        Node founder = network.restart("n0", Simulation.address(0), earlier);
        assertFalse(founder.machine.status().isSynchronized());
        within(3_000, network.until(() -> founder.machine.status().isSynchronized(), MINUTE));
        assertEquals(1, founder.read("k"));

        founder.kill();
        nodes.get(1).kill();
        Node alone = network.restart("n0", Simulation.address(0), earlier);
        network.run(5_000);
        assertFalse(alone.machine.status().isSynchronized(), "the other could return");
        within(2_000, network.until(() -> alone.machine.status().isSynchronized(), MINUTE));
    }

    @Test
    void twoNodesWithOneIdReportEachOther() {
        List<Node> nodes = joined(5);
        Node duplicate = network.start("n3", Simulation.address(40), Simulation.address(0));
        within(
                5_000,
                network.until(
                        () -> nodes.get(3).events.contains(new Event.IdConflict(Simulation.address(40)))
                                && duplicate.events.contains(new Event.IdConflict(Simulation.address(3))),
                        MINUTE));
        assertEquals(0, network.notAlive());
    }

    @Test
    void nodesWhoseClocksDifferByDaysAreMembersAndReportedByName() {
        List<Node> nodes = joined(5);
        Node shifted = network.start("shifted", Simulation.address(40), 2 * 24 * 60 * MINUTE, Simulation.address(0));
        within(2_000, network.until(() -> network.notAlive() == 0, MINUTE));
        Event.ClockSkew reported = (Event.ClockSkew) nodes.get(2).events.stream()
                .filter(Event.ClockSkew.class::isInstance)
                .findFirst()
                .orElseThrow();
        assertEquals("shifted", reported.id());
        assertEquals(2 * 24 * 60 * MINUTE, reported.difference(), 100);
        assertTrue(reported(shifted, Event.ClockSkew.class));
        network.run(20_000);
        assertEquals(0, network.notAlive());
    }

    @Test
    void aNodeWhoseSeedsAreResolvedLaterJoinsAndIsNotReadyBefore() {
        Simulation.Node first = network.start("first", Simulation.address(0));
        Simulation.Node second = network.start("second", Simulation.address(1), (String[]) null);
        network.run(MINUTE);
        assertFalse(reported(second, Event.Synchronized.class));
        second.setSeeds(List.of(second.address, first.address));
        within(5_000, network.until(() -> reported(second, Event.Synchronized.class), MINUTE));
        assertEquals(0, network.notAlive());
    }

    @Test
    void aNodeWhoseOnlySeedIsItselfIsReady() {
        Simulation.Node node = network.start("first", Simulation.address(0), Simulation.address(0));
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
        within(5_000, network.until(() -> reported(second, Event.Synchronized.class), MINUTE));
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
        within(100, network.until(() -> allRead(nodes, "next", 1), MINUTE));
    }

    @Test
    void aSlowInitialSyncThatMakesProgressDoesNotBlameTheNetwork() {
        Node first = joined(1).get(0);
        for (int i = 0; i < 40_000; i++) {
            first.write("key-" + network.random.nextLong(), i);
        }
        network.run(MINUTE);
        network.parameters.put(Parameter.GOSSIP_INTERVAL, 20L);
        Node added = network.start("new", Simulation.address(1), first.address);
        long took = network.until(added.machine::isLoaded, MINUTE);
        assertTrue(took > 40 * 20, "the sync must outlast the patience of 30 intervals");
        assertFalse(reported(added, Event.NetworkWarning.class));
    }

    @Test
    void storesThatFillUpAtTheSameTimeBecomeEqualAndQuiet() {
        network.parameters.put(Parameter.MAX_ENTRIES, 100L);
        List<Node> nodes = joined(4);
        network.cut = (from, to) -> true;
        nodes.forEach(node -> {
            for (int i = 0; i < 100; i++) {
                node.write("from-" + node.address + "-" + i, i);
            }
        });
        network.run(1_000);
        network.cut = (from, to) -> false;
        within(
                60_000,
                network.until(
                        () -> nodes.stream()
                                        .map(node -> node.machine.digest(""))
                                        .distinct()
                                        .count()
                                == 1,
                        2 * MINUTE));
        assertEquals(200, nodes.get(0).machine.allEntries().size());
        // A node that relayed the entries which it drops on arrival would send them forever.
        network.run(10_000);
        network.bytes = 0;
        network.run(10_000);
        long rate = network.bytes / 4 / 10;
        assertTrue(rate < 2_000, () -> rate + " bytes per node and second");
    }

    @Test
    void aRegistrationIsVisibleOnlyWhileItsWriterIsAMember() {
        List<Node> nodes = joined(5);
        nodes.get(3).register("service", 1);
        within(100, network.until(() -> allRead(nodes, "service", 1), MINUTE));
        nodes.get(3).kill();
        within(7_500, network.until(() -> nodes.get(0).read("service") == null, MINUTE));
        Node restarted = network.start("n3", Simulation.address(41), Simulation.address(0));
        within(
                3_000,
                network.until(
                        () -> restarted.machine.allEntries().stream().anyMatch(entry -> entry.deleted()), MINUTE));
        restarted.register("service", 2);
        within(100, network.until(() -> Integer.valueOf(2).equals(nodes.get(0).read("service")), MINUTE));
    }

    @Test
    void aFutureDatedEntryThatIsTooLargeToRewriteStaysAndIsNotCounted() throws RefusedException {
        Entry future = Entry.of("k", new TextNode("x".repeat(570)), 9_000_000_000_000L, "p", false, false);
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
        assertNotEquals(null, nodes.get(1).read("service"));
    }
}
