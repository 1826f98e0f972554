package mumbai.gossip;

import mumbai.gossip.MumbaiGossipProtocol.MumbaiNode.NodeState;
import org.jspecify.annotations.Nullable;

/**
 * A change in a member's state. Members are tracked by address, so changes with the same id can concern different
 * members, such as the old and the new address of a restarted node.
 *
 * @param id the member's node id
 * @param address the member's address, such as {@code 127.0.0.1:9100}
 * @param oldState the previous state, or null if the member is new
 * @param newState the current state, or null if the member was removed from the list
 */
public record MemberChange(
        String id,
        String address,
        @Nullable NodeState oldState,
        @Nullable NodeState newState) {}
