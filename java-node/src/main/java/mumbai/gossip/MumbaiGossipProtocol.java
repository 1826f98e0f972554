package mumbai.gossip;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.JsonNodeFactory;
import com.fasterxml.jackson.databind.node.ObjectNode;
import com.fasterxml.jackson.databind.node.TextNode;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.UnknownHostException;
import java.nio.file.Path;
import java.security.SecureRandom;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.EnumMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.Flow;
import java.util.concurrent.TimeUnit;
import mumbai.gossip.MumbaiGossipProtocol.MumbaiNode.NodeState;
import mumbai.gossip.config.Parameter;
import mumbai.gossip.config.Plain;
import mumbai.gossip.protocol.Config;
import mumbai.gossip.protocol.State;
import mumbai.gossip.protocol.Status.MemberStatus;
import mumbai.gossip.wire.Address;
import mumbai.gossip.wire.CanonicalJson;
import mumbai.gossip.wire.Codec;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.Keyring;
import mumbai.gossip.wire.RefusedException;

/**
 * A node of the Mumbai Gossip Protocol: it finds other nodes through seed addresses, detects failures,
 * and shares keys and values with them. All methods may be called from any thread.
 *
 * <pre>{@code
 * try (MumbaiGossipProtocol node = new MumbaiGossipProtocol("mumbai_bkc", "127.0.0.1", 9100)) {
 *     node.addNode("mumbai_worli", "127.0.0.1", 9104);
 *     node.start();
 *     node.setLocalData("service_status", "operational");
 * }
 * }</pre>
 */
public class MumbaiGossipProtocol implements AutoCloseable {
    private final String nodeId;
    private final Subscriptions subscriptions;
    private final NodeLifecycle lifecycle;

    /** A node with the default configuration. Nothing is opened before {@link #start()}. */
    public MumbaiGossipProtocol(String nodeId, String host, int port) {
        this(nodeId, host, port, new GossipConfig());
    }

    /**
     * A node.
     *
     * @param nodeId 1 to 64 characters of {@code A-Z a-z 0-9 . _ : -}
     * @param host where to listen: an IP address or a name of this host
     * @param port 1 to 65535, or 0 for any free port
     * @throws IllegalArgumentException when one of these is not as described
     */
    public MumbaiGossipProtocol(String nodeId, String host, int port, GossipConfig config) {
        this.nodeId = nodeId;
        this.subscriptions = new Subscriptions(nodeId);
        this.lifecycle = new NodeLifecycle(nodeId, resolve(host, port), config, subscriptions);
        config.of(nodeId, "127.0.0.1:1", List.of(), null);
    }

    /**
     * Starts the node. Does nothing if it runs. A node that was stopped starts again with the
     * entries and members that it had, but without its registrations.
     *
     * @throws IOException when the port is in use, the address does not belong to this host, or the
     *     key file or the state directory cannot be used
     * @throws IllegalArgumentException when others cannot reach the address, the key file is missing
     *     or invalid, or the state directory belongs to another cluster
     */
    public void start() throws IOException {
        lifecycle.start();
    }

    /** Leaves the cluster and stops, if the node runs. The port is free afterwards. */
    public void stop() {
        lifecycle.end(true);
    }

    /** Stops without a leave message, as after a crash. */
    public void kill() {
        lifecycle.end(false);
    }

    /** The same as {@link #stop()}. */
    @Override
    public void close() {
        stop();
    }

    /** Whether the node is started and has not failed. */
    public boolean isRunning() {
        return lifecycle.isRunning();
    }

    /** Whether the node has loaded the entries of the cluster. */
    public boolean isSynchronized() {
        return statistics().isSynchronized();
    }

    /**
     * Waits until readers see all entries of the cluster, also registrations.
     *
     * @return false after the timeout: a node whose seeds are all away may wait forever
     * @throws IllegalStateException when the node is not running
     */
    public boolean awaitLoaded(Duration timeout) throws InterruptedException {
        return lifecycle.awaitLoaded(timeout);
    }

    /** The address that the node listens on. */
    public InetSocketAddress getLocalAddress() {
        return lifecycle.getLocalAddress();
    }

