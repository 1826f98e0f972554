package mumbai.gossip;

import java.net.InetSocketAddress;
import java.time.Instant;
import java.util.Map;
import mumbai.gossip.MumbaiGossipProtocol.MumbaiNode.NodeState;

/**
 * A member as the node saw it at one moment.
 *
 * @param started when it started or changed its metadata, by its own clock
 * @param lastSeen the last sign of life, by the clock of this node
 */
public record Member(
        String id,
        InetSocketAddress address,
        NodeState state,
        Instant started,
        Instant lastSeen,
        Map<String, Object> metadata) {}
