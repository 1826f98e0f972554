package mumbai.gossip.protocol;

import static java.util.Objects.requireNonNull;

import java.util.List;
import java.util.Map;
import mumbai.gossip.protocol.Outbox.BodyFactory;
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
            BodyFactory body = (heartbeats, entries) -> Body.gossip(pingId, heartbeats, entries);
            sendFull(address, Message.Type.GOSSIP, Map.of(), body);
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
            BodyFactory body = (ages, fitting) -> Body.gossip(pingId, ages, fitting);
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
        BodyFactory body = (heartbeats, entries) -> Body.pong(pingId, node.config.metadata(), heartbeats, entries);
        sendFull(to, Message.Type.PONG, probe.body().heartbeats(), body);
    }

    /** Sends a GOSSIP with the first of these entries, as many as fit, and returns their number. */
    int sendFirst(String to, List<Entry> entries) {
        DatagramFill.Result fitting = new DatagramFill().largest(entries.size(), count -> {
            Body body = Body.gossip(null, Map.of(), entries.subList(0, count));
            return node.outbox.encode(Message.Type.GOSSIP, body);
        });
        node.outbox.send(to, requireNonNull(fitting.datagram()));
        return fitting.count();
    }

    /** Sends recent entries, and the heartbeats that are missing or older in {@code received}. */
    private void sendFull(String to, Message.Type type, Map<String, Long> received, BodyFactory body) {
        Mono now = node.mono();
        node.broadcast.expire(now);
        List<Entry> recent = node.broadcast.recent(node.store);
        List<Member> heartbeats = node.members.fresher(received, now);
        if (node.config.keyring() == null || recent.isEmpty()) {
            sendFilled(to, type, heartbeats, recent, body);
            return;
        }

        // With encryption, entries follow in a message of their own (MGP1-SEA-002).
        sendFilled(to, type, heartbeats, List.of(), body);

        if (type == Message.Type.PONG) {
            // Entries follow at most two answers per interval, so that replaying a probe cannot flood the member.
            Member member = requireNonNull(node.members.get(to));
            if (member.areEntriesPaused(now)) {
                return;
            }
            member.pauseEntriesUntil(now.plus(node.gossipInterval() / 2));
        }

        BodyFactory gossip = (noHeartbeats, entries) -> Body.gossip(null, noHeartbeats, entries);
        sendFilled(to, Message.Type.GOSSIP, List.of(), recent, gossip);
    }

    private void sendFilled(
            String to, Message.Type type, List<Member> heartbeats, List<Entry> entries, BodyFactory body) {
        Outbox.Filled filled = node.outbox.fill(type, heartbeats, entries, node.mono(), body);
        node.outbox.send(to, filled.datagram());
    }
}
