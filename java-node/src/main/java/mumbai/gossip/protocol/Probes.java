package mumbai.gossip.protocol;

import java.util.Collections;
import java.util.Iterator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.function.BiConsumer;
import java.util.function.Consumer;
import java.util.function.Predicate;
import java.util.stream.Stream;
import mumbai.gossip.config.Parameter;
import mumbai.gossip.wire.Address;
import mumbai.gossip.wire.Message;
import org.jspecify.annotations.Nullable;

/**
 * Decides which addresses to probe, and keeps the probes that wait for an answer.
 *
 * <p>A <em>candidate</em> is an address that may belong to a member, because a peer's answer or the previous run named
 * it. A probe is <em>open</em> until it is answered or forgotten. Most probes start a <em>pause</em> of half a gossip
 * interval, which holds back further probes of that address (MGP1-DIS-005).
 */
final class Probes {
    /** The limit for open probes, and for pauses. The oldest are forgotten, so that a flood cannot fill the memory. */
    private static final int MAX_REMEMBERED = 65_536;

    private static final int CANDIDATES_AT_ONCE = 32;
    private static final long SEED_REPORT_PAUSE_MS = 60_000;

    /** A probe that was sent. */
    record Probe(String address, Clocks sent) {}

    private final Config config;
    private final Members members;
    private final Randomness random;
    private final BiConsumer<String, String> sender;
    private final Consumer<Event> events;
    /** When an answer last named each address, with the least recently probed address first. */
    private final Map<String, Mono> candidates = new LinkedHashMap<>();
    /** The seeds, and when to report each as silent. */
    private final Map<String, Mono> seeds = new LinkedHashMap<>();

    /** The open probes by ping id, oldest first. */
    private final Map<String, Probe> unanswered = new LinkedHashMap<>();
    /** Addresses and hosts with the time of their last probe, oldest first. */
    private final Map<String, Mono> lastProbe = new LinkedHashMap<>();

    /** Whether a peer has answered with heartbeats, which it only sends to members (MGP1-LIV-014). */
    private boolean hasJoined;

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

    /** Replaces the seeds. New seeds are probed until a peer accepts this node (MGP1-LIV-014). */
    void setSeeds(List<String> addresses, Clocks now) {
        seeds.keySet().retainAll(addresses);
        Mono answerDue = now.mono().plus(config.get(Parameter.FAILURE_TIMEOUT));
        for (String address : addresses) {
            if (members.isLive(address)) {
                // A live member has already answered, so it is neither probed nor reported as silent.
                seeds.put(address, Mono.NEVER);
            } else if (!seeds.containsKey(address)) {
                seeds.put(address, answerDue);
                hasJoined = false;
                probe(address, now);
            }
        }
    }

    /** Returns the seeds other than this node. */
    Set<String> seeds() {
        return Collections.unmodifiableSet(seeds.keySet());
    }

    /** Returns whether any seed is not a live member. */
    boolean isSeedMissing() {
        return seeds.keySet().stream().anyMatch(seed -> !members.isLive(seed));
    }

    void addCandidate(String address, Mono now) {
        if (candidates.size() < config.get(Parameter.MAX_MEMBERS) || candidates.containsKey(address)) {
            candidates.put(address, now);
        }
    }

    /** Returns the address that was probed with this ping id, or null. */
    @Nullable
    String target(String pingId) {
        Probe probe = unanswered.get(pingId);
        return probe == null ? null : probe.address();
    }

    /** Closes and returns the probe that a PONG answers, or null. A probe has only one answer (MGP1-LIV-004). */
    @Nullable
    Probe take(String pingId, String source, Mono now) {
        Probe probe = unanswered.remove(pingId);
        if (probe == null || !probe.address().equals(source) || isExpired(probe, now)) {
            return null;
        }
        return probe;
    }

    /** Records an answer. Its sender is no longer a candidate, and is never reported as a silent seed. */
    void answered(Message answer) {
        candidates.remove(answer.address());
        seeds.replace(answer.address(), Mono.NEVER);
        if (answer.body().heartbeats() != null) {
            hasJoined = true;
        }
    }

    /** Returns the earliest time at which a live member may be probed, or a seed if there is none. */
    Mono nextAllowed(Mono now) {
        Stream<String> peers = members.isAlone()
                ? seeds.keySet().stream()
                : members.live().stream().map(member -> member.address);
        return peers.map(lastProbe::get)
                .map(last -> last == null ? now : now.max(last.plus(config.halfInterval())))
                .reduce(Mono::min)
                .orElse(now);
    }

    /** Probes silent and unverified members (MGP1-LIV-012), seeds (MGP1-LIV-014) and candidates. */
    void repeat(Clocks now) {
        long quiet = config.get(Parameter.SUSPECT_TIMEOUT) - config.halfInterval();
        for (Member member : members.live()) {
            if (member.silence(now.mono()) > quiet || member.isUnverified()) {
                probe(member.address, now);
            }
        }
        members.earlyProbeTarget(now.mono()).ifPresent(member -> probe(member.address, now));

        if (!hasJoined) {
            seeds.keySet().forEach(seed -> probe(seed, now));
        }
        reportSilentSeeds(now.mono());

        probeCandidates(now);
    }

