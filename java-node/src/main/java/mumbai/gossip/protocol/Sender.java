package mumbai.gossip.protocol;

import static java.util.Objects.requireNonNull;

import java.util.List;
import java.util.Map;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.Message;
import mumbai.gossip.wire.Message.Body;

/** Builds and sends probes (PROBE of chapter 1) and their answers. */
final class Sender {
    private final NodeState node;

    Sender(NodeState node) {
        this.node = node;
    }

    /** Sends a GOSSIP to a live member, and a PING to any other address. */
    void sendProbe(String address, String pingId) {
        Member member = node.members.get(address);
        if (member != null && member.isLive() && !member.legacy) {
            sendFull(
                    address,
                    Message.Type.GOSSIP,
                    Map.of(),
                    (heartbeats, entries) -> Body.gossip(pingId, heartbeats, entries));
        } else {
            node.outbox.send(address, requireNonNull(node.outbox.encode(Message.Type.PING, Body.ping(pingId))));
        }
    }

    /**
     * Probes a live member with these entries instead of the recent ones, so that its answer confirms
     * them. With encryption, they take the place of the heartbeats (MGP1-SEA-002).
     */
    void probeWith(String member, List<Entry> entries) {
        if (entries.isEmpty()) {
            node.probes.probe(member, node.now());
            return;
        }
        node.probes.tryOpen(member, node.now()).ifPresent(pingId -> {
            List<Member> heartbeats =
                    node.config.keyring() == null ? node.members.fresher(Map.of(), node.mono()) : List.of();
            Outbox.Full body = (ages, fitting) -> Body.gossip(pingId, ages, fitting);
            Outbox.Filled probe = node.outbox.fill(Message.Type.GOSSIP, heartbeats, entries, node.mono(), body);
            node.outbox.send(member, probe.datagram());
            node.witnesses.probed(pingId, probe.entries());
        });
    }

    /** Answers a probe with this node's metadata only. */
    void sendShortPong(String to, Message probe) {
        Body body = Body.pong(probe.body().pingId(), node.config.metadata(), null, null);
        node.outbox.send(to, requireNonNull(node.outbox.encode(Message.Type.PONG, body)));
    }

    /** Answers a member's GOSSIP with the heartbeats that it lacks, and with recent entries. */
    void sendLongPong(String to, Message probe) {
        String pingId = probe.body().pingId();
        sendFull(
                to,
                Message.Type.PONG,
                probe.body().heartbeats(),
                (heartbeats, entries) -> Body.pong(pingId, node.config.metadata(), heartbeats, entries));
    }

    /** Sends recent entries, and the heartbeats that are missing or older in {@code received}. */
    private void sendFull(String to, Message.Type type, Map<String, Long> received, Outbox.Full body) {
        Mono now = node.mono();
        Outbox outbox = node.outbox;
        List<Entry> recent = node.broadcast.recent(node.store, now);
        // With encryption, entries follow in a message of their own (MGP1-SEA-002).
        boolean separate = node.config.keyring() != null && !recent.isEmpty();
        Outbox.Filled first =
                outbox.fill(type, node.members.fresher(received, now), separate ? List.of() : recent, now, body);
        outbox.send(to, first.datagram());
        if (separate
                && (type == Message.Type.GOSSIP
                        || requireNonNull(node.members.get(to)).admitEntries(now, node.gossipInterval() / 2))) {
            Outbox.Full gossip = (none, entries) -> Body.gossip(null, none, entries);
            Outbox.Filled second = outbox.fill(Message.Type.GOSSIP, List.of(), recent, now, gossip);
            outbox.send(to, second.datagram());
        }
    }
}