    /**
     * Adds the address of a node to join by. That node becomes a member, under its own id, when it
     * answers.
     *
     * @param expectedId documentation only; has no effect
     * @param host an IP address or a name, as for {@link GossipConfig.Builder#seed}
     * @throws IllegalArgumentException when the port is not 1 to 65535
     */
    public void addNode(String expectedId, String host, int port) {
        lifecycle.addSeed(seed(host, port));
    }

    /**
     * Probes a member at once, which shows soon whether it is there.
     *
     * @return whether there is a member with this id
     */
    public boolean pingNode(String memberId) {
        return lifecycle.pingNode(memberId);
    }

    /**
     * Writes a key for the whole cluster. A node that is not started writes it when it starts.
     *
     * @param key 1 to 256 bytes of UTF-8
     * @param value any value that Jackson converts to JSON; key and value together at most about 500
     *     bytes
     * @throws RefusedWriteException when the store is full or receivers would refuse the entry;
     *     the store is unchanged then
     * @throws IllegalStateException when the node has failed; {@link #start()} starts it again
     */
    public void setLocalData(String key, Object value) {
        lifecycle.write(key, new QueuedWrites.Write(ValueMapper.json(value), false));
    }

    /**
     * Writes a key that is visible only while this node runs, such as the address of a service.
     * The node renews the entry. {@link #deleteLocalData} ends the registration. Parameters and
     * errors are those of {@link #setLocalData}.
     */
    public void register(String key, Object value) {
        lifecycle.write(key, new QueuedWrites.Write(ValueMapper.json(value), true));
    }

    /**
     * Deletes a key for the whole cluster.
     *
     * @return whether there was such a key
     * @throws IllegalStateException when the node has failed
     */
    public boolean deleteLocalData(String key) {
        return lifecycle.delete(key);
    }

    /** The value of a key as maps, lists, strings, numbers and booleans; null if absent. */
    public Object getClusterData(String key) {
        DataEntry entry = getClusterEntry(key);
        return entry == null ? null : entry.value;
    }

    /** All keys that start with a prefix, with their values. */
    public Map<String, Object> getAll(String prefix) {
        Map<String, Object> found = new TreeMap<>();
        for (Entry entry : lifecycle.visibleEntries().tailMap(prefix).values()) {
            if (!entry.key().startsWith(prefix)) {
                break;
            }
            found.put(entry.key(), ValueMapper.plain(entry));
        }
        return found;
    }

    /** The entry of a key, or null. */
    public DataEntry getClusterEntry(String key) {
        QueuedWrites.Write write = lifecycle.queued(key);
        if (write != null) {
            return new DataEntry(ValueMapper.plain(write.value()), 0, "", nodeId);
        }
        Entry entry = lifecycle.visibleEntries().get(key);
        return entry == null ? null : new DataEntry(entry);
    }

    /** The other members, those that are DEAD included. */
    public List<Member> members() {
        return lifecycle.listedMembers().stream()
                .map(member -> new Member(
                        member.id(),
                        Address.socket(member.address()),
                        ValueMapper.state(member.state()),
                        Instant.ofEpochMilli(member.updated()),
                        Instant.ofEpochMilli(member.lastSeen()),
                        ValueMapper.plain(member.metadata())))
                .toList();
    }

    /** The other members by id. Where two have one id, the one that started first. */
    public Map<String, MumbaiNode> getMembers() {
        Map<String, MumbaiNode> members = new TreeMap<>();
        lifecycle.listedMembers().stream()
                .sorted(Comparator.comparing((MemberStatus member) -> member.state() == State.DEAD)
                        .thenComparing(MemberStatus::updated)
                        .thenComparing(MemberStatus::address))
                .forEach(member -> members.putIfAbsent(member.id(), new MumbaiNode(member)));
        return members;
    }

    /**
     * Calls a listener for every change of a key that starts with a prefix, whichever node wrote it.
     * To know all keys, subscribe first and then call {@link #getAll}. The subscription continues
     * after a stop and a new start. If the node fails, it ends with {@link ChangeListener#failed}.
     *
     * @return closing it ends the subscription
     */
    public Subscription watchKeys(String prefix, ChangeListener<KeyChange> listener) {
        return subscriptions.watch(listener, Subscriptions.keysBelow(prefix));
    }

