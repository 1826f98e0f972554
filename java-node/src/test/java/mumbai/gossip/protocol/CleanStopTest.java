package mumbai.gossip.protocol;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.ArrayList;
import java.util.Collections;
import java.util.HashSet;
import java.util.HexFormat;
import java.util.List;
import java.util.Random;
import java.util.Set;
import mumbai.gossip.config.Parameter;
import mumbai.gossip.protocol.Simulation.Node;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.Message;
import mumbai.gossip.wire.RefusedException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** A clean stop (chapter 16), in virtual time. */
class CleanStopTest {
    private static final long TWO_DAYS = 48 * 3_600_000L;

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

        network.cut = (_, to) -> to.equals(returned.address);
        nodes.get(0).write("k", 1);
        assertEquals(5_000, nodes.get(0).stop());
    }

    private static List<String> warningsDuring(Runnable action, Node node) {
        node.events.clear();
        action.run();
        return node.warnings();
    }

    private static void assertWarnsAtStop(Node node) {
        String text = "recent writes may be lost: no peer acknowledged them before shutdown";
        assertEquals(List.of(text), warningsDuring(node::stop, node));
    }

    @Test
    void aNodeWarnsIfItHasAlreadyRemovedItsUnreachablePeers() {
        network.parameters.put(Parameter.DEAD_RETENTION, 500L);
        Node node = joined(2).get(1);
        network.loss = 1;
        network.run(10_000);

        node.write("k", 1);
        assertWarnsAtStop(node);
    }

    @Test
    void aNodeWarnsIfItsPeersDoNotAnswerInTime() {
        Node node = joined(2).get(1);
        network.loss = 1;
        node.write("k", 1);
        assertWarnsAtStop(node);
    }

    @Test
    void aNodeWarnsIfItNeverHadAPeer() {
        Node node = joined(1).get(0);
        node.write("k", 1);
        assertWarnsAtStop(node);
    }

    @Test
    void aNodeIsQuietIfAPeerAcknowledgesItsWrites() {
        Node node = joined(2).get(1);
        node.write("k", 1);
        assertEquals(List.of(), warningsDuring(node::stop, node));
    }

    @Test
    void theLastNodeIsQuietAboutAcknowledgedWritesAfterAPeerHasCrashed() {
        Node last = joined(2).get(1);
        last.write("k", 1);
        network.run(2_000);

        network.loss = 1;
        network.run(7_000);
        assertEquals(List.of(), warningsDuring(last::stop, last));
    }

    @Test
    void theLastNodeIsQuietAboutDeletingItsOwnRegistrations() {
        List<Node> nodes = joined(2);
        Node last = nodes.get(1);
        last.register("service", 1);
        network.run(2_000);

        nodes.get(0).stop();
        network.run(50);
        assertEquals(List.of(), warningsDuring(last::stop, last));
    }

    /** Whether a stop warned, and how many of the node's entries no peer holds. */
    private record Outcome(boolean warns, int lost) {
        static final Outcome CLEAN = new Outcome(/* warns= */ false, /* lost= */ 0);
    }

    /** Stops the first node, and compares its keys with those of the other nodes. */
    private Outcome stopFirst(List<Node> nodes) {
        Node first = nodes.get(0);
        boolean warns = !warningsDuring(first::stop, first).isEmpty();
        network.run(50);

        Set<String> lost = new HashSet<>(first.machine.visibleEntries().keySet());
        for (Node peer : nodes.subList(1, nodes.size())) {
            lost.removeAll(peer.machine.visibleEntries().keySet());
        }
        return new Outcome(warns, lost.size());
    }

    private static void assertStopsQuietlyInLessThan(long limit, Node node) {
        long waited = node.stop();
        assertTrue(waited < limit, () -> "the stop took " + waited + " ms");
        assertFalse(hasWarned(node));
    }

    /** Writes keys whose values have {@code size} random bytes in hex. */
    private void write(Node node, int count, int size) throws RefusedException {
        write(node, "k", count, size);
    }

    private void write(Node node, String prefix, int count, int size) throws RefusedException {
        byte[] value = new byte[size];
        for (int i = 0; i < count; i++) {
            network.random.nextBytes(value);
            node.write(prefix + i, HexFormat.of().formatHex(value));
        }
    }

    @ParameterizedTest
    @CsvSource({"5000, 4", "500, 16"})
    void aStopSlowsFromSixteenDatagramsToFourOnlyIfItHasTheTime(long timeout, int pace) throws RefusedException {
        Node node = joined(2).get(0);
        network.loss = 1;
        network.omits = message -> message.body().pingId() != null;
        write(node, 800, 250);

        List<Effects.Outbound> sent = new ArrayList<>();
        network.observer = sent::add;
        // There are five broadcasts in 50 ms.
        network.run(50);
        assertEquals(5 * 16, sent.size());

        node.beginStop(timeout);
        network.run(50);
        assertEquals(5 * (16 + pace), sent.size());
    }

    @Test
    void aFastStopRepeatsItsEntriesAtTheSlowPace() throws RefusedException {
        Node node = joined(2).get(0);
        network.loss = 1;
        network.omits = message -> message.body().pingId() != null;
        write(node, 800, 250);

        node.beginStop(1_500);
        network.run(800);

        List<Effects.Outbound> sent = new ArrayList<>();
        network.observer = sent::add;
        network.run(50);
        assertEquals(5 * 4, sent.size());
    }

    @ParameterizedTest
    @CsvSource({"false", "true"})
    void aLongStopWaitsWhileConfirmationsArriveUnlessAWriterContinues(boolean hasWriter) throws RefusedException {
        network.legacy = true;
        List<Node> nodes = joined(2);
        Node node = nodes.get(0);
        // The peer gets only the few entries that each probe carries.
        network.omits = message -> message.body().pingId() == null;
        write(node, 100, 250);

        node.beginStop(60_000);
        for (int i = 0; i < 60; i++) {
            if (hasWriter) {
                String gossip = """
                        {"type":"GOSSIP","senderId":"old","timestamp":1,
                         "data":{"localData":{"old%d":{"value":1,"timestamp":1}}}}""".formatted(i);
                node.receive(Simulation.address(9), gossip.getBytes(UTF_8));
            }
            network.run(100);
        }

        assertEquals(hasWriter, node.machine.hasLeft());
        node.stop(60_000);
        assertEquals(hasWriter, node.events.contains(StopEvents.UNCONFIRMED));
    }

    @ParameterizedTest
    @CsvSource({
        "the slow pace ends early, 1000, 2500",
        "the slow pace just leaves the reserve, 1600, 4000",
        "the slow pace would use part of the reserve, 1700, 3980",
        "the slow pace would use the whole timeout, 2000, 3980",
        "the slow pace would not finish, 2001, 1260"
    })
    void theFirstPassLeavesAFifthOfTheTimeout(String situation, int queued, long duration) {
        long interval = 10;
        StopPace pace = new StopPace(interval);
        pace.choose(queued, new Mono(0), 5_000);

        long elapsed = 0;
        int remaining = queued;
        while (remaining > 0) {
            elapsed += interval;
            remaining -= pace.burst(remaining, new Mono(elapsed));
        }

        assertEquals(duration, elapsed, situation);
    }

    @Test
    void aSlowStopCatchesUpAfterLateTimersUntilItsQueueIsEmpty() {
        StopPace pace = new StopPace(10);
        pace.choose(1_600, new Mono(0), 5_000);
        assertEquals(4, pace.burst(1_000, new Mono(1_510)));
        assertEquals(16, pace.burst(1_000, new Mono(1_520)));

        pace.onDrained();
        assertEquals(4, pace.burst(1_000, new Mono(4_000)));
    }

    @Test
    void aLongStopGivesUpWithoutConfirmationsAndEndsOnceItHasAll() {
        Stop stop = new Stop(new Mono(0));
        stop.trackProgress(new Mono(0), 2);
        stop.trackProgress(new Mono(4_000), 1);
        stop.trackProgress(new Mono(9_000), 1);

        // The last progress was at 4 s, and the node waits 15 s for more.
        assertFalse(stop.hasGivenUp(new Mono(18_999)));
        assertTrue(stop.hasGivenUp(new Mono(19_000)));

        stop.trackProgress(new Mono(9_000), 0);
        assertTrue(stop.isOver(new Mono(9_000), Stop.Awaiting.HANDOFF));
    }

    /** Replaces the running nodes with a new cluster. */
    private List<Node> replaced(int count) {
        network.nodes.values().forEach(Node::kill);
        network.loss = 0;
        network.run(50);
        return joined(count);
    }

    @Test
    void aScaleDownInAnyOrderLosesNoWriteAndDoesNotWarn() throws RefusedException {
        for (int i = 0; i < 36; i++) {
            List<Node> order = new ArrayList<>(replaced(2 + i % 3));
            Collections.shuffle(order, new Random(network.random.nextLong()));
            Node survivor = order.remove(0);
            int writes = anyOf(List.of(1, 3, 10, 11, 40, 150));
            int gap = anyOf(List.of(0, 50, 200));
            network.loss = anyOf(List.of(0.0, 0.05, 0.3));
            String context = "run " + i + ": " + writes + " writes, loss " + network.loss + ", gap " + gap;

            write(anyOf(order), writes, 250);
            for (Node node : order) {
                // During packet loss, the next stop waits until its node knows of the departures so far.
                List<Node> earlier = order.subList(0, order.indexOf(node));
                if (network.loss > 0) {
                    network.until(
                            () -> earlier.stream().allMatch(gone -> node.state(gone.address) == State.DEAD), 20_000);
                }
                node.beginStop(5_000);
                network.run(gap);
            }

            order.forEach(Node::stop);
            assertEquals(writes, survivor.machine.visibleEntries().size(), context);
            assertTrue(order.stream().noneMatch(CleanStopTest::hasWarned), context);
        }
    }

    private <T> T anyOf(List<T> choices) {
        return choices.get(network.random.nextInt(choices.size()));
    }

    private static boolean hasWarned(Node node) {
        return !node.warnings().isEmpty();
    }

    @Test
    void aNodeHandsOffTheWritesOfAPeerThatHasLeft() throws RefusedException {
        List<Node> nodes = joined(3);
        network.cut = (_, to) -> to.equals(nodes.get(2).address);
        write(nodes.get(0), 100, 250);
        nodes.get(0).stop();
        network.run(50);

        network.cut = (_, _) -> false;
        assertEquals(Outcome.CLEAN, stopFirst(nodes.subList(1, 3)));
    }

    @Test
    void aWholeClusterStopsQuicklyAndQuietly() throws RefusedException {
        List<Node> nodes = joined(5);
        write(nodes.get(0), 30, 100);
        network.run(200);

        nodes.forEach(node -> node.beginStop(5_000));
        network.run(1_000);

        for (Node node : nodes) {
            assertTrue(node.machine.hasLeft(), node.address);
            assertFalse(hasWarned(node), node.address);
        }
    }

    @Test
    void aStopWithPacketLossDeliversEveryWriteAndDoesNotWarn() throws RefusedException {
        for (double loss : List.of(0.05, 0.2)) {
            for (int size : List.of(2, 3)) {
                List<Node> nodes = replaced(size);
                network.loss = loss;
                write(nodes.get(0), 3_000, 10);
                network.run(500);
                assertEquals(Outcome.CLEAN, stopFirst(nodes), size + " nodes, loss " + loss);
            }
        }
    }

    /** Whether node 0 sends entries outside its probes and answers. */
    private static boolean isTransfer(Message message) {
        List<Entry> entries = message.body().localData();
        return message.address().equals(Simulation.address(0))
                && entries != null
                && !entries.isEmpty()
                && message.body().pingId() == null;
    }

    /** Stops node 0 while SYNC messages are late and duplicated. An outdated value at the peers counts as lost. */
    private Outcome stopAmongStragglers(int size) throws RefusedException {
        network.straggles = null;
        network.omits = null;
        network.nodes.values().forEach(Node::kill);
        network.run(3_000);

        List<Node> nodes = replaced(size);
        write(nodes.get(0), "old", 60, 5);
        network.run(1_000);

        disturbSync();
        network.run(network.random.nextInt(1_500, 3_500));
        // A batch with the prefix "old" rewrites keys.
        write(nodes.get(0), anyOf(List.of("old", "new")), anyOf(List.of(2, 20, 60)), 250);
        maybeCrashOne(nodes);

        boolean warns = stopFirst(nodes).warns();
        Set<Entry> lost = new HashSet<>(nodes.get(0).machine.visibleEntries().values());
        for (Node peer : nodes.subList(1, size)) {
            lost.removeAll(peer.machine.visibleEntries().values());
        }
        return new Outcome(warns, lost.size());
    }

    /** Delays and duplicates all SYNC messages or only the requests, and usually drops the transfers of node 0. */
    private void disturbSync() {
        network.straggles = network.random.nextInt(3) == 0
                ? message -> message.type() == Message.Type.SYNC
                : message -> message.body().digests() != null;
        network.omits = network.random.nextInt(5) > 0 ? CleanStopTest::isTransfer : null;
    }

    /** One of the first two nodes may crash, and restart from its saved state. */
    private void maybeCrashOne(List<Node> nodes) {
        int crashing = network.random.nextInt(8);
        if (crashing < 2) {
            Node crashed = nodes.get(crashing);
            crashed.kill();
            nodes.set(crashing, network.restart("n" + crashing, crashed.address, crashed.machine.snapshot()));
            network.run(1_500);
        }
    }

    @Test
    void lateAndDuplicatedSyncMessagesNeverHideALostWrite() throws RefusedException {
        network.parameters.put(Parameter.SYNC_INTERVAL, 1_000L);
        int quiet = 0;
        int losses = 0;
        for (int i = 0; i < 40; i++) {
            Outcome outcome = stopAmongStragglers(i % 4 == 0 ? 3 : 2);
            assertTrue(outcome.warns() || outcome.lost() == 0, "stop " + i + ": " + outcome);
            if (!outcome.warns()) {
                quiet++;
            }
            if (outcome.lost() > 0) {
                losses++;
            }
        }

        // The schedules must be neither harmless nor hopeless.
        String summary = quiet + " quiet stops, " + losses + " with losses";
        assertTrue(quiet > 4, summary);
        assertTrue(losses > 4, summary);
    }

    @Test
    void theAnswerOfAPeerThatSkipsADeletionAsExpiredDoesNotConfirmIt() throws RefusedException {
        Node node = network.start("n0", Simulation.address(0));
        Node fast = network.start("n1", Simulation.address(1), TWO_DAYS, node.address);
        network.run(4_000);

        node.write("k", 1);
        network.run(100);
        node.delete("k");
        assertWarnsAtStop(node);
        assertEquals(List.of(), fast.machine.allEntries(), "it has no tombstone to pass on");
    }

    @Test
    void aNodeHandsOffTheEntriesOfAVersion0Node() {
        network.parameters.put(Parameter.SYNC_INTERVAL, 600_000L);
        network.legacy = true;
        List<Node> nodes = joined(2);

        network.loss = 1;
        String gossip = """
                {"type":"GOSSIP","senderId":"old","timestamp":1,
                 "data":{"localData":{"k":{"value":1,"timestamp":1}}}}""";
        nodes.get(0).receive(Simulation.address(9), gossip.getBytes(UTF_8));
        network.run(100);

        network.loss = 0;
        assertEquals(Outcome.CLEAN, stopFirst(nodes));
        assertEquals(1, nodes.get(1).read("k"));
    }

    @Test
    void aStopThatLosesAWriteAlwaysWarns() throws RefusedException {
        int losses = 0;
        for (int i = 0; i < 60; i++) {
            List<Node> nodes = replaced(2);
            network.loss = List.of(0.3, 0.5, 0.7).get(i % 3);
            write(nodes.get(0), List.of(1, 8, 30, 200).get(i % 4), 250);

            Outcome outcome = stopFirst(nodes);
            assertTrue(outcome.warns() || outcome.lost() == 0, "stop " + i + ": " + outcome);
            if (outcome.lost() > 0) {
                losses++;
            }
        }

        assertTrue(losses > 5, "only " + losses + " stops lost a write");
    }

    @Test
    void aPeerThatHasRestartedDoesNotConfirmWritesByHoldingNothing() throws RefusedException {
        for (int i = 0; i < 60; i++) {
            List<Node> nodes = replaced(2);
            Node writer = nodes.get(0);
            write(writer, "old", 150, 100);
            network.run(1_500);

            network.loss = 1;
            write(writer, "new", 40, 250);
            network.run(3_500);

            nodes.get(1).kill();
            Node restarted = network.start("n1", Simulation.address(1), Simulation.address(0));
            network.loss = 0.2;
            network.run(50);

            boolean warns = stopFirst(List.of(writer, restarted)).warns();
            long held = restarted.machine.visibleEntries().keySet().stream()
                    .filter(key -> key.startsWith("new"))
                    .count();
            assertTrue(warns || held == 40, "stop " + i + ": " + (40 - held) + " writes were lost silently");
        }
    }

    @Test
    void aStopDeliversAllWritesFromAPartition() throws RefusedException {
        List<Node> nodes = joined(2);
        network.loss = 1;
        write(nodes.get(0), 3_000, 10);
        network.run(2_000);

        network.loss = 0;
        assertEquals(Outcome.CLEAN, stopFirst(nodes));
    }

    @Test
    void writesThatABusyPeerHasFetchedBySyncCauseNoWarning() throws RefusedException {
        List<Node> nodes = joined(2);
        network.loss = 1;
        write(nodes.get(0), 2_000, 10);
        network.run(4_000);
        network.loss = 0;

        // A write is always in flight, so the two stores are never equal.
        for (int i = 0; i < 4_000; i++) {
            int value = i;
            network.at(network.now() + 5L * i, () -> nodes.get(1).write("counter", value));
        }
        network.run(20_000);

        network.loss = 1;
        assertEquals(Outcome.CLEAN, stopFirst(nodes));
    }

    @Test
    void anEntryThatNoPeerConfirmsKeepsTheNodeForFiveSeconds() {
        List<Node> nodes = joined(3);
        network.cut = (_, to) -> to.equals(nodes.get(2).address);
        nodes.get(1).write("k", 1);
        nodes.get(1).stop();
        network.run(50);

        Runnable stop = () -> assertEquals(5, nodes.get(0).stop(60_000) / 1_000);
        assertEquals(1, warningsDuring(stop, nodes.get(0)).size());
    }

    @Test
    void aWriteThatThePeerHoldsButNeverSentBackDoesNotDelayTheStop() {
        network.parameters.put(Parameter.SYNC_INTERVAL, 600_000L);
        List<Node> nodes = joined(2);
        network.cut = (from, _) -> from.equals(nodes.get(1).address);
        nodes.get(0).write("k", 1);
        network.run(3_500);

        network.cut = (_, _) -> false;
        assertStopsQuietlyInLessThan(1_600, nodes.get(0));
    }

    @Test
    void theRequestOfARestartedPeerConfirmsItsRestoredEntriesDespiteLaterWrites() throws RefusedException {
        network.parameters.put(Parameter.SYNC_INTERVAL, 600_000L);
        List<Node> nodes = joined(2);
        Node writer = nodes.get(0);
        Node peer = nodes.get(1);
        write(writer, "old", 150, 200);
        network.run(5_000);

        peer.kill();
        network.restart("n1", peer.address, peer.machine.snapshot());
        network.run(3_000);

        write(writer, "new", 100, 10);
        network.run(1_000);
        assertStopsQuietlyInLessThan(1_200, writer);
    }

    @Test
    void aRestoredStoreIsConfirmedWithoutBeingSent() throws RefusedException {
        network.parameters.put(Parameter.SYNC_INTERVAL, 600_000L);
        Node first = joined(2).get(0);
        write(first, 1_000, 10);
        network.run(5_000);

        first.kill();
        Node restarted = network.restart("n0", first.address, first.machine.snapshot());
        network.run(3_000);

        network.bytes = 0;
        assertStopsQuietlyInLessThan(1_200, restarted);
        assertTrue(network.bytes < 10_000, network.bytes + " bytes");
    }

    @Test
    void aPeerWithAnEmptyStoreDoesNotDelayAStopIfAnotherPeerHoldsTheEntries() throws RefusedException {
        // Only the first node sends SYNC requests, as if its peers claimed only `core`.
        network.omits = message ->
                message.body().digests() != null && !message.address().equals(Simulation.address(0));
        List<Node> nodes = joined(2);
        Node first = nodes.get(0);
        write(first, 500, 10);
        network.run(6_000);

        first.kill();
        Node restarted = network.restart("n0", first.address, first.machine.snapshot());
        network.start("n2", Simulation.address(2), first.address);
        network.run(4_000);

        // The empty peer answers first.
        nodes.get(1).pause(50);
        assertStopsQuietlyInLessThan(400, restarted);
    }

    @Test
    void aPeerThatHasJustJoinedGetsTheWholeStore() throws RefusedException {
        List<Node> nodes = joined(2);
        write(nodes.get(1), 300, 50);
        nodes.get(1).stop();

        Node newcomer = network.start("n2", Simulation.address(2), Simulation.address(0));
        network.run(50);
        assertEquals(Outcome.CLEAN, stopFirst(List.of(nodes.get(0), newcomer)));
    }

    @Test
    void theAnswerOfAPeerThatSkipsAWriteAsFutureDatedDoesNotConfirmIt() {
        Node writer = joined(1).get(0);
        Node slow = network.start("n1", Simulation.address(1), -TWO_DAYS, writer.address);
        network.run(4_000);

        writer.write("k", 1);
        assertEquals(new Outcome(/* warns= */ true, /* lost= */ 1), stopFirst(List.of(writer, slow)));
    }

    @Test
    void aWriteAfterLeavingIsKeptLocallyWithAWarning() {
        Node node = joined(2).get(1);
        node.stop();

        String text = "a write will not be sent because this node has already left the cluster";
        assertEquals(List.of(text), warningsDuring(() -> node.write("k", 1), node));
        assertEquals(1, node.read("k"));
    }

    @Test
    void aNodeThatHasLeftDoesNotProbeNewSeeds() {
        Node node = joined(1).get(0);
        node.stop();
        node.setSeeds(List.of(Simulation.address(1)));
        assertEquals(0, network.bytes);
    }
}
