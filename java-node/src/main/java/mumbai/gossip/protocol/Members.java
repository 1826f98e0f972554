package mumbai.gossip.protocol;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.Deque;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Consumer;
import java.util.stream.Collectors;
import mumbai.gossip.config.Parameter;
import mumbai.gossip.protocol.Status.MemberStatus;
import mumbai.gossip.wire.Address;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.Message;

/** The members, and the addresses of removed ones. */
final class Members {
    private static final int NEIGHBOURS_ON_EACH_SIDE = 2;
    private static final Comparator<Member> RING =
            Comparator.comparing(Member::id).thenComparing(member -> member.address);

    private final Config config;
    private final long updated;
    private final Randomness random;
    private final Consumer<Event> events;
    private final Map<String, Member> members = new HashMap<>();
    private final Map<String, Integer> hosts = new HashMap<>();
    private final Map<String, Long> remembered = new LinkedHashMap<>();
    private final Deque<Member> turns = new ArrayDeque<>();
    /** Members that messages may be sent to, in the order of the ring; null after a change. */
    private List<Member> live;
    /** The registrations of lost members that readers still see, by id. */
    private final Map<String, Lease> leases = new HashMap<>();
    /** See {@link #shown}; null after a change. */
    private Map<String, Long> shown;
    /** The live members to which {@link #shown} belongs. */
    private List<Member> shownOf;

    /** Until when, and from which timestamp on, readers see registrations without their writer. */
    private record Lease(long until, long from) {}

    /** {@code updated} is that of the node itself. */
    Members(Config config, long updated, Randomness random, Consumer<Event> events) {
        this.config = config;
        this.updated = updated;
        this.random = random;
        this.events = events;
    }

    /** The member at an address, or null. */
    Member get(String address) {
        return members.get(address);
    }

    List<MemberStatus> statuses(Now now) {
        return members.values().stream().map(member -> member.status(now)).toList();
    }

    /** Whether there is a member at an address that is not DEAD. */
    boolean isLive(String address) {
        return members.containsKey(address) && members.get(address).isLive();
    }

    /**
     * The writers whose registrations readers see, by id, each with their least timestamp
     * (chapter 18). A change gives a new map.
     */
    Map<String, Long> shown() {
        if (shown == null || shownOf != live()) {
            shownOf = live();
            shown = new HashMap<>();
            leases.forEach((id, lease) -> shown.put(id, lease.from()));
            shownOf.forEach(member -> shown.merge(member.id(), member.shownFrom, Math::min));
            shown.put(config.nodeId(), 0L);
        }
        return shown;
    }

    /** Registrations of an earlier start stay only for the lease of that one (MGP1-LEA-002). */
    private long shownFrom(Member before, Message answer) {
        if (answer.lease() == 0) {
            return 0;
        }
        boolean isSame = before != null
                && before.id().equals(answer.senderId())
                && (before.updated() == answer.updated() || before.isLive() && before.lease() > 0);
        if (isSame) {
            return before.shownFrom;
        }
        Lease left = leases.get(answer.senderId());
        return left == null ? answer.updated() : left.from();
    }

    /** The leases of the writers of the registrations among these entries (MGP1-LEA-004). */
    Map<String, Message.Lease> leases(List<Entry> entries, long now) {
        Set<String> writers = entries.stream()
                .filter(Entry::registered)
                .map(Entry::sourceNode)
                .collect(Collectors.toSet());
        Map<String, Message.Lease> found = new HashMap<>();
        if (!writers.isEmpty()) {
            leases.forEach((id, lease) -> found.put(id, new Message.Lease(lease.until() - now, lease.from())));
            live().forEach(member -> found.put(member.id(), new Message.Lease(member.lease(), member.shownFrom)));
            found.entrySet()
                    .removeIf(item ->
                            !writers.contains(item.getKey()) || item.getValue().left() <= 0);
        }
        return found;
    }

    /** Shows the registrations of a writer as another node does (MGP1-LEA-005). */
    void takeLease(String id, Message.Lease lease, long now) {
        Member member =
                live().stream().filter(live -> live.id().equals(id)).findFirst().orElse(null);
        if (member != null) {
            member.shownFrom = Math.min(member.shownFrom, lease.from());
        } else if (leases.size() < config.get(Parameter.MAX_MEMBERS)) {
            leases.putIfAbsent(
                    id,
                    new Lease(now + Math.min(lease.left(), config.get(Parameter.TOMBSTONE_RETENTION)), lease.from()));
        }
        shown = null;
    }

    /** The wall clock of this node at its start. */
    long ownUpdated() {
        return updated;
    }

    /** Whether there is a member with that host. */
    boolean hasHost(String host) {
        return hosts.containsKey(host);
    }

    /** Whether a member became DEAD after that time. */
    boolean hasDiedSince(long time) {
        return members.size() > live().size()
                && members.values().stream().anyMatch(member -> !member.isLive() && member.deadSince() > time);
    }

