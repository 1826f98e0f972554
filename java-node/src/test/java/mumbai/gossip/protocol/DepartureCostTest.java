package mumbai.gossip.protocol;

import static mumbai.gossip.protocol.ConfigBuilder.address;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.sun.management.ThreadMXBean;
import java.lang.management.ManagementFactory;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Predicate;
import mumbai.gossip.wire.RefusedException;
import org.junit.jupiter.api.Test;
import tools.jackson.databind.node.IntNode;

/** Measures work in allocated bytes, which unlike time do not depend on the machine's load. */
class DepartureCostTest {
    private static final int KEYS = 3_000;
    private static final long WALL = 1_760_000_000_000L;
    /** The time that a datagram takes, in milliseconds. */
    private static final long STEP = 10;

    private static final ThreadMXBean THREADS = (ThreadMXBean) ManagementFactory.getThreadMXBean();

    private final Map<String, Machine> nodes = new LinkedHashMap<>();
    private Now now = new Now(WALL, 0);

    @Test
    void theDepartureOfTheOnlyWitnessDoesNotCostMembersTimesEntries() throws RefusedException {
        long small = costOfDeparture(3);
        long large = costOfDeparture(20);
        assertTrue(large < 2 * small, () -> small + " bytes with 3 members, but " + large + " with 20");
    }

    private long costOfDeparture(int members) throws RefusedException {
        nodes.clear();
        for (int i = 0; i < members; i++) {
            ConfigBuilder config = new ConfigBuilder("n" + i, address(i)).seeds(List.of(address(0)));
            nodes.put(address(i), new Machine(config.randomSeed(i).build(), now));
        }
        Machine writer = nodes.get(address(0));
        Machine node = nodes.get(address(1));
        run(4_000, _ -> true);

        // Each peer becomes the witness of some entry.
        for (String address : nodes.keySet()) {
            nodes.get(address).write(now, address, new IntNode(1), /* registered= */ false);
        }
        run(4_000, _ -> true);

        for (int key = 0; key < KEYS; key++) {
            writer.write(now, "k" + key, new IntNode(key), /* registered= */ false);
        }
        run(1_000, address(1)::equals);

        writer.leave(now);
        run(50, address(1)::equals);
        assertEquals(KEYS + members, node.visibleEntries().size());

        // A stop looks for orphaned entries at once.
        long before = THREADS.getCurrentThreadAllocatedBytes();
        node.stop(now, 5_000);
        return THREADS.getCurrentThreadAllocatedBytes() - before;
    }

    private void run(long milliseconds, Predicate<String> isReachable) {
        for (long time = 0; time < milliseconds; time += STEP) {
            now = new Now(now.wall() + STEP, now.mono() + STEP);
            nodes.forEach((from, sender) -> {
                sender.tick(now);
                for (Effects.Outbound outbound : sender.takeEffects().sent()) {
                    if (isReachable.test(outbound.to())) {
                        nodes.get(outbound.to()).receive(now, from, outbound.datagram());
                    }
                }
            });
        }
    }
}
