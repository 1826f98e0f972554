package mumbai.gossip.protocol;

import static mumbai.gossip.protocol.ConfigBuilder.address;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.List;
import java.util.Map;
import mumbai.gossip.config.Plain;
import mumbai.gossip.protocol.Sync.Partner;
import mumbai.gossip.protocol.Sync.Progress;
import mumbai.gossip.wire.Codec;
import mumbai.gossip.wire.Keyring;
import mumbai.gossip.wire.Message;
import mumbai.gossip.wire.Message.Body;
import mumbai.gossip.wire.Message.Type;
import mumbai.gossip.wire.RefusedException;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** The choice of sync partners, and what counts against an exchange. */
class SyncTest {
    private static final String A = address(1);
    private static final String B = address(2);

    private final Config config = new ConfigBuilder("me", address(0)).build();
    private final NodeState node = startNode(config);

    private static NodeState startNode(Config config) {
        Clocks start = new Clocks(Wall.EPOCH, new Mono(0));
        return new NodeState(config, start, Wall.EPOCH, /* earlierMembers= */ List.of(), Map.of());
    }

    private static void addMember(NodeState node, String address) {
        Body pong = Body.pong("p", node.config.metadata(), null, null);
        node.members.answered(message(address, Type.PONG, pong), node.now(), node.now());
    }

    @BeforeEach
    void startAnExchangeWithA() {
        addMember(node, A);
        addMember(node, B);

        node.sync.prefer(A, new Mono(0));
        assertEquals(A, tick(0));
    }

    private static Message message(String from, Type type, Body body) {
        return new Message(null, "", type, from, from, 0, 0, body);
    }

    /** Returns the receiver of the first request that the tick sends, or null. */
    private String tick(long now) {
        return tick(Partner.PREFERRED_OR_RANDOM, now);
    }

    private String tick(Partner choice, long now) {
        node.outbox.take();
        node.sync.tick(choice, new Mono(now));
        return node.outbox.take().stream().map(Effects.Outbound::to).findFirst().orElse(null);
    }

    /** Completes one exchange every half interval, and returns the partners until the queue is empty. */
    private List<String> partnersFrom(long begin) {
        List<String> partners = new ArrayList<>();
        for (long now = begin; now < begin + 5_000; now += 500) {
            String partner = tick(now);
            if (partner != null) {
                partners.add(partner);
                respond(partner, now);
            }
        }
        return partners;
    }

    /** Handles a last response without entries. */
    private Progress respond(String from, long now) {
        Message response = message(from, Type.SYNC, Body.syncResponse("", List.of(), ""));
        return node.sync.receive(response, /* hasChanges= */ false, /* skippedFuture= */ false, new Mono(now));
    }

    /** Handles a response whose entries were skipped as future-dated, and that leaves the digits {@code more} open. */
    private Progress respondWithSkippedEntries(String from, String more, long now) {
        Message response = message(from, Type.SYNC, Body.syncResponse("", List.of(), more));
        return node.sync.receive(response, /* hasChanges= */ false, /* skippedFuture= */ true, new Mono(now));
    }

    @Test
    void aPreferredMemberThatWasSilentKeepsItsPlaceInTheQueue() {
        node.sync.prefer(A, new Mono(3_600));
        assertEquals(B, tick(3_750));

        respond(B, 3_760);
        assertEquals(List.of(A), partnersFrom(4_250));
    }

    @Test
    void queuedMembersKeepTheirPlacesWhileNoMemberIsAlive() {
        respond(A, 0);
        node.sync.prefer(A, new Mono(0));
        node.sync.prefer(B, new Mono(0));

        node.members.check(new Mono(4_000));
        assertNull(tick(4_000));

        addMember(node, A);
        addMember(node, B);
        assertEquals(List.of(A, B), partnersFrom(4_500));
    }

    @Test
    void aSilentPartnerIsAvoidedUntilTheNextPartnerResponds() {
        tick(Partner.OLDEST, 3_750);
        node.sync.restart(new Mono(3_750));
        assertEquals(B, tick(Partner.OLDEST, 3_750));

        Message response = message(B, Type.SYNC, Body.syncResponse("", List.of(), "1"));
        node.sync.receive(response, /* hasChanges= */ false, /* skippedFuture= */ false, new Mono(3_750));
        node.sync.restart(new Mono(3_750));
        assertEquals(A, tick(Partner.OLDEST, 3_750));
    }

    /** Counts the open requests after 100 prompt responses, each of which names 16 further prefixes. */
    private int openRequests(Keyring keyring) throws RefusedException {
        NodeState loader = startNode(
                new ConfigBuilder("me", config.address()).keyring(keyring).build());
        addMember(loader, A);

        loader.sync.tick(Partner.OLDEST, new Mono(0));
        Deque<String> open = new ArrayDeque<>(takeRequestedPrefixes(loader));
        for (int i = 0; i < 100; i++) {
            Message response = message(A, Type.SYNC, Body.syncResponse(open.remove(), List.of(), "0123456789abcdef"));
            loader.sync.receive(response, /* hasChanges= */ false, /* skippedFuture= */ false, new Mono(0));
            open.addAll(takeRequestedPrefixes(loader));
        }
        return open.size();
    }

    private static List<String> takeRequestedPrefixes(NodeState loader) throws RefusedException {
        Keyring keyring = loader.config.keyring();
        Codec codec = new Codec(/* cluster= */ null, /* legacy= */ false);

        List<String> prefixes = new ArrayList<>();
        for (Effects.Outbound request : loader.outbox.take()) {
            byte[] datagram = request.datagram();
            byte[] frame = keyring == null
                    ? datagram
                    : keyring.open(datagram, Wall.EPOCH.millis(), 0).frame();
            prefixes.add(codec.decode(frame, loader.config.address())
                    .message()
                    .body()
                    .prefix());
        }
        return prefixes;
    }

    @Test
    void moreRequestsAreOpenIfResponsesAreSmall() throws RefusedException {
        assertEquals(64, openRequests(new Keyring(Keyring.generate(), Plain.REFUSE)));
        assertEquals(16, openRequests(null));
    }

    @Test
    void skippedEntriesCountAgainstTheirOwnExchange() {
        assertEquals(new Progress.Done(/* skippedFuture= */ true), respondWithSkippedEntries(A, "", 10));
    }

    @Test
    void skippedEntriesOfAnAbandonedExchangeDoNotCountAgainstTheNext() {
        assertEquals(new Progress.Running(), respondWithSkippedEntries(A, "1", 10));
        assertEquals(B, tick(4_000));
        assertEquals(new Progress.Done(/* skippedFuture= */ false), respond(B, 4_010));
    }

    @Test
    void skippedEntriesOfAnUnrequestedResponseDoNotCount() {
        assertEquals(new Progress.Ignored(), respondWithSkippedEntries(B, "", 10));
        assertEquals(new Progress.Done(/* skippedFuture= */ false), respond(A, 20));
    }
}
