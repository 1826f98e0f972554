package mumbai.gossip.protocol;

import java.util.Iterator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.BiConsumer;
import java.util.function.Consumer;
import java.util.function.Predicate;
import mumbai.gossip.config.Parameter;
import mumbai.gossip.wire.Address;
import mumbai.gossip.wire.Message;

/** Decides which addresses to probe, and keeps the probes that wait for an answer. */
final class Probes {
    /** Above this, the oldest probes are forgotten: a flood must not fill the memory. */
    private static final int MAX_REMEMBERED = 65_536;

    private static final int CANDIDATES_AT_ONCE = 32;
    private static final long REPORT_INTERVAL = 60_000;

    /** A probe that was sent. */
    record Probe(String address, Now sent) {}

    private final Config config;
    private final Members members;
    private final Randomness random;
    private final BiConsumer<String, String> sender;
    private final Consumer<Event> events;
    /** Addresses that answers named, with the time, and in the order of their last probe. */
    private final Map<String, Long> candidates = new LinkedHashMap<>();
    /** Seeds with the time at which it is reported that they do not answer. */
    private final Map<String, Long> seeds = new LinkedHashMap<>();

    private final Map<String, Probe> unanswered = new LinkedHashMap<>();
    /** Addresses and hosts with the time of their last probe, oldest first. */
    private final Map<String, Long> lastProbe = new LinkedHashMap<>();

    private boolean joined;
    /** When a member first accepted this node. */
    private long joinedAt;

    /** {@code sender} sends a probe to an address (first argument) with a ping id (second). */
    Probes(
            Config config,
            Members members,
            Randomness random,
            BiConsumer<String, String> sender,
            Consumer<Event> events) {
        this.config = config;
        this.members = members;
        this.random = random;
        this.sender = sender;
        this.events = events;
    }

    /** Replaces the addresses of nodes to join by, and probes the new ones. */
    void setSeeds(List<String> addresses, Now now) {
        seeds.keySet().retainAll(addresses);
        long answerDue = now.mono() + config.get(Parameter.FAILURE_TIMEOUT);
        for (String address : addresses) {
            if (seeds.putIfAbsent(address, answerDue) == null) {
                probe(address, now);
            }
        }
    }

    /** Whether a seed is not a live member. */
    boolean isSeedMissing() {
        return seeds.keySet().stream().anyMatch(seed -> !members.isLive(seed));
    }

    void addCandidate(String address, long now) {
        if (candidates.size() < config.get(Parameter.MAX_MEMBERS) || candidates.containsKey(address)) {
            candidates.put(address, now);
        }
    }

    /** Whether an address was probed with this ping id. */
    boolean isOpen(String pingId, String address) {
        return unanswered.containsKey(pingId)
                && unanswered.get(pingId).address().equals(address);
    }

    /** The probe that a PONG answers, or null; each has one answer (MGP1-LIV-004). */
    Probe take(String pingId, String source, long now) {
        Probe probe = unanswered.remove(pingId);
        return probe != null && probe.address().equals(source) && !isExpired(probe, now) ? probe : null;
    }

    /** Notes that an address answered. */
    void answered(Message answer, long now) {
        candidates.remove(answer.address());
        seeds.replace(answer.address(), Long.MAX_VALUE);
        if (!joined && answer.body().heartbeats() != null) {
            joined = true;
            joinedAt = now;
        }
    }

    /**
     * Whether members had time to accept this node: until then, they ignore its entries. The GOSSIP
     * after that repeats them.
     */
    boolean hasSettled(long now) {
        return joined && now - joinedAt >= 2 * config.get(Parameter.GOSSIP_INTERVAL);
    }

    /** Sends the probes that are due every half gossip interval. */
    void repeat(Now now) {
        long quiet = config.get(Parameter.SUSPECT_TIMEOUT) - config.halfInterval();
        for (Member member : members.live()) {
            if (member.silence(now.mono()) > quiet || member.isUnverified()) {
                probe(member.address, now);
            }
        }
        if (!joined) {
            seeds.keySet().forEach(seed -> probe(seed, now));
        }
        seeds.entrySet().stream().filter(seed -> now.mono() >= seed.getValue()).forEach(seed -> {
            seed.setValue(now.mono() + REPORT_INTERVAL);
            events.accept(new Event.SeedSilent(seed.getKey()));
        });
        probeCandidates(now);
    }

    /** Whether a candidate has not answered yet. */
    boolean hasCandidates() {
        return !candidates.isEmpty();
    }

    /** Probes as many candidates as allowed (MGP1-LIV-015). */
    void probeCandidates(Now now) {
        candidates.values().removeIf(named -> now.mono() - named > config.get(Parameter.FAILURE_TIMEOUT));
        long probed = candidates.keySet().stream()
                .filter(address -> isPaused(address, now.mono()))
                .count();
        for (String address : List.copyOf(candidates.keySet())) {
            if (probed < CANDIDATES_AT_ONCE && probe(address, now)) {
                probed++;
                candidates.put(address, candidates.remove(address));
            }
        }
    }

    /** Probes the seeds that are not live members, and one DEAD or remembered address. */
    void reconnect(Now now) {
        seeds.keySet().stream().filter(seed -> !members.isLive(seed)).forEach(seed -> probe(seed, now));
        String address = members.randomDeadOrRemembered();
        if (address != null) {
            probe(address, now);
        }
    }

    void probeNextMember(Now now) {
        Member next = members.nextInTurn();
        if (next != null) {
            send(next.address, now);
        }
    }

    /** Probes an address, unless its node speaks version 0 (MGP1-LEG-006). */
    boolean probe(String address, Now now) {
        Member member = members.get(address);
        return (member == null || !member.legacy) && probeSender(address, now);
    }

    /**
     * Probes the address of a version 1 message, unless the limits of chapter 7 forbid it; returns
     * whether it did.
     */
    boolean probeSender(String address, Now now) {
        String host = Address.host(address);
        // One host can have any number of ports, so an attacker could name them all (MGP1-DIS-006).
        boolean limitsHost = !members.hasHost(host) && !seeds.containsKey(address);
        if (address.equals(config.address())
                || isPaused(address, now.mono())
                || limitsHost && isPaused(host, now.mono())) {
            return false;
        }
        startPause(address, now.mono());
        if (limitsHost) {
            startPause(host, now.mono());
        }
        send(address, now);
        return true;
    }

    private void send(String address, Now now) {
        String pingId = random.token();
        unanswered.put(pingId, new Probe(address, now));
        forget(unanswered.values().iterator(), unanswered.size(), probe -> isExpired(probe, now.mono()));
        sender.accept(address, pingId);
    }

    private boolean isExpired(Probe probe, long now) {
        return now - probe.sent().mono() > config.get(Parameter.FAILURE_TIMEOUT);
    }

    /** Whether an address or host was probed within half a gossip interval (MGP1-DIS-005). */
    private boolean isPaused(String addressOrHost, long now) {
        Long last = lastProbe.get(addressOrHost);
        return last != null && now - last < config.halfInterval();
    }

    private void startPause(String addressOrHost, long now) {
        lastProbe.remove(addressOrHost);
        lastProbe.put(addressOrHost, now);
        forget(lastProbe.values().iterator(), lastProbe.size(), last -> now - last >= config.halfInterval());
    }

    private static <T> void forget(Iterator<T> oldestFirst, int size, Predicate<T> isExpired) {
        for (int left = size; oldestFirst.hasNext(); left--) {
            if (!isExpired.test(oldestFirst.next()) && left <= MAX_REMEMBERED) {
                return;
            }
            oldestFirst.remove();
        }
    }
}
