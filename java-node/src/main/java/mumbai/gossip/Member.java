package mumbai.gossip;

import java.net.InetSocketAddress;
import java.time.Instant;
import java.util.Map;
import mumbai.gossip.MumbaiGossipProtocol.MumbaiNode.NodeState;
import org.jspecify.annotations.Nullable;

/**
 * A snapshot of a member.
 *
 * @param id the member's node id
 * @param address the member's address
 * @param state the member's state
 * @param started when the member started or changed its metadata, by its own clock
 * @param lastSeen when the member was last heard from, by this node's clock
 * @param metadata the metadata that the member publishes
 */
public record Member(
        String id,
        InetSocketAddress address,
        NodeState state,
        Instant started,
        Instant lastSeen,
        Map<String, @Nullable Object> metadata) {}
