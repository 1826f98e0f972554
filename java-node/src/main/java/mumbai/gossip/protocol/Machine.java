package mumbai.gossip.protocol;

import com.fasterxml.jackson.databind.JsonNode;
import java.util.ArrayList;
import java.util.Collections;
import java.util.EnumMap;
import java.util.List;
import java.util.Map;
import java.util.NavigableMap;
import java.util.Objects;
import mumbai.gossip.config.Parameter;
import mumbai.gossip.protocol.Probes.Probe;
import mumbai.gossip.protocol.Status.MemberStatus;
import mumbai.gossip.wire.Codec;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.Json;
import mumbai.gossip.wire.Keyring;
import mumbai.gossip.wire.Keyring.Opened;
import mumbai.gossip.wire.Message;
import mumbai.gossip.wire.Message.Body;
import mumbai.gossip.wire.Message.Decoded;
import mumbai.gossip.wire.Message.Skip;
import mumbai.gossip.wire.Message.Type;
import mumbai.gossip.wire.Reason;
import mumbai.gossip.wire.RefusedException;

/**
 * One node, as in chapter 1: {@link #receive}, {@link #tick}, writes, and {@link #leave}. After
 * each call, {@link #takeEffects} returns the datagrams to send and the events, and {@link #wake} when
 * the next tick is due. Not thread-safe.
 */
public final class Machine {
    private enum Timer {
        CHECK,
        GOSSIP,
        RECONNECT,
        BROADCAST
    }

    private final Config config;
    private final long updated;
    /** The monotonic time of the start. */
    private final long started;

    private final Codec codec;
    private final Randomness random;
    private final Counters counters = new Counters();
    private final List<Event> events = new ArrayList<>();
    private final Outbox outbox;
    private final Members members;
    private final Probes probes;
    private final VisibleEntries visible;
    private final Store store;
    private final Replica replica;
    private final Sync sync;
    private final Reach reach;
    private final Handover handover;
    /** When each timer is due; empty after the node has left. */
    private final Map<Timer, Long> timers = new EnumMap<>(Timer.class);

    private Map<String, Long> shown = Map.of();
    private Snapshot snapshot;
    /** The digest of the store when {@link #snapshot} was made. */
    private String snapshotDigest;

    private Now now;
    private boolean hasSeeds = true;
    /** Whether others skip entries that this node holds, because its wall clock was ahead. */
    private boolean isAhead;
    /** Whether the running exchange brought entries that are dated too far ahead. */
    private boolean hasSkipped;
    /** Until then, the writers of the loaded registrations have time to answer. */
    private long settledAt = Json.MAX_INTEGER;
    /** Until then, the first exchange waits for the seeds. */
    private final long exchangesFrom;
    /** Until then, a node without seeds looks for the members that it remembers. */
    private long firstNodeAfter;

    /** A new node that starts now; {@link #takeEffects} returns its first probes. */
    public Machine(Config config, Now now) {
        this(config, now, null, Map.of());
    }

    /**
     * A node that starts now and continues an earlier run.
     *
     * @param earlier what the earlier run left, or null
     * @param seen the entries that readers of the earlier run still see; only what differs is
     *     reported
     */
    public Machine(Config config, Now now, Snapshot earlier, Map<String, Entry> seen) {
        this.config = config;
        // Others notice a restart by another value, also after a correction of the clock.
        this.updated = earlier == null ? now.wall() : Math.max(now.wall(), earlier.updated() + 1);
        this.started = now.mono();
        this.codec = new Codec(config.cluster(), config.legacy());
        this.random = new Randomness(config.randomSeed());
        this.members = new Members(config, updated, random, events::add);
        this.outbox = new Outbox(config, updated, random.token(), entries -> members.leases(entries, this.now.mono()));
        this.probes = new Probes(config, members, random, this::sendProbe, events::add);
        this.visible = new VisibleEntries(config.nodeId(), events::add, seen);
        this.store = new Store(config, counters, visible);
        this.handover = new Handover(config);
        this.replica =
                new Replica(config, store, visible, members, outbox, handover, counters, events::add, now.mono());
        this.sync = new Sync(config, store, members, outbox, events::add, now.mono());
        this.reach = new Reach(config, events::add, now.mono());
        this.exchangesFrom = now.mono() + config.halfInterval();
        begin(now);
        timers.put(Timer.CHECK, now.mono() + quarterInterval());
        timers.put(Timer.GOSSIP, now.mono() + random.around(interval()));
        timers.put(Timer.RECONNECT, now.mono() + config.get(Parameter.RECONNECT_INTERVAL));
        if (earlier != null) {
            restore(earlier);
        }
        setSeeds(now, config.seeds(), true);
    }

