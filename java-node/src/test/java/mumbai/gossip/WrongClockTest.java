package mumbai.gossip;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.net.DatagramPacket;
import java.net.DatagramSocket;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import mumbai.gossip.MumbaiGossipProtocol.GossipConfig;
import mumbai.gossip.MumbaiGossipProtocol.RefusedWriteException;
import mumbai.gossip.config.Parameter;
import mumbai.gossip.protocol.Effects;
import mumbai.gossip.protocol.Machine;
import mumbai.gossip.protocol.Now;
import mumbai.gossip.wire.Address;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** The library's calls on a node whose clock is days ahead of its peers' clocks. */
@Timeout(value = 120, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class WrongClockTest {
    /** Its members stay live, although they answer only once. */
    private final GossipConfig patient = GossipConfig.builder()
            .set(Parameter.SUSPECT_TIMEOUT, Duration.ofMinutes(10))
            .set(Parameter.FAILURE_TIMEOUT, Duration.ofMinutes(20))
            .build();

    private final MumbaiGossipProtocol node = new MumbaiGossipProtocol("node", "127.0.0.1", 0, patient);

    @Test
    void mostClocksRefuseWritesAndDeletionsButNotRegistrations() throws Exception {
        node.start();
        // The peers never let it load, so only a node among its own seeds says that a key is missing.
        node.addNode("node", "127.0.0.1", node.getLocalAddress().getPort());
        try (var first = new DatagramSocket(0, InetAddress.ofLiteral("127.0.0.1"));
                var second = new DatagramSocket(0, InetAddress.ofLiteral("127.0.0.1"))) {
            joinWithSlowClock(first);
            node.setLocalData("k", 1);

            joinWithSlowClock(second);
            RefusedWriteException refusal = assertThrows(RefusedWriteException.class, () -> node.setLocalData("k", 2));
            assertEquals("entry.future", refusal.reason());
            assertTrue(refusal.getMessage().contains("72 hours ahead of"), refusal::getMessage);
            assertThrows(RefusedWriteException.class, () -> node.deleteLocalData("k"));
            assertEquals(1, node.getClusterData("k"));

            node.register("service", 1);
            assertTrue(node.deleteLocalData("service"));
            assertFalse(node.deleteLocalData("missing"));
        } finally {
            node.kill();
        }
    }

    /** Answers the node's probes at a socket, with a clock that is three days behind, until that makes a member. */
    private void joinWithSlowClock(DatagramSocket socket) throws Exception {
        String address = Address.of((InetSocketAddress) socket.getLocalSocketAddress());
        String id = "peer" + socket.getLocalPort();
        Now now = new Now(System.currentTimeMillis() - Duration.ofDays(3).toMillis(), 0);
        Machine peer = new Machine(patient.toMachineConfig(id, address, List.of(), /* keyring= */ null), now);

        node.addNode(id, "127.0.0.1", socket.getLocalPort());
        while (!node.getMembers().containsKey(id)) {
            DatagramPacket packet = new DatagramPacket(new byte[2_000], 2_000);
            socket.receive(packet);
            byte[] payload = Arrays.copyOf(packet.getData(), packet.getLength());
            peer.receive(now, Address.of(node.getLocalAddress()), payload);

            for (Effects.Outbound reply : peer.takeEffects().sent()) {
                socket.send(new DatagramPacket(reply.datagram(), reply.datagram().length, node.getLocalAddress()));
            }
        }
    }
}
