package mumbai.gossip;

import org.jspecify.annotations.Nullable;

/**
 * A change to a key. The values are untyped, as from {@link MumbaiGossipProtocol#getClusterData}.
 *
 * @param key the key that changed
 * @param oldValue the previous value, or null if the key is new
 * @param newValue the current value, or null if the key was deleted or its value is JSON null
 * @param deleted whether the key was deleted, or was a registration whose node is gone
 */
public record KeyChange(
        String key, @Nullable Object oldValue, @Nullable Object newValue, boolean deleted) {}
