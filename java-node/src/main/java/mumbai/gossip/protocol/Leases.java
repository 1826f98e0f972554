package mumbai.gossip.protocol;

import static java.util.Objects.requireNonNull;

import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Predicate;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import mumbai.gossip.config.Parameter;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.Message;
import mumbai.gossip.wire.Message.Lease;
import org.jspecify.annotations.Nullable;

/**
 * Whose registrations readers see, and for how long without their writer (chapter 18). This class
 * owns all lease state. {@link Members} reports each change of a member to it.
 *
 * <p>A member is the <em>writer</em> of its registrations, and announces a <em>lease</em> in its answers. When the
 * member dies, the lease runs down as a <em>remainder</em>. Readers see a registration while its writer is live or has
 * a remainder, unless it is dated before the writer's {@code visibleFrom}.
 */
final class Leases {
    /** The {@code visibleFrom} that hides no registration. */
    private static final Wall ALL = Wall.EPOCH;

    private final Config config;
    private final Run run;
    /** By address, because two members can share an id while a node moves to a new address. */
    private final Map<String, Writer> writers = new HashMap<>();
    /** By node id. */
    private final Map<String, Remainder> remainders = new HashMap<>();
    /** The cached result of {@link #visibleFrom}, or null after a change. */
    private @Nullable Map<String, Wall> visibleFrom;
    /** The {@code lease} in this node's answers. */
    private long advertised;
    /** Until then, this node keeps its previous run's registrations, so that they can be renewed. */
    private Mono inheritedUntil = Mono.ALWAYS;

    /**
     * What the last answer from a member's address said about the member's registrations.
     *
     * @param visibleFrom the least timestamp of the writer's registrations that readers see
     */
    private record Writer(String id, Wall updated, long lease, Wall visibleFrom, boolean isLive) {
        boolean isRunOf(Message message) {
            return id.equals(message.senderId()) && updated.equals(Wall.updated(message));
        }

        Writer dead() {
            return new Writer(id, updated, lease, visibleFrom, /* isLive= */ false);
        }

        Writer alsoVisibleFrom(Wall time) {
            return new Writer(id, updated, lease, visibleFrom.min(time), isLive);
        }
    }

    /** The part of a lease that is left after its writer has gone. */
    private record Remainder(Mono until, Wall visibleFrom) {
        Remainder merge(Remainder other) {
            return new Remainder(until.max(other.until), visibleFrom.min(other.visibleFrom));
        }
    }

    Leases(Config config, Run run) {
        this.config = config;
        this.run = run;
    }

    /**
     * Maps each visible writer's id to the least timestamp that readers see (MGP1-STO-014).
     * Readers and the {@code leases} field both use this method, so they cannot disagree. The result
     * is the same object until something changes, and is never modified.
     */
    Map<String, Wall> visibleFrom() {
        if (visibleFrom == null) {
            Map<String, Wall> visible = new HashMap<>();
            remainders.forEach((id, remainder) -> visible.put(id, remainder.visibleFrom()));
            liveWriters().forEach(writer -> visible.merge(writer.id(), writer.visibleFrom(), Wall::min));
            visible.put(config.nodeId(), ALL);
            visibleFrom = visible;
        }
        return visibleFrom;
    }

    /** Returns how long this node's registrations outlive it. */
    long advertised() {
        return advertised;
    }

    /** Announces a lease, and keeps the previous run's registrations for that long. */
    void inherit(long lease) {
        advertised = lease;
        inheritedUntil = run.started().plus(lease);
    }

    /** Returns whether this node still keeps its previous run's registrations (MGP1-STO-015). */
    boolean isInheriting(Mono now) {
        return now.isBefore(inheritedUntil);
    }

    private Stream<Writer> liveWriters() {
        return writers.values().stream().filter(Writer::isLive);
    }

    /** Records a member's answer, or any message from a version 0 member. */
    void memberListed(Message answer, Mono now) {
        Writer before = writers.get(answer.address());

        Wall from;
        if (before != null && before.isLive() && before.isRunOf(answer)) {
            from = answer.lease() > 0 ? before.visibleFrom() : ALL;
        } else {
            from = carriedOver(answer, before);
            if (before != null && before.isLive() && !before.id().equals(answer.senderId())) {
                // Another node has taken over the address, so the previous writer is gone.
                memberDied(answer.address(), now);
            }
            remainders.remove(answer.senderId());
        }

        Wall updated = Wall.updated(answer);
        put(answer.address(), new Writer(answer.senderId(), updated, answer.lease(), from, /* isLive= */ true));
    }

