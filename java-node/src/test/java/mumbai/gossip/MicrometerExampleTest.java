package mumbai.gossip;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.micrometer.core.instrument.FunctionCounter;
import io.micrometer.core.instrument.Gauge;
import io.micrometer.core.instrument.MeterRegistry;
import io.micrometer.core.instrument.simple.SimpleMeterRegistry;
import org.junit.jupiter.api.Test;

/** The example of the README. */
class MicrometerExampleTest {
    @Test
    void theFiguresOfANodeBecomeMeters() throws Exception {
        MeterRegistry registry = new SimpleMeterRegistry();
        try (MumbaiGossipProtocol node = new MumbaiGossipProtocol("a", "127.0.0.1", 0)) {
            Gauge.builder("mumbai_gossip.members", node, it -> it.statistics().alive())
                    .tag("state", "alive")
                    .register(registry);
            FunctionCounter.builder("mumbai_gossip.sent_bytes", node, it -> it.statistics()
                            .sentBytes())
                    .register(registry);
            Gauge.builder("mumbai_gossip.entries", node, it -> it.statistics().entries())
                    .register(registry);

            node.start();
            node.setLocalData("k", 1);
            assertEquals(1, registry.get("mumbai_gossip.entries").gauge().value());
        }
    }
}