    private void restore(Snapshot earlier) {
        if (earlier.members().stream().anyMatch(address -> !address.equals(config.address()))) {
            firstNodeAfter = now.mono() + config.get(Parameter.FAILURE_TIMEOUT);
        }
        earlier.entries().forEach(store::restore);
        earlier.members().stream()
                .filter(address -> !address.equals(config.address()))
                .forEach(address -> {
                    members.remember(address, now.mono());
                    probes.addCandidate(address, now.mono());
                });
    }

    private void begin(Now time) {
        now = time;
        outbox.setWall(time.wall());
    }

    private long interval() {
        return config.get(Parameter.GOSSIP_INTERVAL);
    }

    private long quarterInterval() {
        return (interval() + 3) / 4;
    }

    private boolean hasLeft() {
        return timers.isEmpty();
    }

    /** Handles a datagram; {@code source} is the address that it came from. */
    public Outcome receive(Now time, String source, byte[] datagram) {
        begin(time);
        if (hasLeft()) {
            return new Outcome(null, List.of());
        }
        try {
            Keyring keyring = config.keyring();
            Opened opened =
                    keyring == null ? null : keyring.open(datagram, time.wall(), config.get(Parameter.SEAL_WINDOW));
            Decoded decoded = codec.decode(opened == null ? datagram : opened.frame(), source);
            List<Skip> skipped = new ArrayList<>(decoded.skipped());
            receive(decoded.message(), source, skipped);
            skipped.forEach(skip -> counters.add(skip.reason()));
            if (opened != null) {
                counters.addAccepted(opened);
            }
            finish();
            return new Outcome(null, skipped);
        } catch (RefusedException e) {
            counters.add(e.reason());
            return new Outcome(e.reason(), List.of());
        }
    }

    /** Whether the sender has received messages from the address that it names (MGP1-NET-002). */
    private boolean provesAddress(Message message) {
        Member member = members.get(message.address());
        return message.type() == Type.PONG
                ? probes.isOpen(message.body().pingId(), message.address())
                : member != null && member.isProvenBy(message);
    }

    private void receive(Message message, String from, List<Skip> skipped) throws RefusedException {
        if (message.address().equals(config.address())) {
            throw new RefusedException(Reason.SENDER_SELF);
        }
        Body body = message.body();
        if (message.dialect() != null) {
            receiveLegacy(message, skipped);
            return;
        }
        // NAT changes source addresses.
        boolean isProven = !message.address().equals(from) && provesAddress(message);
        String source = isProven ? message.address() : from;
        if (message.type() == Type.PONG) {
            Probe probe = probes.take(body.pingId(), source, now.mono());
            if (probe == null) {
                throw new RefusedException(Reason.PONG_UNSOLICITED);
            }
            if (message.address().equals(source)) {
                Member known = members.get(source);
                if (known != null && known.state() != State.ALIVE) {
                    sync.prefer(source, now.mono());
                }
                members.answered(message, probe.sent(), now);
                if (known == null && sync.hasChosen() && members.hasOutlivedAll(source, started)) {
                    sync.prefer(source, now.mono());
                }
                checkRoom(message);
                probes.answered(message, now.mono());
                if (body.heartbeats() != null) {
                    reach.accepted(now.mono());
                    handover.answered(probe.sent().mono());
                }
            }
        }
        Member sender = members.get(source);
        boolean verified = sender != null && sender.isVerified(message);
        if (message.type() == Type.PING || message.type() == Type.GOSSIP && body.pingId() != null) {
            // A long answer must not go to a forged source (MGP1-NET-003).
            boolean isLong = verified && message.type() == Type.GOSSIP;
            answer(message, isLong ? source : from, isLong);
        }
        if (!verified) {
            if (body.hasHeartbeatsOrEntries()) {
                counters.add(Reason.SENDER_UNKNOWN);
                Member named = members.get(message.address());
                if (named != null && !message.address().equals(from) && named.isEarlier(message)) {
                    reach.misplaced(named, from, now.mono());
                }
            }
            if (sender != null && message.address().equals(source)) {
                sender.markUnverified(now.mono());
            }
            probes.probeSender(message.address(), now);
            return;
        }
        long sent = sender.timeOf(message, now.mono());
        if (!isProven || message.type() == Type.PONG) {
            // Others may be unable to reach a node that we hear (MGP1-NET-004).
            sender.heard(sent);
        }
        if (body.heartbeats() != null) {
            body.heartbeats()
                    .forEach((address, age) ->
                            heartbeat(address, sent - age * Member.TENTH_OF_A_SECOND, message.type() == Type.PONG));
            probes.probeCandidates(now);
        }
        if (now.mono() < settledAt) {
            message.leases().forEach((id, lease) -> members.takeLease(id, lease, now.mono()));
        }
        boolean wasNew =
                body.localData() != null && replica.merge(body.localData(), message.type() != Type.SYNC, skipped, now);
        if (message.type() == Type.SYNC && body.digests() != null) {
            if (body.prefix().isEmpty() && sync.compare(source, body, now.mono())) {
                handover.arrived();
            }
            outbox.send(source, sync.response(body));
        } else if (message.type() == Type.SYNC) {
            hasSkipped |= skipped.stream().anyMatch(skip -> skip.reason() == Reason.ENTRY_FUTURE);
            takeResponse(message, wasNew);
        }
    }

