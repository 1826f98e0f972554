package mumbai.gossip;

import mumbai.gossip.MumbaiGossipProtocol.MumbaiNode.NodeState;

/**
 * A change of the state of a member.
 *
 * @param address host and port, such as {@code 127.0.0.1:9100}
 * @param oldState the state before; null for a new member
 * @param newState the state now; null for a member that was removed from the list
 */
public record MemberChange(String id, String address, NodeState oldState, NodeState newState) {}
