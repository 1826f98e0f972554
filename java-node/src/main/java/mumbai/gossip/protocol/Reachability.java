package mumbai.gossip.protocol;

import java.util.Optional;
import mumbai.gossip.config.Parameter;

/** Detects that the network is keeping this node out of its cluster. */
final class Reachability {
    /** How long a node waits for peers to accept it, and for its initial sync to progress, before it warns. */
    private static final long PATIENCE_INTERVALS = 30;

    private final long patience;
    /** When a SYNC message last brought new entries. Reset while the node is alone. */
    private Mono lastProgress;
    /** When a peer last treated this node as a member. Reset while the node is alone. */
    private Mono lastAccepted;

    Reachability(Config config, Mono now) {
        this.patience = PATIENCE_INTERVALS * config.get(Parameter.GOSSIP_INTERVAL);
        this.lastProgress = now;
        this.lastAccepted = now;
    }

    /** Records that a peer has treated this node as a member. */
    void accepted(Mono now) {
        lastAccepted = now;
    }

    /**
     * Records that a SYNC message has brought new entries. A broadcast does not count, because it is
     * often small enough for a network that drops large datagrams.
     */
    void progressed(Mono now) {
        lastProgress = now;
    }

    /** Discounts the time for which this node was paused. */
    void postpone(long pause) {
        lastProgress = lastProgress.plus(pause);
        lastAccepted = lastAccepted.plus(pause);
    }

    /** Returns the problem that has lasted too long, if there is one. */
    Optional<Warning> check(boolean isAlone, boolean isSynchronized, Mono now) {
        if (isAlone) {
            lastProgress = now;
            lastAccepted = now;
        }

        if (now.since(lastAccepted) >= patience) {
            return Optional.of(Warning.UNREACHABLE);
        }
        if (!isSynchronized && now.since(lastProgress) >= patience) {
            return Optional.of(Warning.SYNC_STALLED);
        }
        return Optional.empty();
    }
}
