package mumbai.gossip.protocol;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import mumbai.gossip.config.Plain;
import mumbai.gossip.protocol.Simulation.Node;
import mumbai.gossip.wire.Keyring;
import mumbai.gossip.wire.RefusedException;
import org.junit.jupiter.api.Test;

/** The initial sync over a link of limited rate. */
class SlowLinkTest {
    private static final String PEER = Simulation.address(0);
    private static final String READER = Simulation.address(1);
    private static final int ENTRIES = 1_000;

    @Test
    void repeatedRequestsDoNotClogASlowLink() throws RefusedException {
        String key = Keyring.generate();
        Simulation network = new Simulation();
        network.keyring = () -> new Keyring(key, Plain.REFUSE);

        Node peer = network.start("peer", PEER);
        for (int number = 0; number < ENTRIES; number++) {
            peer.write("k/" + number, "x".repeat(500));
        }

        // The restart empties the broadcast queue, so that only the sync delivers the entries.
        peer.kill();
        network.restart("peer", PEER, peer.machine.snapshot());

        network.bitsPerSecond = 1_000_000L;
        Machine reader = network.start("reader", READER, PEER).machine;
        // The link needs about 12 seconds to carry each request and response once.
        network.until(reader::isLoaded, 14_000);
        assertTrue(reader.isLoaded());
        assertEquals(ENTRIES, reader.visibleEntries().size());
    }
}