    /**
     * Calls a listener when the state of a member changes, as {@link #watchKeys} does for keys.
     *
     * @return closing it ends the subscription
     */
    public Subscription watchMembers(ChangeListener<MemberChange> listener) {
        return subscriptions.watch(listener, Subscriptions::memberChange);
    }

    /**
     * The same changes as {@link #watchKeys}. A subscriber that misses changes gets
     * {@code onError}, and so do all when the node fails. The changes do not end when it stops.
     */
    public Flow.Publisher<KeyChange> keyChanges(String prefix) {
        return subscriptions.publisher(Subscriptions.keysBelow(prefix));
    }

    /** The same changes as {@link #watchMembers}, published like {@link #keyChanges}. */
    public Flow.Publisher<MemberChange> memberChanges() {
        return subscriptions.publisher(Subscriptions::memberChange);
    }

    /** Ends a subscription. */
    @FunctionalInterface
    public interface Subscription extends AutoCloseable {
        @Override
        void close();
    }

    /** Figures for metrics; those of the last run while the node is stopped. */
    public Statistics statistics() {
        return Reports.statistics(lifecycle.current());
    }

    /**
     * The state of the node for display: {@code localNode}, {@code clusterNodes} with
     * address, state, lastSeen and lastSeenAgo, {@code localData} as {@link DataEntry}, and
     * {@code statistics}.
     */
    public Map<String, Object> getClusterStatus() {
        return Reports.clusterStatus(nodeId, this, lifecycle.visibleEntries());
    }

    private static InetSocketAddress resolve(String host, int port) {
        try {
            return new InetSocketAddress(InetAddress.getByName(host), port);
        } catch (UnknownHostException e) {
            throw new IllegalArgumentException("unknown host " + host, e);
        }
    }

    private static InetSocketAddress seed(String host, int port) {
        if (port == 0) {
            throw new IllegalArgumentException("the port of a seed must be 1 to 65535, not 0");
        }
        return InetSocketAddress.createUnresolved(host, port);
    }

    /** A write that this node or its receivers refuse. */
    public static final class RefusedWriteException extends IllegalArgumentException {
        private static final long serialVersionUID = 1L;

        private final String reason;

        RefusedWriteException(String key, RefusedException cause) {
            super(
                    "the entry " + CanonicalJson.printable(new TextNode(key)) + " was refused: " + cause.getMessage()
                            + advice(cause),
                    cause);
            this.reason = cause.reason().code();
        }

        private static String advice(RefusedException cause) {
            return switch (cause.reason()) {
                case ENTRY_KEY -> ": a key must have 1 to 256 bytes";
                case ENTRY_SIZE ->
                    ": key, value and the id of the node must fit into 585 bytes, or 567 in a registration; "
                            + "keep large data elsewhere, and write its address";
                case ENTRY_CAPACITY -> ": the store is full; delete keys, or raise --max-entries on all nodes";
                default -> "";
            };
        }

        /** The reason code of the specification, such as {@code entry.size}. */
        public String reason() {
            return reason;
        }
    }

    /** Parameters, cluster, seeds and metadata of a node. Immutable. */
    public static class GossipConfig {
        public final long gossipIntervalMs;
        public final long failureTimeoutMs;
        public final long suspectTimeoutMs;
        public final int fanout;
        /** Without effect: the protocol needs no history of messages. */
        public final int maxMessageHistory;

        public final int maxPacketSize;
        private final Map<Parameter, Long> parameters;
        final String cluster;
        private final boolean legacy;
        private final ObjectNode metadata;
        final List<InetSocketAddress> seeds;
        final InetSocketAddress advertised;
        final Path keyFile;
        final Plain plain;
        final Path stateDir;
        final long leaseMs;

        /** The defaults of the specification. */
        public GossipConfig() {
            this(new Builder());
        }

        private GossipConfig(Builder builder) {
            parameters = Config.checkParameters(builder.parameters);
            gossipIntervalMs = get(Parameter.GOSSIP_INTERVAL);
            failureTimeoutMs = get(Parameter.FAILURE_TIMEOUT);
            suspectTimeoutMs = get(Parameter.SUSPECT_TIMEOUT);
            fanout = (int) get(Parameter.FANOUT);
            maxMessageHistory = builder.maxMessageHistory;
            maxPacketSize = (int) get(Parameter.MAX_PACKET_SIZE);
            cluster = builder.cluster;
            legacy = builder.legacy;
            metadata = builder.metadata;
            seeds = List.copyOf(builder.seeds);
            advertised = builder.advertised;
            keyFile = builder.keyFile;
            plain = builder.plain == null ? Plain.REFUSE : builder.plain;
            stateDir = builder.stateDir;
            leaseMs = Config.checkLease(builder.leaseMs);
            if (keyFile == null && builder.plain != null) {
                throw new IllegalArgumentException(
                        "plain has no effect without a key file; name one or leave plain out");
            }
        }