    private void takeResponse(Message response, boolean wasNew) {
        if (!sync.received(response.address(), response.body(), wasNew, isSlow(response), now.mono())) {
            return;
        }
        hasSkipped = false;
        if (isAhead && !isFuture(response.timestamp())) {
            // Otherwise this clock may be slow, or a writer may still have newer entries.
            boolean isRight = !isFuture(Math.max(updated + now.mono() - started, members.latestClock(now.mono())));
            replica.writeAgain(isRight, now);
        }
    }

    /**
     * Whether this node skips the entries of others because its clock is slow. That of the sender
     * of a response can be slow, too (MGP1-REC-006, MGP1-REC-011).
     */
    private boolean isSlow(Message response) {
        return isFuture(response.timestamp())
                || hasSkipped && isFuture(Math.max(response.updated(), members.latestClock(now.mono())));
    }

    private boolean isFuture(long time) {
        return time > now.wall() + config.get(Parameter.MAX_FUTURE_SKEW);
    }

    private void answer(Message probe, String to, boolean isLong) {
        String pingId = probe.body().pingId();
        if (isLong) {
            sendFull(
                    to,
                    Type.PONG,
                    probe.body().heartbeats(),
                    (heartbeats, entries) -> Body.pong(pingId, config.metadata(), heartbeats, entries));
        } else {
            outbox.send(to, outbox.encode(Type.PONG, Body.pong(pingId, config.metadata(), null, null)));
        }
    }

    /** Warns if a node that should be a member now is none. */
    private void checkRoom(Message message) {
        if (members.get(message.address()) == null) {
            reach.refused(message, now.mono());
        }
    }

    private void heartbeat(String address, long heard, boolean inAnswer) {
        Member member = members.get(address);
        if (member == null) {
            if (inAnswer && !address.equals(config.address()) && members.hasRoom()) {
                probes.addCandidate(address, now.mono());
            }
        } else if (!member.isLive()) {
            if (now.mono() - heard <= config.get(Parameter.SUSPECT_TIMEOUT)) {
                probes.probe(address, now);
            }
        } else if (!member.isUnverified()) {
            member.heard(heard);
        }
    }

    /** Messages of version 0 count without verification: their senders cannot answer (chapter 9). */
    private void receiveLegacy(Message message, List<Skip> skipped) {
        members.heardLegacy(message, now.mono());
        checkRoom(message);
        if (message.type() == Type.PING) {
            outbox.send(
                    message.address(),
                    message.dialect().pong(config.nodeId(), message.body().pingId(), now.wall(), random.token()));
        } else if (message.type() == Type.GOSSIP) {
            replica.merge(message.body().localData(), true, skipped, now);
        }
    }

    private void sendProbe(String address, String pingId) {
        Member member = members.get(address);
        if (member != null && member.isLive() && !member.legacy) {
            sendFull(address, Type.GOSSIP, Map.of(), (heartbeats, entries) -> Body.gossip(pingId, heartbeats, entries));
        } else {
            outbox.send(address, outbox.encode(Type.PING, Body.ping(pingId)));
        }
    }

