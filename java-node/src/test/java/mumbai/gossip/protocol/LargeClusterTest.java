package mumbai.gossip.protocol;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.databind.node.JsonNodeFactory;
import com.fasterxml.jackson.databind.node.ObjectNode;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import mumbai.gossip.wire.Codec;
import mumbai.gossip.wire.Message;
import mumbai.gossip.wire.Message.Body;
import mumbai.gossip.wire.Message.Type;
import mumbai.gossip.wire.RefusedException;
import org.junit.jupiter.api.Test;

/** One node among many scripted peers that have empty stores, answer at once and name no members. */
class LargeClusterTest {
    private static final long WALL = 1_760_000_000_000L;
    private static final long LONG_AGO = WALL - 60_000;
    private static final String SEED = Simulation.address(1);

    private final ObjectNode metadata = JsonNodeFactory.instance.objectNode();
    /** When each peer started, by its address. */
    private final Map<String, Long> started = new HashMap<>(Map.of(SEED, LONG_AGO));

    private final Config config =
            new ConfigBuilder("me", Simulation.address(0)).seeds(List.of(SEED)).build();
    private final Machine node = new Machine(config, new Now(WALL, 0));
    private long mono;
    /** The number of probes that the node has sent. */
    private int probes;

    private Now now() {
        return new Now(WALL + mono, mono);
    }

    private void send(String peer, Type type, Body body) {
        Message message = new Message(null, "", type, peer, peer, started.get(peer), WALL + mono, body);
        node.receive(now(), peer, Codec.encode(message, /* compressionThreshold= */ 1_400, /* maxSize= */ 1_400));
    }

    /** Makes more peers probe the node. */
    private void introduce(int count, long startedAt) {
        for (int i = 0; i < count; i++) {
            String peer = Simulation.address(started.size() + 1);
            started.put(peer, startedAt);
            send(peer, Type.PING, Body.ping("p"));
        }
    }

    private void run(long milliseconds) throws RefusedException {
        long end = mono + milliseconds;
        respond();
        while (node.wake() <= end) {
            mono = node.wake();
            node.tick(now());
            respond();
        }
        mono = end;
    }

    /** Lets the peers respond until the node sends nothing more. */
    private void respond() throws RefusedException {
        List<Effects.Outbound> sent = node.takeEffects().sent();
        while (!sent.isEmpty()) {
            for (Effects.Outbound outbound : sent) {
                respondTo(outbound);
            }
            sent = node.takeEffects().sent();
        }
    }

    private void respondTo(Effects.Outbound outbound) throws RefusedException {
        Codec codec = new Codec("", /* legacy= */ false);
        Message message =
                codec.decode(outbound.datagram(), Simulation.address(0)).message();

        if (message.type() == Type.SYNC) {
            send(outbound.to(), Type.SYNC, Body.syncResponse(message.body().prefix(), List.of(), ""));
        } else if (message.type() != Type.PONG && message.body().pingId() != null) {
            probes++;
            Map<String, Long> heartbeats = message.type() == Type.GOSSIP ? Map.of() : null;
            send(outbound.to(), Type.PONG, Body.pong(message.body().pingId(), metadata, heartbeats, null));
        }
    }

    private int probesJustBeforeMembersBecomeSilent(int members) throws RefusedException {
        introduce(members - 1, LONG_AGO);
        run(1_999);

        probes = 0;
        run(900);
        return probes;
    }

    @Test
    void from64MembersEachTickProbesOneMemberThatIsAlmostSilent() throws RefusedException {
        int count = probesJustBeforeMembersBecomeSilent(64);
        assertTrue(count == 4 || count == 5, count + " probes");
    }

    @Test
    void aSmallerClusterSendsOnlyItsGossipRound() throws RefusedException {
        assertTrue(probesJustBeforeMembersBecomeSilent(63) <= 1);
    }

    private void synchronize(int members) throws RefusedException {
        introduce(members - 1, LONG_AGO);
        run(600);
        assertTrue(node.status().isSynchronized());
    }

    @Test
    void aNodeIsNotReadyWhileItKeepsFindingMembers() throws RefusedException {
        synchronize(40);

        for (int i = 0; i < 8; i++) {
            introduce(3, LONG_AGO);
            run(1_500);
            assertFalse(node.isLoaded());
        }

        run(1_800);
        assertTrue(node.isLoaded());

        introduce(3, LONG_AGO);
        run(300);
        assertTrue(node.isLoaded());
    }

    @Test
    void membersThatStartLaterDoNotDelayReadiness() throws RefusedException {
        synchronize(40);
        for (int i = 0; i < 8; i++) {
            introduce(1, WALL + mono);
            run(600);
        }

        assertTrue(node.isLoaded());
    }

    @Test
    void aNodeIsReadyAfter30IntervalsAtTheLatest() throws RefusedException {
        synchronize(32);
        for (int i = 0; i < 34; i++) {
            introduce(1, LONG_AGO);
            run(900);
        }

        assertTrue(node.isLoaded());
    }

    @Test
    void aNodeInASmallClusterIsReadyAsSoonAsItIsSynchronized() throws RefusedException {
        synchronize(5);
        assertTrue(node.isLoaded());
    }
}