        /** Collects a configuration. */
        public static Builder builder() {
            return new Builder();
        }

        /** The value of a parameter; times in milliseconds. */
        public final long get(Parameter parameter) {
            return parameters.get(parameter);
        }

        Config of(String nodeId, String address, List<String> allSeeds, Keyring keyring) {
            return new Config(
                    nodeId,
                    address,
                    cluster,
                    metadata,
                    allSeeds,
                    legacy,
                    keyring,
                    new SecureRandom().nextLong(),
                    parameters);
        }

        /** Collects a configuration. Not thread-safe. */
        public static final class Builder {
            private final Map<Parameter, Long> parameters = new EnumMap<>(Parameter.class);
            private final List<InetSocketAddress> seeds = new ArrayList<>();
            private int maxMessageHistory = 1_000;
            private String cluster = "";
            private boolean legacy;
            private ObjectNode metadata = JsonNodeFactory.instance.objectNode();
            private InetSocketAddress advertised;
            private Path keyFile;
            private Plain plain;
            private Path stateDir;
            private long leaseMs;

            private Builder() {}

            /** Sets a time; fractions of a millisecond are dropped. */
            public Builder set(Parameter parameter, Duration value) {
                return set(parameter, value.toMillis());
            }

            /** Sets a parameter; times in milliseconds. */
            public Builder set(Parameter parameter, long value) {
                parameters.put(parameter, value);
                return this;
            }

            /** Sets a value that has no effect: the protocol needs no history of messages. */
            public Builder maxMessageHistory(int messages) {
                maxMessageHistory = messages;
                return this;
            }

            /** Sets the cluster: 0 to 32 characters of the alphabet of node ids. */
            public Builder cluster(String name) {
                cluster = name;
                return this;
            }

            /** Also receives the two formats of version 0, which can be forged. */
            public Builder legacy(boolean received) {
                legacy = received;
                return this;
            }

            /** Sets the metadata of the node: at most 512 bytes as JSON. */
            public Builder metadata(Map<String, ?> members) {
                ObjectNode object = JsonNodeFactory.instance.objectNode();
                members.forEach((name, value) -> object.set(name, ValueMapper.json(value)));
                metadata = object;
                return this;
            }

            /**
             * Adds the address of a node to join by.
             *
             * @param host an IP address or a name. All addresses of a name are used. The node
             *     resolves it every minute, and every 5 seconds while it has no live member
             * @throws IllegalArgumentException when the port is not 1 to 65535
             */
            public Builder seed(String host, int port) {
                seeds.add(MumbaiGossipProtocol.seed(host, port));
                return this;
            }

            /**
             * Sets the address at which others reach the node, where it differs from the one
             * listened on.
             *
             * @param port 0 for the port listened on
             * @throws IllegalArgumentException when the host is unknown
             */
            public Builder advertise(String host, int port) {
                advertised = resolve(host, port);
                return this;
            }

            /**
             * Encrypts and authenticates datagrams with the keys in a file: one of 64 hexadecimal
             * digits per line. The node reads the file at the start, and follows its changes.
             */
            public Builder keyFile(Path file) {
                keyFile = file;
                return this;
            }

            /** Sets what a node with a key file does with plain datagrams; by default it refuses them. */
            public Builder plain(Plain mode) {
                plain = mode;
                return this;
            }

            /**
             * Sets a directory of this node alone, from which it continues after a restart or a
             * crash: with its entries, but without registrations, and with the addresses of the
             * members. The node creates the directory if it is missing.
             */
            public Builder stateDir(Path directory) {
                stateDir = directory;
                return this;
            }