    /** Sends recent entries, and the heartbeats that are missing or older in {@code received}. */
    private void sendFull(String to, Type type, Map<String, Long> received, Outbox.Full body) {
        long mono = now.mono();
        List<Entry> recent = replica.recent(mono);
        boolean separate = config.keyring() != null && !recent.isEmpty();
        outbox.send(
                to, outbox.encode(type, members.fresher(received, mono), separate ? List.of() : recent, mono, body));
        if (separate && (type == Type.GOSSIP || members.get(to).admitEntries(mono, interval() / 2))) {
            // Entries are not compressed, so heartbeats beside them would not be either (MGP1-SEA-002).
            outbox.send(
                    to,
                    outbox.encode(
                            Type.GOSSIP, List.of(), recent, mono, (none, entries) -> Body.gossip(null, none, entries)));
        }
    }

    /** Does everything that is due. */
    public void tick(Now time) {
        begin(time);
        if (hasLeft()) {
            return;
        }
        long late = now.mono() - timers.get(Timer.CHECK);
        if (late >= 0) {
            timers.put(Timer.CHECK, now.mono() + quarterInterval());
            if (late > interval()) {
                members.postpone(late, now.mono());
                reach.postpone(late);
            }
            check();
        }
        if (now.mono() >= timers.get(Timer.GOSSIP)) {
            timers.put(Timer.GOSSIP, now.mono() + random.around(interval()));
            probes.probeNextMember(now);
        }
        finish();
    }

    private void check() {
        members.check(now.mono());
        probes.repeat(now);
        if (now.mono() >= timers.get(Timer.RECONNECT)) {
            probes.reconnect(now);
            timers.put(Timer.RECONNECT, now.mono() + config.get(Parameter.RECONNECT_INTERVAL));
        }
        if (members.live().isEmpty()) {
            timers.merge(Timer.RECONNECT, now.mono() + interval(), Math::min);
        } else if (members.hasDiedSince(now.mono() - 6 * config.get(Parameter.RECONNECT_INTERVAL))) {
            // Perhaps it is only separated (MGP1-REC-008).
            timers.merge(Timer.RECONNECT, now.mono() + 3 * interval(), Math::min);
        }
        replica.update(now);
        boolean wasAhead = isAhead;
        isAhead = store.mayBeAhead(now.wall());
        if (isAhead && !wasAhead) {
            sync.restart(now.mono());
        }
        // One of the seeds may have run longest, and have entries that the others lack.
        if (sync.isSynchronized() || now.mono() >= exchangesFrom || !probes.isSeedMissing()) {
            sync.tick(now.mono());
        }
        reach.check(!members.live().isEmpty(), sync.isSynchronized(), now.mono());
        if (store.freeEntries() == 0) {
            reach.full(now.mono());
        }
        becomeFirstNode();
    }

    private void finish() {
        if (sync.isSynchronized()) {
            settledAt = Math.min(settledAt, now.mono() + interval());
        }
        if (shown != members.shown()) {
            shown = members.shown();
            visible.setShown(shown);
        }
        if (!hasLeft()) {
            long next = replica.broadcast(now.mono());
            timers.put(Timer.BROADCAST, next);
            if (next == Long.MAX_VALUE && !members.live().isEmpty() && handover.endRound(now.mono())) {
                members.broadcastTargets().forEach(address -> probes.probe(address, now));
            }
        }
    }

    /** When the next tick is due, or {@link #takeEffects}: always later than the last call. */
    public long wake() {
        long due = hasLeft() ? Json.MAX_INTEGER : Collections.min(timers.values());
        return outbox.isEmpty() && events.isEmpty() ? Math.max(now.mono() + 1, due) : now.mono() + 1;
    }

    /**
     * Writes a key.
     *
     * @param registered whether the entry belongs to this node and is visible only while it is a
     *     member
     * @throws RefusedException when the store is full or receivers would skip the entry; the store
     *     is unchanged then
     */
    public void write(Now time, String key, JsonNode value, boolean registered) throws RefusedException {
        begin(time);
        replica.write(key, value, registered, now);
        finish();
    }

    /**
     * Deletes a key.
     *
     * @throws RefusedException when no reader sees it
     */
    public void delete(Now time, String key) throws RefusedException {
        begin(time);
        replica.delete(key, now);
        finish();
    }

    /** The entries that a reader sees. Any thread may read the map, which follows all changes. */
    public NavigableMap<String, Entry> visibleEntries() {
        return visible.byKey();
    }

    /** All entries, with tombstones and hidden registrations. */
    public List<Entry> allEntries() {
        return store.all();
    }

