package mumbai.gossip.runtime;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.databind.node.IntNode;
import com.fasterxml.jackson.databind.node.JsonNodeFactory;
import java.io.IOException;
import java.net.DatagramPacket;
import java.net.DatagramSocket;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.UnknownHostException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;
import java.util.stream.Collectors;
import mumbai.gossip.FailingValue;
import mumbai.gossip.protocol.Config;
import mumbai.gossip.protocol.Event;
import mumbai.gossip.protocol.Machine;
import mumbai.gossip.protocol.Snapshot;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.RefusedException;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

@Timeout(value = 60, threadMode = Timeout.ThreadMode.SEPARATE_THREAD)
class UdpNodeTest {
    private static final InetAddress LOOPBACK = InetAddress.getLoopbackAddress();

    private static UdpNode start(int wanted, Consumer<Event> events) throws IOException {
        return start(wanted, events, new Seeds(LOOPBACK, host -> null));
    }

    private static UdpNode start(int wanted, Consumer<Event> events, Seeds seeds) throws IOException {
        return new UdpNode(
                new InetSocketAddress(LOOPBACK, wanted),
                (port, now) -> new Machine(config(port, seeds), now),
                seeds,
                null,
                null,
                events::accept,
                false);
    }

    private static Config config(int port, Seeds seeds) {
        return new Config(
                "a",
                "127.0.0.1:" + port,
                "",
                JsonNodeFactory.instance.objectNode(),
                seeds.isEmpty() ? List.of() : null,
                false,
                null,
                1,
                Map.of());
    }

    private static Thread threadOf(UdpNode node) {
        return Thread.getAllStackTraces().keySet().stream()
                .filter(thread -> thread.getName()
                        .equals("mumbai-gossip-" + node.localAddress().getPort()))
                .findFirst()
                .orElseThrow();
    }

    @Test
    void anErrorOfTheJvmEndsTheNodeAndNobodyWaitsForIt() throws Exception {
        CountDownLatch started = new CountDownLatch(1);
        UdpNode node = start(0, event -> {
            try {
                started.await();
            } catch (InterruptedException e) {
                Thread.currentThread().interrupt();
            }
            throw new OutOfMemoryError("thrown by a test");
        });
        assertTrue(node.isRunning());
        Thread thread = threadOf(node);
        started.countDown();
        thread.join();
        assertEquals(false, node.isRunning());
        node.stop(true);
        start(node.localAddress().getPort(), event -> {}).stop(false);
    }

    private static void write(UdpNode node, String key) throws RefusedException {
        node.call((machine, now) -> {
            machine.write(now, key, new IntNode(1), false);
            return null;
        });
    }

    @Test
    void theStateIsSavedAfterErrorsOfTheJvmAndAtTheEnd(@TempDir Path folder) throws Exception {
        Seeds none = new Seeds(LOOPBACK, host -> null);
        FailingValue value = new FailingValue();
        Snapshot earlier = new Snapshot(1, List.of(), List.of(Entry.of("earlier", value, 1, "a", false, false)));
        UdpNode node = new UdpNode(
                new InetSocketAddress(LOOPBACK, 0),
                (port, now) -> new Machine(config(port, none), now, earlier, Map.of()),
                none,
                null,
                new StateFile(folder, ""),
                event -> {},
                false);
        value.failNext(2);
        write(node, "next");
        while (!Files.readString(folder.resolve("state.json")).contains("next")) {
            Thread.sleep(5);
        }
        write(node, "last");
        node.stop(false);
        try (StateFile free = new StateFile(folder, "")) {
            assertEquals(
                    Set.of("earlier", "next", "last"),
                    free.read().entries().stream().map(Entry::key).collect(Collectors.toSet()));
        }
    }

    @Test
    void seedsAreLookedUpAfterAnErrorOfTheJvm() throws Exception {
        UdpNode first = start(0, event -> {});
        CountDownLatch errors = new CountDownLatch(1);
        Seeds seeds = new Seeds(LOOPBACK, host -> {
            if (errors.getCount() > 0) {
                errors.countDown();
                throw new OutOfMemoryError("thrown by a test");
            }
            return new InetAddress[] {LOOPBACK};
        });
        seeds.add(InetSocketAddress.createUnresolved(
                "a.example", first.localAddress().getPort()));
        UdpNode second = start(0, event -> {}, seeds);
        errors.await();
        second.resolveSeeds();
        while (second.status().members().isEmpty()) {
            Thread.sleep(5);
        }
        second.stop(false);
        first.stop(false);
    }

