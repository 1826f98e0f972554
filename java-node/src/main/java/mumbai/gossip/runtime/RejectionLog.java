package mumbai.gossip.runtime;

import java.util.Locale;
import mumbai.gossip.wire.Keyring;
import mumbai.gossip.wire.Reason;

/** Tells the operator about rejected datagrams. */
final class RejectionLog {
    private final RateLimitedLog rejections;
    private final RateLimitedLog clocks;

    RejectionLog(System.Logger logger) {
        rejections = new RateLimitedLog(logger, /* pauseSeconds= */ 10);
        clocks = new RateLimitedLog(logger, /* pauseSeconds= */ 60);
    }

    void warn(Reason reason, byte[] datagram, String source, boolean isSourceAlive) {
        if (reason != Reason.SEAL_TIME) {
            rejections.warn(() -> describe(reason, datagram) + " (" + reason.code() + ", " + datagram.length
                    + " bytes from " + source + ")");
            return;
        }

        if (isSourceAlive) {
            // An ALIVE member's clock is in range, so this is a replay of an old datagram.
            return;
        }

        double seconds = (Keyring.time(datagram) - System.currentTimeMillis()) / 1_000.0;
        clocks.warn(() -> String.format(
                Locale.ROOT,
                "rejected a datagram because its sender's clock differs from this node's; "
                        + "synchronize the clocks (the clock of %s differs by %+.1f seconds)",
                source,
                seconds));
    }

    /** Describes a rejection, with advice if the two nodes are configured differently. */
    private static String describe(Reason reason, byte[] datagram) {
        if (reason == Reason.FRAME_UNKNOWN && Keyring.isSealed(datagram)) {
            return "rejected an encrypted datagram; start this node with Builder.keyFile";
        }
        return switch (reason) {
            case SEAL_MISSING -> "rejected a plaintext datagram; start its sender with Builder.keyFile";
            case SEAL_KEY -> "rejected a datagram encrypted with an unknown key; give its sender this node's key file";
            case CLUSTER_MISMATCH ->
                "rejected a datagram from another cluster; all nodes of a cluster need the same Builder.cluster";
            default -> "rejected a datagram";
        };
    }
}
