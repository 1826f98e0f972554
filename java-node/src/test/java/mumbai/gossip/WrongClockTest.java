package mumbai.gossip;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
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

    /** Joins through the node from a socket, with a clock that is three days behind. */
    private void joinWithSlowClock(DatagramSocket socket) throws Exception {
        String address = Address.of((InetSocketAddress) socket.getLocalSocketAddress());
        String id = "peer" + socket.getLocalPort();
        Now now = new Now(System.currentTimeMillis() - Duration.ofDays(3).toMillis(), 0);
        String seed = Address.of(node.getLocalAddress());
        Machine peer = new Machine(patient.toMachineConfig(id, address, List.of(seed), /* keyring= */ null), now);

        send(peer, socket);
        while (!node.getMembers().containsKey(id)) {
            DatagramPacket packet = new DatagramPacket(new byte[2_000], 2_000);
            socket.receive(packet);
            byte[] payload = Arrays.copyOf(packet.getData(), packet.getLength());
            peer.receive(now, seed, payload);
            send(peer, socket);
        }
    }

    private void send(Machine peer, DatagramSocket socket) throws IOException {
        for (Effects.Outbound outbound : peer.takeEffects().sent()) {
            byte[] datagram = outbound.datagram();
            socket.send(new DatagramPacket(datagram, datagram.length, node.getLocalAddress()));
        }
    }
}
