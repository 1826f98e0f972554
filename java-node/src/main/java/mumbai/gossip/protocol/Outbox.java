package mumbai.gossip.protocol;

import static java.util.Objects.requireNonNull;

import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import java.util.function.LongSupplier;
import java.util.function.Supplier;
import mumbai.gossip.config.Parameter;
import mumbai.gossip.protocol.Effects.Outbound;
import mumbai.gossip.wire.Codec;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.Message;
import mumbai.gossip.wire.Message.Body;
import org.jspecify.annotations.Nullable;

/** Encodes this node's messages, and queues their datagrams for the runtime. */
final class Outbox {
    private final Config config;
    private final Wall updated;
    private final String run;
    /** Gives the lease that this node announces in its answers. */
    private final LongSupplier lease;
    /** Gives the {@code leases} field for a message with these entries. */
    private final Function<List<Entry>, Map<String, Message.Lease>> leases;
    /** Gives the {@code loading} field of this node's answers. */
    private final Supplier<@Nullable String> loading;

    private final DatagramFill heartbeatsFit = new DatagramFill();
    private final DatagramFill entriesFit = new DatagramFill();

    private List<Outbound> waiting = new ArrayList<>();
    private Wall wall = Wall.EPOCH;

    /** {@code run} is the random token in every message (MGP1-NET-001). */
    Outbox(
            Config config,
            Wall updated,
            String run,
            LongSupplier lease,
            Function<List<Entry>, Map<String, Message.Lease>> leases,
            Supplier<@Nullable String> loading) {
        this.config = config;
        this.updated = updated;
        this.run = run;
        this.lease = lease;
        this.leases = leases;
        this.loading = loading;
    }

    /** Sets the timestamp of the next messages. */
    void setWall(Wall now) {
        wall = now;
    }

    /** Encodes a message, or returns null if it does not fit into a datagram. */
    byte @Nullable [] encode(Message.Type type, Body body) {
        return encode(type, body, Map.of(), config.packetSize());
    }

    /** The longest text of a message with entries. A node that encrypts must not compress it (MGP1-SEA-002). */
    long maxText() {
        return config.keyring() == null ? Codec.MAX_TEXT : Math.min(Codec.MAX_TEXT, config.packetSize());
    }

    /** Encodes a SYNC response. A single entry goes without its lease if that is the only way it fits. */
    byte @Nullable [] response(Body body) {
        byte[] datagram = encode(Message.Type.SYNC, body, leases.apply(body.localData()), config.packetSize());
        return datagram == null && body.localData().size() == 1 ? encode(Message.Type.SYNC, body) : datagram;
    }

    private byte @Nullable [] encode(
            Message.Type type, Body body, Map<String, Message.Lease> writerLeases, long maxSize) {
        Message message = new Message(
                /* dialect= */ null,
                config.cluster(),
                type,
                config.nodeId(),
                config.address(),
                updated.millis(),
                wall.millis(),
                body,
                run,
                type == Message.Type.PONG ? lease.getAsLong() : 0,
                writerLeases,
                type == Message.Type.PONG ? loading.get() : null);

        long threshold = config.get(Parameter.COMPRESSION_THRESHOLD);
        return config.keyring() == null
                ? Codec.encode(message, threshold, maxSize)
                : config.keyring().encode(message, threshold, maxSize, wall.millis());
    }

    /** Makes a body from heartbeats and entries. */
    @FunctionalInterface
    interface BodyFactory {
        Body of(Map<String, Long> heartbeats, List<Entry> entries);
    }

    /** A datagram, and the entries for which it had room. */
    @SuppressWarnings("ArrayRecordComponent") // Results are never compared.
    record Filled(byte[] datagram, List<Entry> entries) {}

    /**
     * Encodes a message with as many heartbeats and entries as fit. The freshest heartbeats come first,
     * but leave a third of the datagram to the entries, which are taken in order.
     */
    Filled fill(Message.Type type, List<Member> heartbeats, List<Entry> entries, Mono now, BodyFactory body) {
        long size = config.packetSize();
        long forHeartbeats = entries.isEmpty() ? size : size * 2 / 3;

        List<Member> freshest = new ArrayList<>(heartbeats);
        DatagramFill.Result withHeartbeats = heartbeatsFit.largest(freshest.size(), count -> {
            // The order matters only if some heartbeats are left out.
            if (count < freshest.size()) {
                freshest.sort(Comparator.comparingLong(member -> member.silence(now)));
            }
            Map<String, Long> firstAges = ages(freshest.subList(0, count), now);
            return encode(type, body.of(firstAges, List.of()), Map.of(), forHeartbeats);
        });
        Map<String, Long> ages = ages(freshest.subList(0, withHeartbeats.count()), now);

        Filled withEntries = addEntries(type, ages, entries, body);
        if (withEntries != null) {
            return withEntries;
        }

        byte[] datagram = withHeartbeats.datagram();
        if (datagram == null) {
            datagram = requireNonNull(encode(type, body.of(Map.of(), List.of())));
        }
        return new Filled(datagram, List.of());
    }

    /** Returns a message with these heartbeats and the entries that fit beside them, or null if none does. */
    private @Nullable Filled addEntries(
            Message.Type type, Map<String, Long> ages, List<Entry> entries, BodyFactory body) {
        long size = config.packetSize();
        DatagramFill.Result withEntries = entriesFit.largest(entries.size(), count -> {
            List<Entry> first = entries.subList(0, count);
            return encode(type, body.of(ages, first), leases.apply(first), size);
        });
        byte[] datagram = withEntries.datagram();
        List<Entry> carried = entries.subList(0, withEntries.count());

        if (withEntries.count() == 0 && entries.size() > 1) {
            // A small entry may fit even though the first entry does not (MGP1-DIS-002).
            carried = List.of(Collections.min(entries, Comparator.comparingInt(Entry::size)));
            datagram = encode(type, body.of(ages, carried), leases.apply(carried), size);
        }
        return datagram == null ? null : new Filled(datagram, carried);
    }

    private static Map<String, Long> ages(List<Member> members, Mono now) {
        Map<String, Long> ages = new LinkedHashMap<>();
        members.forEach(member -> ages.put(member.address, member.age(now)));
        return ages;
    }

    void send(String to, byte[] datagram) {
        waiting.add(new Outbound(to, datagram));
    }

    boolean isEmpty() {
        return waiting.isEmpty();
    }

    /** Removes and returns the queued datagrams. */
    List<Outbound> take() {
        List<Outbound> taken = waiting;
        waiting = new ArrayList<>();
        return taken;
    }
}
