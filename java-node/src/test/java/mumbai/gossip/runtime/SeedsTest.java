package mumbai.gossip.runtime;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.UnknownHostException;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import mumbai.gossip.RecordedLog;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

class SeedsTest {
    private final Map<String, List<String>> names = new HashMap<>();
    private final Seeds seeds = new Seeds(InetAddress.getLoopbackAddress(), this::lookUp);

    private InetAddress[] lookUp(String host) throws UnknownHostException {
        if (!names.containsKey(host)) {
            throw new UnknownHostException(host);
        }

        InetAddress[] found = new InetAddress[names.get(host).size()];
        for (int i = 0; i < found.length; i++) {
            found[i] = InetAddress.getByName(names.get(host).get(i));
        }
        return found;
    }

    /** What is known when all names were looked up. */
    private List<String> resolve() {
        return resolve(seeds);
    }

    private static List<String> resolve(Seeds seeds) {
        List<String> known = new ArrayList<>();
        seeds.resolve((addresses, isComplete) -> {
            known.clear();
            known.addAll(addresses);
            assertEquals(!addresses.isEmpty(), isComplete);
        });
        return known;
    }

    @BeforeEach
    void addASeedWithAName() {
        seeds.add(InetSocketAddress.createUnresolved("gossip.example", 9100));
    }

    @Test
    void allAddressesOfANameAreUsedAndFollowItsChanges() {
        names.put("gossip.example", List.of("10.0.0.1", "10.0.0.2", "::1"));
        assertEquals(List.of("10.0.0.1:9100", "10.0.0.2:9100"), resolve());

        names.put("gossip.example", List.of("10.0.0.3"));
        assertEquals(List.of("10.0.0.3:9100"), resolve());

        names.clear();
        assertEquals(List.of("10.0.0.3:9100"), resolve(), "an unknown name keeps its addresses");
    }

    @Test
    void aNodeThatListensOnAllIpv6AddressesAlsoReachesIpv4() throws UnknownHostException {
        names.put("gossip.example", List.of("10.0.0.1", "fd00::1"));

        assertEquals(List.of("10.0.0.1:9100", "[fd00::1]:9100"), resolveListeningOn("::"));
        assertEquals(List.of("[fd00::1]:9100"), resolveListeningOn("fd00::2"));
    }

    private List<String> resolveListeningOn(String local) throws UnknownHostException {
        Seeds own = new Seeds(InetAddress.getByName(local), this::lookUp);
        own.add(InetSocketAddress.createUnresolved("gossip.example", 9100));
        return resolve(own);
    }

    @Test
    void anUnknownNameLeavesOpenWhetherThereIsAnotherNode() throws UnknownHostException {
        InetSocketAddress own = new InetSocketAddress("127.0.0.1", 9100);
        assertThrows(UnknownHostException.class, () -> seeds.hasOtherNode(own, own));

        names.put("gossip.example", List.of("127.0.0.1"));
        assertFalse(seeds.hasOtherNode(own, own));

        names.put("gossip.example", List.of("127.0.0.1", "127.0.0.2"));
        seeds.add(InetSocketAddress.createUnresolved("other.example", 9100));
        assertTrue(seeds.hasOtherNode(own, own));
    }

    @Test
    void aNodeThatNeedsAPeerKeepsWaitingForFurtherAddresses() {
        names.put("gossip.example", List.of("127.0.0.1"));
        seeds.setNeedsPeer(true);

        List<Boolean> reported = new ArrayList<>();
        seeds.resolve((_, isComplete) -> reported.add(isComplete));

        assertEquals(List.of(false), reported);
    }

    @Test
    void eachUnknownNameIsAWarning() {
        seeds.add(InetSocketAddress.createUnresolved("other.example", 9100));
        try (RecordedLog log = new RecordedLog(Seeds.class)) {
            assertEquals(List.of(), resolve());
            assertTrue(log.contains("cannot resolve seed gossip.example"));
            assertTrue(log.contains("cannot resolve seed other.example"));
        }

        try (RecordedLog log = new RecordedLog(Seeds.class)) {
            resolve();
            assertFalse(log.contains("example"), "once per minute");
        }
    }
}
