package mumbai.gossip.runtime;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.util.ArrayDeque;
import java.util.Collections;
import java.util.List;
import mumbai.gossip.wire.Codec;
import org.junit.jupiter.api.Test;

/** Runs in virtual time. Examining a datagram takes 1 ms, and handling it takes 100 ms. */
class InboxTest implements Inbox.Triage {
    private static final long SECOND = 1_000_000_000;
    private static final byte[] PROBE = "{\"data\":{\"pingId\":\"1\"}}".getBytes(UTF_8);
    private static final byte[] ENTRIES = "{\"data\":{\"localData\":{}}}".getBytes(UTF_8);

    private long now;
    private final Inbox inbox = new Inbox(() -> now, this);

    @Override
    public boolean isMember(String source) {
        return source.equals("busy") || source.equals("quiet");
    }

    @Override
    public boolean isUrgent(Datagram datagram) {
        now += SECOND / 1_000;
        return assertDoesNotThrow(() -> Codec.mentionsPingId(datagram.payload()));
    }

    private void add(String source, byte[] payload, int count) throws IOException {
        inbox.fill(new ArrayDeque<>(Collections.nCopies(count, new Datagram(payload, source, now, false)))::poll);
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
    void anOverloadedNodeHandlesEachProbeAndFreshEntries() throws IOException {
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
            assertTrue(handle().arrived() > now - 3 * SECOND);
        }
        assertTrue(inbox.takeDropped() > 0);
        now += 11 * SECOND;
        assertNull(inbox.take());
        assertTrue(inbox.isEmpty());
    }

    @Test
    void aNodeThatIsBehindHandlesTheNewestDatagramOfEachMemberFirst() throws IOException {
        for (int round = 0; round < 2; round++) {
            now += 2 * SECOND;
            add("quiet", ENTRIES, 1);
            add("busy", ENTRIES, 20);
        }
        for (String member : List.of("quiet", "busy")) {
            Datagram datagram = handle();
            assertEquals(member, datagram.source());
            assertEquals(4 * SECOND, datagram.arrived());
        }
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
