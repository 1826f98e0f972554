package mumbai.gossip.protocol;

import static mumbai.gossip.protocol.ConfigBuilder.address;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.Test;

/** How many archived tombstones a node sends in reply (chapter 21). */
class RepliesTest {
    @Test
    void theAllowanceOfRepliesIsRenewedInEachGossipInterval() {
        Replies replies = new Replies(new ConfigBuilder("n0", address(0)).build());
        List<Long> admitted = new ArrayList<>();
        for (long now : List.of(0L, 999L, 1_000L)) {
            long count = 0;
            while (replies.admit(new Mono(now))) {
                count++;
            }
            admitted.add(count);
        }
        assertEquals(List.of(256L, 0L, 256L), admitted);
    }
}