    /** What a node needs to continue after a restart; the same object until something changes. */
    public Snapshot snapshot() {
        String digest = store.digest("");
        List<String> known = members.known();
        if (snapshot == null || !Objects.equals(digest, snapshotDigest) || !known.equals(snapshot.members())) {
            snapshot = new Snapshot(updated, known, store.withoutRegistrations());
            snapshotDigest = digest;
        }
        return snapshot;
    }

    /** Whether others lack entries of this node. To lose none, leave later. */
    public boolean hasUnsentEntries() {
        boolean isWaiting = timers.getOrDefault(Timer.BROADCAST, Long.MAX_VALUE) != Long.MAX_VALUE
                || handover.isUnconfirmed() && !members.live().isEmpty()
                || handover.isRunning() && !members.haveAllLeft();
        return !hasLeft() && (isWaiting || hasSeeds && !probes.hasSettled(now.mono()) && replica.hasRecent(now.mono()));
    }

    /** Sends the last writes of this node again, until answers show that others have them. */
    public void confirmEntries(Now time) {
        begin(time);
        handover.begin();
        finish();
    }

    /** Deletes the registrations of this node, which end with it, before it leaves. */
    public void endRegistrations(Now time) {
        begin(time);
        if (!hasLeft()) {
            replica.endRegistrations(now);
            finish();
        }
    }

    /** Sends a leave message to all members. The machine does nothing afterwards. */
    public void leave(Now time) {
        begin(time);
        if (!hasLeft()) {
            byte[] message = outbox.encode(Type.MEMBERSHIP, Body.EMPTY);
            members.live().forEach(member -> outbox.send(member.address, message));
            timers.clear();
        }
    }

    /** Probes the members with an id; returns whether there is one. */
    public boolean probe(Now time, String id) {
        begin(time);
        List<MemberStatus> named = members.statuses(now).stream()
                .filter(member -> member.id().equals(id))
                .toList();
        named.forEach(member -> probes.probe(member.address(), now));
        return !named.isEmpty();
    }

    /**
     * Replaces the addresses of nodes to join by.
     *
     * @param addresses as in {@link Config#seeds}
     * @param isComplete whether no other seed waits for its address. If there is none but the node
     *     itself then, it is the first of its cluster
     */
    public void setSeeds(Now time, List<String> addresses, boolean isComplete) {
        begin(time);
        if (addresses != null) {
            List<String> others = addresses.stream()
                    .filter(address -> !address.equals(config.address()))
                    .toList();
            probes.setSeeds(others, now);
            hasSeeds = !isComplete || !others.isEmpty();
            becomeFirstNode();
        }
    }

    /** Without seeds and members, this node is the first of its cluster: it has all entries. */
    private void becomeFirstNode() {
        if (!hasSeeds && members.live().isEmpty() && now.mono() >= firstNodeAfter) {
            sync.reportSynchronized();
            settledAt = Math.min(settledAt, now.mono() + interval());
        }
    }

    /** The datagrams to send and the events since the last call of this method. */
    public Effects takeEffects() {
        Effects effects = new Effects(outbox.take(), List.copyOf(events));
        events.clear();
        return effects;
    }

    /** Whether there is a member at an address, DEAD or not. */
    public boolean isMember(String address) {
        return members.get(address) != null;
    }

    /** Whether there is an ALIVE member at an address. */
    public boolean isAlive(String address) {
        return isMember(address) && members.get(address).state() == State.ALIVE;
    }

    /** Counts a datagram from a non-member that was dropped unread. */
    public void dropUnread() {
        counters.add(Reason.SENDER_UNKNOWN);
    }

    /** The digest of a prefix (chapter 8), or null if there is no entry below it. */
    public String digest(String prefix) {
        return store.digest(prefix);
    }

    /**
     * Whether the store is loaded, and the writers of its registrations had time to answer: until
     * then, readers do not see them.
     */
    public boolean isLoaded() {
        boolean isComplete = sync.isSynchronized() && !probes.hasCandidates() && !visible.hideRegistrations();
        return isComplete || now.mono() >= settledAt;
    }

    /** A copy of the state at the last call. */
    public Status status() {
        MemberStatus self = new MemberStatus(
                config.nodeId(), config.address(), State.ALIVE, updated, config.metadata(), now.wall());
        return new Status(
                self,
                members.statuses(now),
                store.freeEntries(),
                counters.byCode(),
                counters.acceptedByKey(),
                sync.isSynchronized());
    }
}
