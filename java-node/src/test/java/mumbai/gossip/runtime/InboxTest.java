package mumbai.gossip.runtime;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Queue;
import mumbai.gossip.runtime.Inbox.Priority;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

/** Runs in virtual time. Examining a datagram takes 1 ms, and handling it takes 100 ms. */
class InboxTest implements Inbox.Triage {
    private static final long SECOND = 1_000_000_000;
    private static final long MILLISECOND = SECOND / 1_000;
    private static final byte[] PROBE = "{\"data\":{\"pingId\":\"1\"}}".getBytes(UTF_8);
    private static final byte[] ENTRIES = "{\"data\":{\"localData\":{}}}".getBytes(UTF_8);
    private static final byte[] LEAVE = "{\"type\":\"MEMBERSHIP\"}".getBytes(UTF_8);

    private final List<String> members = new ArrayList<>(List.of("busy", "quiet"));
    private String verifiedRun;
    private long now;
    private final Inbox inbox = new Inbox(() -> now, this);

    @Override
    public boolean isMember(String source) {
        return members.contains(source);
    }

    @Override
    public Priority priority(Datagram datagram) {
        now += MILLISECOND;
        return assertDoesNotThrow(() -> Priority.of(datagram.payload(), verifiedRun, /* isLoaded= */ false));
    }

    private void add(String source, byte[] payload, int count) throws IOException {
        Datagram datagram = new Datagram(payload, source, now, /* isForOther= */ false);
        Queue<Datagram> socket = new ArrayDeque<>(Collections.nCopies(count, datagram));
        inbox.fill(socket::poll);
    }

    private Datagram handle() {
        Datagram datagram = inbox.take();
        now += SECOND / 10;
        return datagram;
    }

    private List<byte[]> handleBurstAfter(long wait) throws IOException {
        for (byte[] payload : List.of(ENTRIES, PROBE, ENTRIES)) {
            add("busy", payload, 1);
        }
        now += wait;
        return List.of(handle().payload(), handle().payload(), handle().payload());
    }

    @Test
    void aLateBurstLosesNothingAndTheNextBurstKeepsItsOrder() throws IOException {
        assertEquals(List.of(PROBE, ENTRIES, ENTRIES), handleBurstAfter(2 * SECOND));
        assertEquals(List.of(ENTRIES, PROBE, ENTRIES), handleBurstAfter(0));
        assertEquals(0, inbox.takeDropped());
    }

    @Test
    void anOverloadedNodeHandlesEachProbeAndSomeEntries() throws IOException {
        assertKeepsUpWithProbes("busy", 10);
        assertKeepsUpWithProbes("quiet", 500);
    }

    private void assertKeepsUpWithProbes(String prober, int perRound) throws IOException {
        add("busy", ENTRIES, 1);
        now += 2 * SECOND;

        for (int round = 0; round < 60; round++) {
            add(prober, PROBE, 1);
            add("busy", ENTRIES, perRound);
            assertSame(PROBE, handle().payload());

            add("busy", ENTRIES, perRound);
            assertSame(ENTRIES, handle().payload());
        }
        assertTrue(inbox.takeDropped() > 0);

        now += 11 * SECOND;
        assertNull(inbox.take());
        assertTrue(inbox.isEmpty());
    }

    @ParameterizedTest(name = "{0}")
    @CsvSource({
        "the shortest batch, 6, 0, 6, 10",
        "half of the time, 40, 20, 40, 60",
        "the longest batch, 150, 0, 150, 100",
        // Once the search has used up its time, each turn examines only one more datagram.
        "the longest search, 1000, 0, 250, 100"
    })
    void aBatchHandlesDatagramsForAsLongAsReadingAndSortingTook(
            String label, int count, long readingMillis, long sortingMillis, long handlingMillis) throws IOException {
        add("busy", ENTRIES, count);
        now += 2 * SECOND;

        long began = now;
        inbox.fill(() -> {
            now += readingMillis * MILLISECOND;
            return null;
        });
        long handledMillis = 0;
        while (!inbox.isBatchOver() && inbox.take() != null) {
            now += 2 * MILLISECOND;
            handledMillis += 2;
        }

        assertEquals(handlingMillis, handledMillis, label);
        assertEquals(readingMillis + sortingMillis + handlingMillis, (now - began) / MILLISECOND, label);
    }

    @Test
    void membersTakeTurnsAtANodeThatIsBehind() throws IOException {
        add("busy", ENTRIES, 20);
        add("quiet", ENTRIES, 1);
        now += 2 * SECOND;

        assertEquals("busy", handle().source());
        assertEquals("quiet", handle().source());
    }

    @ParameterizedTest
    @ValueSource(strings = {"busy", "newcomer"})
    void aLeaveMessageDoesNotOvertakeTheWritesOfAnOldOrANewMember(String writer) throws IOException {
        List<byte[]> writes = new ArrayList<>();
        // One search cannot examine this many datagrams.
        for (int number = 0; number < 500; number++) {
            writes.add(ENTRIES.clone());
            add(writer, writes.get(number), 1);
        }

        now += 2 * SECOND;
        assertSame(writes.remove(0), handle().payload());

        members.add("newcomer");
        add(writer, LEAVE, 1);
        for (byte[] write : writes) {
            assertSame(write, inbox.take().payload());
        }
        assertSame(LEAVE, handle().payload());
    }

    @Test
    void theInitialSyncAlternatesWithEntriesAndBeginsWithItsNewestResponse() throws IOException {
        byte[] older = "{\"type\":\"SYNC\"}".getBytes(UTF_8);
        byte[] newer = older.clone();
        for (byte[] payload : List.of(ENTRIES, PROBE, older, newer, LEAVE)) {
            add("busy", payload, 1);
        }

        now += 2 * SECOND;
        for (byte[] payload : List.of(PROBE, newer, ENTRIES, older, LEAVE)) {
            assertSame(payload, handle().payload());
        }
    }

    @Test
    void aProbeOvertakesWritesAfterAChangeOfMetadataButNotAfterARestart() throws IOException {
        byte[] changed = "{\"run\":\"first\",\"updated\":2,\"data\":{\"pingId\":\"1\"}}".getBytes(UTF_8);
        byte[] restarted = "{\"run\":\"second\",\"updated\":3,\"data\":{\"pingId\":\"2\"}}".getBytes(UTF_8);
        verifiedRun = "first";
        for (byte[] payload : List.of(ENTRIES, changed, restarted)) {
            add("busy", payload, 1);
        }

        now += 2 * SECOND;
        for (byte[] payload : List.of(changed, ENTRIES, restarted)) {
            assertSame(payload, handle().payload());
        }
    }

    @Test
    void duplicatesFromTheInitialSyncExpireWithoutAWarning() throws IOException {
        add("busy", "{\"type\":\"SYNC\"}".getBytes(UTF_8), 3);
        now += 2 * SECOND;
        handle();

        now += 10 * SECOND;
        assertNull(inbox.take());
        assertTrue(inbox.isEmpty());
        assertEquals(0, inbox.takeDropped());
    }

    @Test
    void aFloodFromManyNonMembersDoesNotDisplaceAMember() throws IOException {
        add("quiet", PROBE, 1);
        for (int port = 0; port < 10_000; port++) {
            add(Integer.toString(port), PROBE, 1);
        }

        assertTrue(List.of(handle().source(), handle().source()).contains("quiet"));
        assertTrue(inbox.takeDropped() > 0);
    }
}
