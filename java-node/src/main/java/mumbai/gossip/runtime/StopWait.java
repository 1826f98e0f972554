package mumbai.gossip.runtime;

import java.time.Duration;
import mumbai.gossip.protocol.Machine;

/**
 * How long a stop waits for peers to confirm the node's entries.
 *
 * @param needsProgress whether the stop lasts longer than five seconds only while confirmations arrive
 */
public record StopWait(Duration timeout, boolean needsProgress) {
    /** The wait of a stop for which the caller has named no timeout. */
    public static final StopWait DEFAULT =
            new StopWait(Duration.ofMillis(Machine.MAX_DEFAULT_WAIT), /* needsProgress= */ true);

    /** Returns the wait for a timeout that the caller has named. */
    public static StopWait upTo(Duration timeout) {
        return new StopWait(timeout, /* needsProgress= */ false);
    }
}
