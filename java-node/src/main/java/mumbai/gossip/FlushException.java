package mumbai.gossip;

import java.util.List;
import mumbai.gossip.wire.CanonicalJson;
import tools.jackson.databind.node.StringNode;

/** Thrown by a flush whose writes no peer has confirmed in time. They are not undone, and a running node delivers them. */
public final class FlushException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    /** The keys of the unconfirmed writes. */
    private final String[] keys;

    FlushException(List<String> keys) {
        super("no peer has confirmed " + keys.size() + " of this node's writes yet, such as "
                + CanonicalJson.printable(StringNode.valueOf(keys.getFirst()))
                + "; check that a peer is running and reachable");
        this.keys = keys.toArray(String[]::new);
    }

    /** {@return the sorted keys of the writes and deletions that no peer has confirmed} */
    public List<String> keys() {
        return List.of(keys);
    }
}
