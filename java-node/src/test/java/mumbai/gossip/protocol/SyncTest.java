package mumbai.gossip.protocol;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.databind.node.JsonNodeFactory;
import java.util.List;
import java.util.Map;
import mumbai.gossip.config.Plain;
import mumbai.gossip.protocol.Sync.Partner;
import mumbai.gossip.protocol.Sync.Progress;
import mumbai.gossip.wire.Keyring;
import mumbai.gossip.wire.Message;
import mumbai.gossip.wire.Message.Body;
import mumbai.gossip.wire.Message.Type;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** The choice of sync partners, and what counts against an exchange. */
class SyncTest {

    private static final String A = Simulation.address(1);
    private static final String B = Simulation.address(2);

    private final Config config = new Config(
            "me",
            Simulation.address(0),
            "",
            JsonNodeFactory.instance.objectNode(),
            List.of(),
            false,
            null,
            1,
            Map.of());
    private final NodeState node =
            new NodeState(config, new Clocks(Wall.EPOCH, new Mono(0)), Wall.EPOCH, false, Map.of());

    @BeforeEach
    void startAnExchangeWithA() {
        for (String address : List.of(A, B)) {
            Body pong = Body.pong("p", config.metadata(), null, null);
            node.members.answered(message(address, Type.PONG, pong), node.now(), node.now());
        }
        node.sync.prefer(A, new Mono(0));
        assertEquals(A, tick(0));
    }

    private static Message message(String from, Type type, Body body) {
        return new Message(null, "", type, from, from, 0, 0, body);
    }

    /** Returns the receiver of the first request that the tick sends, or null. */
    private String tick(long now) {
        node.outbox.take();
        node.sync.tick(Partner.PREFERRED_OR_RANDOM, new Mono(now));
        return node.outbox.take().stream().map(Effects.Outbound::to).findFirst().orElse(null);
    }

    private Progress respond(String from, String more, boolean skippedFuture, long now) {
        Message response = message(from, Type.SYNC, Body.syncResponse("", List.of(), more));
        return node.sync.receive(response, false, skippedFuture, new Mono(now));
    }

    @Test
    void aPreferredMemberThatWasSilentKeepsItsPlaceInTheQueue() {
        node.sync.prefer(A, new Mono(3_600));
        assertEquals(B, tick(3_750));
        respond(B, "", false, 3_760);
        assertEquals(A, tick(4_250));
    }

    @Test
    void aQueuedMemberCanMoveToTheFrontOfTheQueue() {
        respond(A, "", false, 10);
        node.sync.prefer(A, new Mono(10));
        node.sync.prefer(B, new Mono(10));
        node.sync.moveToFront(B);
        assertEquals(B, tick(750));
    }

    @Test
    void anExchangeThatBringsEntriesIsAwaitedForTenMoreSyncIntervals() {
        Bootstrap.Discovering discovering = new Bootstrap.Discovering(new Mono(0), new Mono(0), null, false);
        assertTrue(discovering.mayWaitFor(Sync.Activity.RECEIVING, config, new Mono(129_999)));
        assertFalse(discovering.mayWaitFor(Sync.Activity.RECEIVING, config, new Mono(130_000)));
    }

    /** Counts the requests that a node repeats when many prefixes are waiting. */
    private int openRequests(Keyring keyring) {
        Config keyed =
                new Config("me", config.address(), "", config.metadata(), List.of(), false, keyring, 1, Map.of());
        NodeState loader = new NodeState(keyed, node.now(), Wall.EPOCH, false, Map.of());
        Body pong = Body.pong("p", config.metadata(), null, null);
        loader.members.answered(message(A, Type.PONG, pong), node.now(), node.now());

        loader.sync.tick(Partner.OLDEST, new Mono(0));
        for (String prefix : List.of("", "0", "1", "2", "3", "4")) {
            Body response = Body.syncResponse(prefix, List.of(), "0123456789abcdef");
            loader.sync.receive(message(A, Type.SYNC, response), false, false, new Mono(0));
        }

        loader.outbox.take();
        loader.sync.tick(Partner.OLDEST, new Mono(500));
        return loader.outbox.take().size();
    }

    @Test
    void moreRequestsAreOpenIfResponsesAreSmall() {
        assertEquals(64, openRequests(new Keyring(Keyring.generate(), Plain.REFUSE)));
        assertEquals(16, openRequests(null));
    }

    @Test
    void skippedEntriesCountAgainstTheirOwnExchange() {
        assertEquals(new Progress.Done(true), respond(A, "", true, 10));
    }

    @Test
    void skippedEntriesOfAnAbandonedExchangeDoNotCountAgainstTheNext() {
        assertEquals(new Progress.Running(), respond(A, "1", true, 10));
        assertEquals(B, tick(4_000));
        assertEquals(new Progress.Done(false), respond(B, "", false, 4_010));
    }

    @Test
    void skippedEntriesOfAnUnrequestedResponseDoNotCount() {
        assertEquals(new Progress.Ignored(), respond(B, "", true, 10));
        assertEquals(new Progress.Done(false), respond(A, "", false, 20));
    }
}