    private void reportSilentSeeds(Mono now) {
        for (Map.Entry<String, Mono> seed : seeds.entrySet()) {
            if (now.hasReached(seed.getValue())) {
                seed.setValue(now.plus(SEED_REPORT_PAUSE_MS));
                events.accept(new Event.SeedSilent(seed.getKey()));
            }
        }
    }

    /** Returns whether a peer has accepted this node as a member. */
    boolean hasJoined() {
        return hasJoined;
    }

    /** Returns whether any candidate has yet to answer. */
    boolean hasCandidates() {
        return !candidates.isEmpty();
    }

    /** Probes as many candidates as allowed (MGP1-LIV-015). */
    void probeCandidates(Clocks now) {
        candidates.values().removeIf(named -> now.mono().since(named) > config.get(Parameter.FAILURE_TIMEOUT));

        long probed = candidates.keySet().stream()
                .filter(address -> isPaused(address, now.mono()))
                .count();
        for (String address : List.copyOf(candidates.keySet())) {
            if (probed >= CANDIDATES_AT_ONCE) {
                break;
            }

            boolean wasSent = probe(address, now);
            if (wasSent) {
                probed++;
                // Move the address to the end, so that the other candidates get their turn.
                candidates.put(address, candidates.remove(address));
            }
        }
    }

    /** Probes the seeds that are not live members, and one DEAD or remembered address. */
    void reconnect(Clocks now) {
        seeds.keySet().stream().filter(seed -> !members.isLive(seed)).forEach(seed -> probe(seed, now));

        String address = members.randomDeadOrRemembered();
        if (address != null) {
            probe(address, now);
        }
    }

    /** Sends the periodic GOSSIP, to which MGP1-DIS-005 does not apply. */
    void gossipWith(Member member, Clocks now) {
        send(member.address, now);
    }

    /** Probes an address, unless its node speaks version 0 (MGP1-LEG-006). */
    boolean probe(String address, Clocks now) {
        Member member = members.get(address);
        if (member != null && member.legacy) {
            return false;
        }
        return probeV1(address, now);
    }

    /**
     * Probes the address of a version 1 message, unless the limits of chapter 7 forbid it; returns
     * whether it did.
     */
    boolean probeV1(String address, Clocks now) {
        String host = Address.host(address);
        // One host can have any number of ports, so an attacker could name them all (MGP1-DIS-006).
        boolean limitsHost = !members.hasHost(host) && !seeds.containsKey(address);
        boolean mustWait = isPaused(address, now.mono()) || (limitsHost && isPaused(host, now.mono()));
        if (address.equals(config.address()) || mustWait) {
            return false;
        }

        startPause(address, now.mono());
        if (limitsHost) {
            startPause(host, now.mono());
        }
        send(address, now);
        return true;
    }

    /** Opens a probe of a live member for the caller to send. Returns its ping id, unless MGP1-DIS-005 forbids it. */
    Optional<String> tryOpen(String member, Clocks now) {
        if (isPaused(member, now.mono())) {
            return Optional.empty();
        }
        startPause(member, now.mono());
        return Optional.of(open(member, now));
    }

    private void send(String address, Clocks now) {
        sender.accept(address, open(address, now));
    }

    private String open(String address, Clocks now) {
        String pingId = random.token();
        unanswered.put(pingId, new Probe(address, now));
        forget(unanswered.values().iterator(), unanswered.size(), probe -> isExpired(probe, now.mono()));
        return pingId;
    }

    private boolean isExpired(Probe probe, Mono now) {
        return now.since(probe.sent().mono()) > config.get(Parameter.FAILURE_TIMEOUT);
    }

    /** Whether an address or host was probed within half a gossip interval (MGP1-DIS-005). */
    private boolean isPaused(String addressOrHost, Mono now) {
        Mono last = lastProbe.get(addressOrHost);
        return last != null && now.since(last) < config.halfInterval();
    }

    private void startPause(String addressOrHost, Mono now) {
        lastProbe.remove(addressOrHost);
        lastProbe.put(addressOrHost, now);
        forget(lastProbe.values().iterator(), lastProbe.size(), last -> now.since(last) >= config.halfInterval());
    }

    /** Removes the oldest items for as long as they have expired or there are too many. */
    private static <T> void forget(Iterator<T> oldestFirst, int size, Predicate<T> isExpired) {
        for (int left = size; oldestFirst.hasNext(); left--) {
            T oldest = oldestFirst.next();
            if (!isExpired.test(oldest) && left <= MAX_REMEMBERED) {
                return;
            }
            oldestFirst.remove();
        }
    }
}
