package mumbai.gossip;

import java.util.Optional;
import mumbai.gossip.wire.CanonicalJson;
import org.jspecify.annotations.Nullable;
import tools.jackson.databind.node.StringNode;

/**
 * Thrown by a read or deletion that cannot tell whether a key exists, because the node has not loaded the cluster's
 * entries. The message names the seeds that the node waits for. A running node keeps loading, so you can repeat the
 * call.
 */
public final class NotLoadedException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    /** {@code key} is null for a read of a prefix. {@code explanation} says what the node waits for. */
    NotLoadedException(String nodeId, @Nullable String key, Optional<String> explanation) {
        super("cannot tell " + question(key) + ", because node " + nodeId + " has not loaded the cluster's entries; "
                + explanation.orElse("read again once it is running and ready"));
    }

    private static String question(@Nullable String key) {
        return key == null
                ? "which keys exist"
                : "whether " + CanonicalJson.printable(StringNode.valueOf(key)) + " exists";
    }
}
