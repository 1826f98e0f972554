package mumbai.gossip;

/**
 * A change of a key as readers see it. The keys that a node registered disappear with it.
 *
 * @param oldValue the value before, as from {@link MumbaiGossipProtocol#getClusterData}; null for a new key
 * @param newValue the value now; null if there is none
 * @param deleted whether the key has disappeared; otherwise, null is a value of JSON
 */
public record KeyChange(String key, Object oldValue, Object newValue, boolean deleted) {}
