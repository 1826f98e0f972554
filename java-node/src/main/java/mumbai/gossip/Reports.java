package mumbai.gossip;

import java.util.LinkedHashMap;
import java.util.Map;
import java.util.TreeMap;
import mumbai.gossip.MumbaiGossipProtocol.DataEntry;
import mumbai.gossip.protocol.State;
import mumbai.gossip.protocol.Status;
import mumbai.gossip.runtime.UdpNode;
import mumbai.gossip.wire.Address;
import mumbai.gossip.wire.Entry;

/** Builds a node's statistics and its status for display. */
final class Reports {
    private Reports() {}

    static Statistics statistics(UdpNode current) {
        if (current == null) {
            return new Statistics(0, 0, 0, 0, 0, false, 0, 0, 0, 0, 0, Map.of(), Map.of());
        }
        Status status = current.status();
        UdpNode.Traffic traffic = current.traffic();
        return new Statistics(
                count(status, State.ALIVE),
                count(status, State.SUSPECT),
                count(status, State.DEAD),
                current.visibleEntries().size(),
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

    private static long count(Status status, State wanted) {
        return status.members().stream()
                .filter(member -> member.state() == wanted)
                .count();
    }

    static Map<String, Object> clusterStatus(String nodeId, MumbaiGossipProtocol node, Map<String, Entry> entries) {
        Map<String, Object> local = new LinkedHashMap<>();
        local.put("nodeId", nodeId);
        local.put("address", Address.of(node.getLocalAddress()));
        local.put("state", node.isRunning() ? "ALIVE" : "DEAD");
        Map<String, Object> nodes = new TreeMap<>();
        node.getMembers().forEach((id, member) -> {
            Map<String, Object> view = new LinkedHashMap<>();
            view.put("address", Address.of(member.getAddress()));
            view.put("state", member.state.name());
            view.put("lastSeen", member.lastSeen);
            view.put("lastSeenAgo", Math.max(0, System.currentTimeMillis() - member.lastSeen));
            nodes.put(id, view);
        });
        Map<String, DataEntry> data = new TreeMap<>();
        entries.forEach((key, entry) -> data.put(key, new DataEntry(entry)));
        Map<String, Object> status = new LinkedHashMap<>();
        status.put("localNode", local);
        status.put("clusterNodes", nodes);
        status.put("localData", data);
        Statistics statistics = node.statistics();
        status.put(
                "statistics",
                Map.of(
                        "messagesSent",
                        statistics.sentDatagrams(),
                        "messagesReceived",
                        statistics.receivedDatagrams(),
                        "bytesTransferred",
                        statistics.sentBytes() + statistics.receivedBytes()));
        return status;
    }
}