            /**
             * Keeps this node's registrations visible for this long after it stops or crashes, so
             * that they survive a restart. Use it for a node that registers services on behalf of
             * other processes. The default is zero.
             */
            public Builder lease(Duration lease) {
                leaseMs = TimeUnit.MILLISECONDS.convert(lease);
                return this;
            }

            /**
             * The configuration.
             *
             * @throws IllegalArgumentException when a value is out of its range
             */
            public GossipConfig build() {
                return new GossipConfig(this);
            }
        }
    }

    /** A member as the node saw it at one moment. */
    public static class MumbaiNode {
        public final String nodeId;
        public final String host;
        public final int port;
        /** The last sign of life by the clock of this node: Unix time in milliseconds. */
        public final long lastSeen;

        public final NodeState state;
        public final Map<String, Object> metadata;
        private final InetSocketAddress address;

        /** The state of a member. */
        public enum NodeState {
            ALIVE,
            SUSPECT,
            DEAD
        }

        MumbaiNode(MemberStatus member) {
            this.address = Address.socket(member.address());
            this.nodeId = member.id();
            this.host = address.getAddress().getHostAddress();
            this.port = address.getPort();
            this.lastSeen = member.lastSeen();
            this.state = ValueMapper.state(member.state());
            this.metadata = ValueMapper.plain(member.metadata());
        }

        /** Where the member listens. */
        public InetSocketAddress getAddress() {
            return address;
        }

        /** Whether the member is considered ALIVE. */
        public boolean isAlive() {
            return state == NodeState.ALIVE;
        }
    }

    /** One entry of the shared store as the node held it at one moment. */
    public static class DataEntry {
        public final Object value;
        /** The writer's wall clock at the write, in milliseconds; 0 before the node has started. */
        public final long timestamp;
        /** 16 hexadecimal digits that differ between writes; empty before the start. */
        public final String version;

        public final String sourceNode;

        DataEntry(Entry entry) {
            this(
                    ValueMapper.plain(entry),
                    entry.timestamp(),
                    HexFormat.of().toHexDigits(entry.digest()),
                    entry.sourceNode());
        }

        DataEntry(Object value, long timestamp, String version, String sourceNode) {
            this.value = value;
            this.timestamp = timestamp;
            this.version = version;
            this.sourceNode = sourceNode;
        }
    }

    /** A message of the protocol, for tools that look at datagrams. */
    public static class GossipMessage {
        public final MessageType type;
        public final String senderId;
        public final Map<String, Object> data;
        /** The sender's wall clock, in milliseconds. */
        public final long timestamp;
        /** The {@code pingId} of a probe or an answer, otherwise an empty text. */
        public final String messageId;

        private final JsonNode meaning;

        /** The types of message. */
        public enum MessageType {
            GOSSIP,
            PING,
            PONG,
            SYNC,
            MEMBERSHIP
        }

        private GossipMessage(JsonNode meaning) {
            this.meaning = meaning;
            this.type = MessageType.valueOf(meaning.get("type").textValue());
            this.senderId = meaning.get("senderId").textValue();
            this.data = ValueMapper.plain(meaning.get("data"), ValueMapper.JSON_OBJECT);
            this.timestamp = meaning.get("timestamp").longValue();
            this.messageId = meaning.get("data").path("pingId").asText();
        }

        /**
         * The meaning of a datagram.
         *
         * @throws IOException when the datagram is not a valid message; the text is the reason code
         */
        public static GossipMessage fromDatagram(byte[] datagram) throws IOException {
            JsonNode answer = new Codec(null, false).answer(datagram);
            if (answer.has("reason")) {
                throw new IOException(answer.get("reason").textValue());
            }
            return new GossipMessage(answer.get("message"));
        }

        /**
         * The message as one datagram of at most 1,400 bytes.
         *
         * @throws IOException when it does not fit
         */
        public byte[] toDatagram() throws IOException {
            try {
                return Codec.encode(meaning);
            } catch (RefusedException e) {
                throw new IOException(e.reason().code(), e);
            }
        }
    }

    /** Runs five offices on loopback that share data and notice when one fails. */
    public static void mumbaiEnterpriseDemo() throws IOException, InterruptedException {
        new MumbaiEnterpriseDemo(System.out).run();
    }

    /** Runs the demonstration. */
    public static void main(String[] args) throws IOException, InterruptedException {
        mumbaiEnterpriseDemo();
    }
}
