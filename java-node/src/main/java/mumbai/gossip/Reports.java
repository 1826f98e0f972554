package mumbai.gossip;

import java.time.Instant;
import java.util.Comparator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import mumbai.gossip.MumbaiGossipProtocol.DataEntry;
import mumbai.gossip.MumbaiGossipProtocol.MumbaiNode;
import mumbai.gossip.MumbaiGossipProtocol.MumbaiNode.NodeState;
import mumbai.gossip.protocol.State;
import mumbai.gossip.protocol.Status;
import mumbai.gossip.protocol.Status.MemberStatus;
import mumbai.gossip.runtime.UdpNode;
import mumbai.gossip.values.ValueMapper;
import mumbai.gossip.wire.Address;
import org.jspecify.annotations.Nullable;

/** Converts a node's status to the types of the public API. */
final class Reports {
    private Reports() {}

    static Statistics statistics(@Nullable UdpNode current, int entries) {
        if (current == null) {
            return beforeFirstStart(entries);
        }

        Status status = current.status();
        UdpNode.Traffic traffic = current.traffic();
        return new Statistics(
                count(status, State.ALIVE),
                count(status, State.SUSPECT),
                count(status, State.DEAD),
                entries,
                status.freeEntries(),
                status.isSynchronized(),
                traffic.sentDatagrams(),
                traffic.sentBytes(),
                traffic.failedSends(),
                traffic.receivedDatagrams(),
                traffic.receivedBytes(),
                status.counters(),
                status.acceptedByKey());
    }

    /** Before the first start, a node has nothing to count but its queued entries. */
    private static Statistics beforeFirstStart(int entries) {
        return new Statistics(
                /* alive= */ 0,
                /* suspect= */ 0,
                /* dead= */ 0,
                entries,
                /* freeEntries= */ 0,
                /* isSynchronized= */ false,
                /* sentDatagrams= */ 0,
                /* sentBytes= */ 0,
                /* failedSends= */ 0,
                /* receivedDatagrams= */ 0,
                /* receivedBytes= */ 0,
                /* refused= */ Map.of(),
                /* accepted= */ Map.of());
    }

    static NodeState state(State state) {
        return NodeState.valueOf(state.name());
    }

    static Member member(MemberStatus member) {
        return new Member(
                member.id(),
                Address.socket(member.address()),
                state(member.state()),
                Instant.ofEpochMilli(member.updated()),
                Instant.ofEpochMilli(member.lastSeen()),
                ValueMapper.toMap(member.metadata()));
    }

    /** If members share an id, prefers a member that is not DEAD, and then the oldest. */
    static Map<String, MumbaiNode> membersById(List<MemberStatus> listed) {
        Comparator<MemberStatus> deadLast = Comparator.comparing(member -> member.state() == State.DEAD);
        Comparator<MemberStatus> preferredFirst =
                deadLast.thenComparingLong(MemberStatus::updated).thenComparing(MemberStatus::address);

        Map<String, MumbaiNode> members = new TreeMap<>();
        for (MemberStatus member : listed.stream().sorted(preferredFirst).toList()) {
            members.putIfAbsent(member.id(), new MumbaiNode(member));
        }
        return members;
    }

    private static long count(Status status, State wanted) {
        return status.members().stream()
                .filter(member -> member.state() == wanted)
                .count();
    }

    static Map<String, Object> clusterStatus(String nodeId, MumbaiGossipProtocol node, Map<String, DataEntry> data) {
        Map<String, Object> local = new LinkedHashMap<>();
        local.put("nodeId", nodeId);
        local.put("address", Address.of(node.getLocalAddress()));
        local.put("state", node.isRunning() ? "ALIVE" : "DEAD");

        Map<String, Object> nodes = new TreeMap<>();
        node.getMembers().forEach((id, member) -> nodes.put(id, memberView(member)));

        Map<String, Object> status = new LinkedHashMap<>();
        status.put("localNode", local);
        status.put("clusterNodes", nodes);
        status.put("localData", data);
        status.put("statistics", trafficView(node.statistics()));
        return status;
    }

    private static Map<String, Object> memberView(MumbaiNode member) {
        Map<String, Object> view = new LinkedHashMap<>();
        view.put("address", Address.of(member.getAddress()));
        view.put("state", member.state.name());
        view.put("lastSeen", member.lastSeen);
        view.put("lastSeenAgo", Math.max(0, System.currentTimeMillis() - member.lastSeen));
        return view;
    }

    private static Map<String, Long> trafficView(Statistics statistics) {
        return Map.of(
                "messagesSent", statistics.sentDatagrams(),
                "messagesReceived", statistics.receivedDatagrams(),
                "bytesTransferred", statistics.sentBytes() + statistics.receivedBytes());
    }
}
