package mumbai.gossip.protocol;

import java.util.List;
import mumbai.gossip.wire.Message.Skip;
import mumbai.gossip.wire.Reason;
import org.jspecify.annotations.Nullable;

/**
 * The result of receiving a datagram.
 *
 * @param rejected the reason, or null when it was accepted
 * @param skipped the items that were left out of an accepted one
 */
public record Outcome(@Nullable Reason rejected, List<Skip> skipped) {}