    /** The latest time that the wall clock of a live member shows. */
    long latestClock(long now) {
        return live().stream()
                .filter(member -> !member.legacy)
                .mapToLong(member -> member.wall(now))
                .max()
                .orElse(0);
    }

    /** Whether no member can return: one that is DEAD and has not left may only be separated. */
    boolean haveAllLeft() {
        return members.values().stream().allMatch(member -> member.legacy || member.isUnverified());
    }

    /** Whether a new member would find room, if necessary in place of a DEAD one. */
    boolean hasRoom() {
        return live().size() < config.get(Parameter.MAX_MEMBERS);
    }

    /** Applies an answer: the only way to become a member or to come back (MGP1-LIV-003). */
    void answered(Message answer, Now probed, Now now) {
        Member member = members.get(answer.address());
        if (member != null && member.legacy) {
            remove(member, now.mono());
            member = null;
        }
        long from = shownFrom(member, answer);
        if (member == null) {
            member = add(answer, now.mono());
            if (member == null) {
                return;
            }
        } else if (member.updated() != answer.updated()) {
            events.accept(new Event.Restarted(answer.senderId(), answer.address()));
        }
        State before = member.state();
        String idBefore = member.id();
        member.answered(answer, probed.mono(), now.mono());
        live = idBefore.equals(member.id()) ? live : null;
        if (leases.remove(member.id()) != null || member.shownFrom != from) {
            member.shownFrom = from;
            shown = null;
        }
        if (idBefore.equals(member.id())) {
            changed(member, before);
        } else {
            // Another node has taken the address of a lost one.
            events.accept(new Event.MemberChanged(idBefore, member.address, before, null));
            changed(member, null);
        }
        if (member.id().equals(config.nodeId())) {
            report(member, new Event.IdConflict(member.address), now.mono());
        }
        long behind = answer.timestamp() - probed.wall();
        long ahead = answer.timestamp() - now.wall();
        if (Math.max(-behind, ahead) > config.get(Parameter.CLOCK_WARNING)) {
            report(member, new Event.ClockSkew(member.id(), member.address, behind < 0 ? behind : ahead), now.mono());
        }
    }

    private void report(Member member, Event event, long now) {
        if (member.mayReport(event.getClass(), now)) {
            events.accept(event);
        }
    }

    /** Lists the sender of a message of version 0 (MGP1-LEG-004). */
    void heardLegacy(Message message, long now) {
        Member member = members.get(message.address());
        if (member == null) {
            add(message, now);
        } else if (member.legacy) {
            State before = member.state();
            member.heardLegacy(message, now);
            changed(member, before);
        }
    }

    /** Updates all states, and removes members that have been DEAD for long. */
    void check(long now) {
        List<Member> over = new ArrayList<>();
        for (Member member : members.values()) {
            State before = member.state();
            member.check(config, now);
            // Any host can answer, and claim any lease.
            boolean hasRoom = leases.size() < config.get(Parameter.MAX_MEMBERS);
            if (before != State.DEAD && !member.isLive() && member.lease() > 0 && hasRoom) {
                long lease = Math.min(member.lease(), config.get(Parameter.TOMBSTONE_RETENTION));
                leases.put(member.id(), new Lease(now + lease, member.shownFrom));
            }
            changed(member, before);
            if (!member.isLive() && now - member.deadSince() >= config.get(Parameter.DEAD_RETENTION)) {
                over.add(member);
            }
        }
        over.forEach(member -> remove(member, now));
        if (leases.values().removeIf(lease -> lease.until() <= now)) {
            shown = null;
        }
        remembered.values().removeIf(since -> now - since >= config.get(Parameter.REMEMBERED_RETENTION));
    }

    /** Takes the time for which this node was paused out of all silences (MGP1-LIV-013). */
    void postpone(long pause, long now) {
        members.values().forEach(member -> member.postpone(pause, now));
        leases.replaceAll((id, lease) -> new Lease(lease.until() + pause, lease.from()));
    }

    /** The members that messages are sent to, ordered by id and address. */
    List<Member> live() {
        if (live == null) {
            live = new ArrayList<>();
            for (Member member : members.values()) {
                if (member.isLive() && !member.legacy) {
                    live.add(member);
                }
            }
            live.sort(RING);
        }
        return live;
    }

    /** The ALIVE members whose heartbeats are missing or older in {@code received}. */
    List<Member> fresher(Map<String, Long> received, long now) {
        List<Member> fresher = new ArrayList<>();
        for (Member member : live()) {
            if (member.state() == State.ALIVE
                    && member.age(now) < received.getOrDefault(member.address, Long.MAX_VALUE)) {
                fresher.add(member);
            }
        }
        return fresher;
    }

    /** The next member to probe, or null: all in random order, then again (MGP1-DIS-001). */
    Member nextInTurn() {
        turns.removeIf(member -> !member.isLive() || members.get(member.address) != member);
        if (turns.isEmpty()) {
            List<Member> shuffled = new ArrayList<>(live());
            for (int i = shuffled.size(); i > 1; i--) {
                Collections.swap(shuffled, i - 1, random.below(i));
            }
            turns.addAll(shuffled);
        }
        return turns.poll();
    }