    /**
     * Returns the {@code visibleFrom} of a run that has just appeared or returned (MGP1-LEA-002). A
     * previous run's registrations stay visible only if its lease has lasted until now, at whatever
     * address it ran.
     */
    private Wall carriedOver(Message answer, @Nullable Writer before) {
        if (answer.lease() == 0) {
            return ALL;
        }
        if (before != null && before.isRunOf(answer)) {
            return before.visibleFrom();
        }

        Stream<Wall> live = liveWriters()
                .filter(writer -> writer.id().equals(answer.senderId()) && writer.lease() > 0)
                .map(Writer::visibleFrom);
        Stream<Wall> gone = Stream.ofNullable(remainders.get(answer.senderId())).map(Remainder::visibleFrom);
        return Stream.concat(live, gone).reduce(Wall::min).orElse(Wall.updated(answer));
    }

    private void put(String address, Writer writer) {
        Writer before = writers.put(address, writer);
        if (!writer.equals(before)) {
            visibleFrom = null;
        }
    }

    /** Keeps a DEAD member's registrations visible for its lease (MGP1-LEA-001). */
    void memberDied(String address, Mono now) {
        Writer writer = requireNonNull(writers.get(address));
        put(address, writer.dead());

        if (writer.lease() > 0 && (remainders.containsKey(writer.id()) || hasRoom())) {
            remainders.merge(writer.id(), remainder(writer.lease(), writer.visibleFrom(), now), Remainder::merge);
        }
    }

    /** Forgets a DEAD member. The remainder of its lease stays. */
    void memberRemoved(String address) {
        writers.remove(address);
    }

    /** Any host can answer a probe and claim any lease, so the number of remainders is limited. */
    private boolean hasRoom() {
        return remainders.size() < config.get(Parameter.MAX_MEMBERS);
    }

    /** Any host can claim any lease, so the length of a remainder is limited. */
    private Remainder remainder(long lease, Wall from, Mono now) {
        return new Remainder(now.plus(Math.min(lease, config.get(Parameter.TOMBSTONE_RETENTION))), from);
    }

    /** Hides the registrations whose lease has expired. */
    void expire(Mono now) {
        boolean hasExpired = remainders.values().removeIf(remainder -> now.hasReached(remainder.until()));
        if (hasExpired) {
            visibleFrom = null;
        }
    }

    /** Extends all leases by the time for which this node was paused (MGP1-LIV-013). */
    void postpone(long pause) {
        inheritedUntil = inheritedUntil.plus(pause);
        remainders.replaceAll((_, remainder) -> new Remainder(remainder.until().plus(pause), remainder.visibleFrom()));
    }

    /**
     * Builds the {@code leases} field of a message with these entries (MGP1-LEA-004). A node names
     * itself only once it is synchronized, because until then its peers may still tell it that they
     * hide its previous run's registrations.
     */
    Map<String, Lease> describe(List<Entry> entries, boolean isSynchronized, Mono now) {
        Set<String> ids = entries.stream()
                .filter(Entry::registered)
                .map(Entry::sourceNode)
                .collect(Collectors.toSet());
        if (ids.isEmpty()) {
            return Map.of();
        }

        Map<String, Long> remaining = remainingById(isSynchronized, now);
        Map<String, Lease> described = new HashMap<>();
        for (String id : ids) {
            long left = remaining.getOrDefault(id, 0L);
            if (left > 0) {
                Wall from = requireNonNull(visibleFrom().get(id));
                described.put(id, new Lease(left, from.millis()));
            }
        }
        return Collections.unmodifiableMap(described);
    }

    /** Returns how long each writer's registrations would stay visible if the writer were gone. */
    private Map<String, Long> remainingById(boolean isSynchronized, Mono now) {
        Map<String, Long> remaining = new HashMap<>();
        remainders.forEach(
                (id, remainder) -> remaining.put(id, remainder.until().since(now)));
        liveWriters().forEach(writer -> remaining.merge(writer.id(), writer.lease(), Math::max));
        if (isSynchronized && isInheriting(now)) {
            remaining.merge(config.nodeId(), inheritedUntil.since(now), Math::max);
        }
        return remaining;
    }

    /** Makes a new node show the same registrations as the peer that it loads (MGP1-LEA-005). */
    void adopt(String id, Lease lease, Mono now) {
        Wall from = new Wall(lease.visibleFrom());
        if (id.equals(config.nodeId())) {
            if (from.equals(run.updated())) {
                // Peers already hide the previous run's registrations, so stop keeping them.
                inheritedUntil = Mono.ALWAYS;
            }
            return;
        }

        visibleFrom = null;
        Predicate<Writer> isLiveWriter =
                writer -> writer.isLive() && writer.id().equals(id);
        if (writers.values().stream().anyMatch(isLiveWriter)) {
            writers.replaceAll((_, writer) -> isLiveWriter.test(writer) ? writer.alsoVisibleFrom(from) : writer);
        } else if (hasRoom()) {
            remainders.putIfAbsent(id, remainder(lease.remaining(), from, now));
        }
    }

    /**
     * Returns the time at which to write a registration. Peers hide a registration that is dated
     * before its writer's start (MGP1-LEA-003).
     */
    Wall registrationTime(Wall now) {
        boolean isStartFutureDated = run.updated().isAfter(config.horizon(now));
        return isStartFutureDated ? now : now.max(run.updated());
    }
}
