package mumbai.gossip;

import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.NavigableMap;
import mumbai.gossip.MumbaiGossipProtocol.GossipConfig;
import mumbai.gossip.config.Parameter;
import mumbai.gossip.protocol.Config;
import mumbai.gossip.protocol.Event;
import mumbai.gossip.protocol.Machine;
import mumbai.gossip.protocol.Snapshot;
import mumbai.gossip.protocol.Status.MemberStatus;
import mumbai.gossip.runtime.BackgroundLogger;
import mumbai.gossip.runtime.KeyFile;
import mumbai.gossip.runtime.Seeds;
import mumbai.gossip.runtime.StateFile;
import mumbai.gossip.runtime.UdpNode;
import mumbai.gossip.wire.Address;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.RefusedException;

/** Starts and stops a node, and routes writes to the node or to the queue. */
final class NodeLifecycle {
    private static final System.Logger LOGGER = new BackgroundLogger(MumbaiGossipProtocol.class);
    /** Pause of a caller that waits for the node, in milliseconds. */
    private static final long LOOK_AGAIN = 10;

    private final String nodeId;
    private final InetSocketAddress listen;
    private final GossipConfig config;
    private final Seeds seeds;
    private final Subscriptions subscriptions;
    private final QueuedWrites queued;
    /** The node that runs or ran last. */
    private volatile UdpNode node;

    NodeLifecycle(String nodeId, InetSocketAddress listen, GossipConfig config, Subscriptions subscriptions) {
        this.nodeId = nodeId;
        this.listen = listen;
        this.config = config;
        this.subscriptions = subscriptions;
        this.queued = new QueuedWrites(nodeId);
        this.seeds = new Seeds(listen.getAddress(), InetAddress::getAllByName);
        config.seeds.forEach(seeds::add);
    }

    UdpNode current() {
        return node;
    }

    QueuedWrites.Write queued(String key) {
        return queued.get(key);
    }

    synchronized void start() throws IOException {
        if (isRunning()) {
            return;
        }
        if (node != null) {
            // After a failure, it may still write its last state.
            node.stop(false);
        }
        KeyFile keyFile = config.keyFile == null ? null : new KeyFile(config.keyFile, config.plain);
        StateFile stateFile = config.stateDir == null ? null : new StateFile(config.stateDir, config.cluster);
        UdpNode started = null;
        try {
            Snapshot earlier = earlierSnapshot(stateFile);
            Map<String, Entry> seen = visibleEntries();
            started = new UdpNode(
                    listen,
                    (port, now) -> {
                        Machine machine = new Machine(machineConfig(port, keyFile), now, earlier, seen);
                        machine.inheritRegistrations(config.leaseMs);
                        queued.applyTo(machine, now);
                        return machine;
                    },
                    seeds,
                    keyFile,
                    stateFile,
                    new UdpNode.Observer() {
                        @Override
                        public void observe(Event event) {
                            EventLogger.log(nodeId, event);
                            subscriptions.publish(event);
                        }

                        @Override
                        public void failed(Throwable cause) {
                            subscriptions.fail(cause);
                        }
                    });
        } finally {
            if (started == null && stateFile != null) {
                stateFile.close();
            }
        }
        node = started;
        queued.clear();
        LOGGER.log(System.Logger.Level.INFO, nodeId + ": started at " + Address.of(node.localAddress()));
    }

    private Snapshot earlierSnapshot(StateFile stateFile) throws IOException {
        if (node != null) {
            return node.call((machine, now) -> machine.snapshot());
        }
        Snapshot earlier = stateFile == null ? null : stateFile.read();
        if (earlier != null) {
            stateFile.checkAge(earlier, config.get(Parameter.TOMBSTONE_RETENTION));
        }
        return earlier;
    }

    synchronized void end(boolean leave) {
        if (node == null || !node.isRunning() && !node.hasFailed()) {
            return;
        }
        boolean wasRunning = isRunning();
        node.stop(leave);
        if (wasRunning) {
            LOGGER.log(System.Logger.Level.INFO, nodeId + ": stopped");
        }
        BackgroundLogger.flush();
    }

    boolean isRunning() {
        UdpNode current = node;
        return current != null && current.isRunning();
    }

    boolean awaitLoaded(Duration timeout) throws InterruptedException {
        long end = System.nanoTime() + timeout.toNanos();
        while (true) {
            UdpNode current = node;
            if (current == null || !current.isRunning()) {
                throw new IllegalStateException("the node " + nodeId + " is not running: start it before you wait");
            }
            if (current.call((machine, now) -> machine.isLoaded())) {
                return true;
            }
            if (System.nanoTime() - end >= 0) {
                return false;
            }
            Thread.sleep(LOOK_AGAIN);
        }
    }

    InetSocketAddress getLocalAddress() {
        UdpNode current = node;
        return current == null ? listen : current.localAddress();
    }

    void addSeed(InetSocketAddress seed) {
        seeds.add(seed);
        UdpNode current = node;
        if (current != null && current.isRunning()) {
            current.resolveSeeds();
        }
    }

    synchronized boolean pingNode(String memberId) {
        return isRunning() && node.call((machine, now) -> machine.probe(now, memberId));
    }

    synchronized void write(String key, QueuedWrites.Write write) {
        if (isRunning()) {
            node.call((machine, now) -> {
                QueuedWrites.write(machine, now, key, write);
                return null;
            });
            return;
        }
        requireNoFailure();
        queued.add(key, write);
    }

    private void requireNoFailure() {
        if (node != null && node.hasFailed()) {
            throw new IllegalStateException(
                    "the node " + nodeId + " has failed, and its log says why; start it again before you write");
        }
    }

    synchronized boolean delete(String key) {
        if (!isRunning()) {
            requireNoFailure();
            return queued.remove(key);
        }
        return node.call((machine, now) -> {
            try {
                machine.delete(now, key);
                return true;
            } catch (RefusedException e) {
                return false;
            }
        });
    }

    List<MemberStatus> listedMembers() {
        UdpNode current = node;
        return current == null ? List.of() : current.status().members();
    }

    NavigableMap<String, Entry> visibleEntries() {
        UdpNode current = node;
        return current == null ? Collections.emptyNavigableMap() : current.visibleEntries();
    }

    private Config machineConfig(int port, KeyFile keyFile) {
        InetSocketAddress advertised = config.advertised == null ? listen : config.advertised;
        String address = Address.of(
                advertised.getAddress(),
                config.advertised == null || advertised.getPort() == 0 ? port : advertised.getPort());
        // The addresses of seeds follow when the name service answers.
        return config.of(
                nodeId, address, seeds.isEmpty() ? List.of() : null, keyFile == null ? null : keyFile.keyring());
    }
}
