package mumbai.gossip;

import mumbai.gossip.wire.CanonicalJson;
import org.jspecify.annotations.Nullable;
import tools.jackson.databind.node.StringNode;

/**
 * Thrown by a read or deletion that cannot tell whether a key exists, because the node has not loaded the cluster's
 * entries. The node keeps loading, so you can repeat the call.
 */
public final class NotLoadedException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    /** {@code key} is null for a read of a prefix. */
    NotLoadedException(String nodeId, @Nullable String key) {
        super("cannot tell " + question(key) + ", because node " + nodeId + " has not loaded the cluster's entries; "
                + "check that a seed is running and reachable, with the same cluster name and encryption key, "
                + "or add this node to its own seeds if it may start the cluster");
    }

    private static String question(@Nullable String key) {
        return key == null
                ? "which keys exist"
                : "whether " + CanonicalJson.printable(StringNode.valueOf(key)) + " exists";
    }
}