    /** A random ALIVE member, or null; the one to {@code avoid} only when there is no other. */
    Member randomAlive(String avoid) {
        List<Member> choice = alive(avoid);
        return choice.isEmpty() ? null : choice.get(random.below(choice.size()));
    }

    /** The longest-running ALIVE member, or null; not {@code avoid} if possible. */
    Member oldestAlive(String avoid) {
        return alive(avoid).stream()
                .min(Comparator.comparingLong(Member::updated))
                .orElse(null);
    }

    /** Whether a member started before this node and each other ALIVE one (MGP1-REC-014). */
    boolean hasOutlivedAll(String address, long ownStart) {
        Member member = get(address);
        return member != null
                && member.started() < ownStart
                && live().stream()
                        .allMatch(other ->
                                other == member || other.state() != State.ALIVE || other.started() > member.started());
    }

    private List<Member> alive(String avoid) {
        List<Member> alive =
                live().stream().filter(member -> member.state() == State.ALIVE).toList();
        List<Member> others =
                alive.stream().filter(member -> !member.address.equals(avoid)).toList();
        return others.isEmpty() ? alive : others;
    }

    /** A random address that is DEAD or remembered, or null. */
    String randomDeadOrRemembered() {
        List<String> gone = deadOrRemembered();
        return gone.isEmpty() ? null : gone.get(random.below(gone.size()));
    }

    private List<String> deadOrRemembered() {
        List<String> gone = new ArrayList<>(remembered.keySet());
        for (Member member : members.values()) {
            if (!member.isLive() && !member.legacy) {
                gone.add(member.address);
            }
        }
        return gone;
    }

    /** The addresses of all live members, then of DEAD and removed ones. */
    List<String> known() {
        List<String> known = new ArrayList<>();
        live().forEach(member -> known.add(member.address));
        known.addAll(deadOrRemembered());
        return known;
    }

    /** Remembers a member of an earlier run like a removed one. */
    void remember(String address, long now) {
        if (remembered.size() < config.get(Parameter.MAX_MEMBERS)) {
            remembered.put(address, now);
        }
    }

    /** The receivers of a broadcast: neighbours on the ring and random others (MGP1-DIS-003). */
    Set<String> broadcastTargets() {
        List<Member> ring = live();
        int fanout = (int) config.get(Parameter.FANOUT);
        Set<String> targets = new LinkedHashSet<>();
        if (ring.size() <= fanout + 2 * NEIGHBOURS_ON_EACH_SIDE) {
            ring.forEach(member -> targets.add(member.address));
            return targets;
        }
        int place = 0;
        while (place < ring.size() && isBefore(ring.get(place))) {
            place++;
        }
        for (int i = -NEIGHBOURS_ON_EACH_SIDE; i < NEIGHBOURS_ON_EACH_SIDE; i++) {
            targets.add(ring.get(Math.floorMod(place + i, ring.size())).address);
        }
        while (targets.size() < fanout + 2 * NEIGHBOURS_ON_EACH_SIDE) {
            targets.add(ring.get(random.below(ring.size())).address);
        }
        return targets;
    }

    /** Whether this node is the holder of its id (MGP1-LIV-022). */
    boolean holdsOwnId() {
        return live().stream()
                .noneMatch(member -> member.id().equals(config.nodeId())
                        && (member.updated() < updated
                                || member.updated() == updated && member.address.compareTo(config.address()) < 0));
    }

    private boolean isBefore(Member member) {
        int order = member.id().compareTo(config.nodeId());
        return order < 0 || order == 0 && member.address.compareTo(config.address()) < 0;
    }

    /** A new member; null when the list is full of live members. */
    private Member add(Message first, long now) {
        long most = config.get(Parameter.MAX_MEMBERS);
        if (members.size() >= most) {
            members.values().stream()
                    .filter(member -> !member.isLive())
                    .min(Comparator.comparingLong(Member::deadSince))
                    .ifPresent(longestDead -> remove(longestDead, now));
        }
        if (members.size() >= most) {
            return null;
        }
        Member member = new Member(first, now);
        members.put(member.address, member);
        hosts.merge(Address.host(member.address), 1, Integer::sum);
        remembered.remove(member.address);
        changed(member, null);
        return member;
    }

    private void remove(Member member, long now) {
        members.remove(member.address);
        hosts.computeIfPresent(Address.host(member.address), (host, count) -> count == 1 ? null : count - 1);
        if (!member.legacy) {
            remembered.put(member.address, now);
            if (remembered.size() > config.get(Parameter.MAX_MEMBERS)) {
                remembered.remove(remembered.keySet().iterator().next());
            }
        }
        live = null;
        events.accept(new Event.MemberChanged(member.id(), member.address, member.state(), null));
    }

    private void changed(Member member, State before) {
        if (member.state() != before) {
            live = before == null || before == State.DEAD || !member.isLive() ? null : live;
            events.accept(new Event.MemberChanged(member.id(), member.address, before, member.state()));
        }
    }
}