    @Test
    void anInterruptDoesNotHarmTheNode() throws Exception {
        UdpNode node = start(0, event -> {});
        try (DatagramSocket socket = new DatagramSocket()) {
            threadOf(node).interrupt();
            while (node.status().counters().isEmpty()) {
                socket.send(new DatagramPacket(new byte[] {1}, 1, node.localAddress()));
                Thread.sleep(5);
            }
        }
        node.stop(false);
    }

    @Test
    void aNodeJoinsWhenTheNameOfItsSeedGetsAnAddress() throws Exception {
        UdpNode first = start(0, event -> {});
        AtomicBoolean isKnown = new AtomicBoolean();
        Seeds seeds = new Seeds(LOOPBACK, host -> {
            if (!isKnown.getAndSet(true)) {
                throw new UnknownHostException(host);
            }
            return new InetAddress[] {LOOPBACK};
        });
        seeds.add(InetSocketAddress.createUnresolved(
                "late.example", first.localAddress().getPort()));
        UdpNode second = start(0, event -> {}, seeds);
        assertFalse(second.status().isSynchronized());
        while (second.status().members().isEmpty()) {
            Thread.sleep(5);
        }
        second.stop(false);
        first.stop(false);
    }

    private static Seeds seedAt(UdpNode node, Seeds.Resolver resolver) {
        Seeds seeds = new Seeds(LOOPBACK, resolver);
        seeds.add(InetSocketAddress.createUnresolved(
                "seed.example", node.localAddress().getPort()));
        return seeds;
    }

    @Test
    void aNodeWithOtherMembersSoonLooksUpADeadSeedAgain() throws Exception {
        UdpNode seed = start(0, event -> {});
        Semaphore lookUps = new Semaphore(0);
        UdpNode node = start(0, event -> {}, seedAt(seed, host -> {
            lookUps.release();
            return new InetAddress[] {LOOPBACK};
        }));
        UdpNode other = start(0, event -> {}, seedAt(node, host -> new InetAddress[] {LOOPBACK}));
        while (node.status().members().size() < 2) {
            Thread.sleep(5);
        }
        lookUps.drainPermits();
        seed.stop(true);
        assertTrue(lookUps.tryAcquire(30, TimeUnit.SECONDS));
        other.stop(false);
        node.stop(false);
    }

    @Test
    void aSlowNameServiceHoldsUpNeitherTheStartNorOtherSeeds() throws Exception {
        UdpNode first = start(0, event -> {});
        CountDownLatch answer = new CountDownLatch(1);
        Seeds seeds = new Seeds(LOOPBACK, host -> {
            if (host.endsWith(".example")) {
                assertDoesNotThrow(() -> answer.await());
            }
            return new InetAddress[] {LOOPBACK};
        });
        for (String host : List.of("a.example", "b.example", "c.example", "d.example", "e.example", "127.0.0.1")) {
            seeds.add(InetSocketAddress.createUnresolved(
                    host, first.localAddress().getPort()));
        }
        UdpNode second = start(0, event -> {}, seeds);
        while (second.status().members().isEmpty()) {
            Thread.sleep(5);
        }
        second.stop(false);
        answer.countDown();
        first.stop(false);
    }

    @Test
    void readersDoNotWaitForTheProtocol() throws Exception {
        UdpNode node = start(0, event -> {});
        CountDownLatch isBusy = new CountDownLatch(1);
        CountDownLatch hasRead = new CountDownLatch(1);
        CompletableFuture<Boolean> call = CompletableFuture.supplyAsync(() -> node.call((machine, now) -> {
            try {
                machine.write(now, "k", new IntNode(1), false);
                isBusy.countDown();
                return hasRead.await(30, TimeUnit.SECONDS);
            } catch (Exception e) {
                throw new IllegalStateException(e);
            }
        }));
        isBusy.await();
        assertNotNull(node.visibleEntries().get("k"));
        assertTrue(node.status().isSynchronized());
        hasRead.countDown();
        assertTrue(call.get(), "the reads waited for the call");
        node.stop(false);
    }
}
