package mumbai.gossip.protocol;

import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import mumbai.gossip.wire.Address;
import mumbai.gossip.wire.Message;
import org.jspecify.annotations.Nullable;

/**
 * Who has the store, and who may found the cluster if nobody has it (chapter 8).
 *
 * <ul>
 *   <li>A node <em>has the store</em> once it has synced with a member that had it, or has <em>founded</em> the
 *       cluster.
 *   <li>Until then, its answers name the seed that it <em>awaits</em> in the field {@code loading}.
 *   <li>It is <em>stranded</em> while no live member has the store either.
 *   <li>A <em>mute</em> member is ALIVE but responds to no SYNC. Nobody can load from it, so it counts like a silent
 *       node.
 * </ul>
 */
final class Founding {
    /** A member that is briefly unreachable can miss one whole exchange and still be ALIVE, but not two. */
    private static final int MUTE_AFTER_EXCHANGES = 2;

    private final NodeState node;
    /** The members of the previous run. */
    private final Set<String> earlierMembers;
    /** The address that each seed advertises, which may not be the one by which this node names it. */
    private final Map<String, String> aliases = new HashMap<>();
    /** How many exchanges in a row each member has left without any response, although it was ALIVE. */
    private final Map<String, Integer> ignoredExchanges = new HashMap<>();
    /** The seeds whose names have not resolved yet, as the user gave them. */
    private List<String> unresolvedSeeds = List.of();
    /** Whether the node has ever been among its own seeds. */
    private boolean isOwnSeed;

    Founding(NodeState node, List<String> earlierMembers) {
        this.node = node;
        this.earlierMembers = Set.copyOf(earlierMembers);
    }

    void markOwnSeed() {
        isOwnSeed = true;
    }

    void setUnresolvedSeeds(List<String> names) {
        unresolvedSeeds = List.copyOf(names);
    }

    /** Returns the addresses that the seeds advertise. */
    private List<String> seeds() {
        return node.probes.seeds().stream()
                .map(seed -> aliases.getOrDefault(seed, seed))
                .toList();
    }

    /** Even from another source, which rejects a PONG, its {@code pingId} shows which node a seed is. */
    void learnAlias(Message pong) {
        String probed = node.probes.target(pong.body().pingId());
        if (!node.hasStore() && probed != null && node.probes.seeds().contains(probed)) {
            aliases.put(probed, pong.address());
        }
    }

    /**
     * Returns the {@code loading} field: the lowest ALIVE seed that is not mute, or this node if there is none. It is
     * null once the node has the store.
     */
    @Nullable
    String awaited() {
        if (node.hasStore()) {
            return null;
        }
        return seeds().stream()
                .filter(seed -> node.members.state(seed) == State.ALIVE && !isMute(seed))
                .min(Comparator.naturalOrder())
                .orElse(node.config.address());
    }

    /** Returns whether a member has the store, and is not mute. */
    boolean offersStore(String member) {
        return node.members.awaitedBy(member) == null && !isMute(member);
    }

    /** Sorts the members with the store first, and the mute ones last. */
    Comparator<String> partnerOrder() {
        return Comparator.comparing(this::isMute).thenComparing(member -> !offersStore(member));
    }

    /** Returns whether this node lacks the store, and no live member offers it. */
    boolean isStranded() {
        return !node.hasStore() && node.members.live().stream().noneMatch(member -> offersStore(member.address));
    }

    /** Returns whether this node and a live member both lack the store, so that silent seeds must be found soon. */
    boolean mayBeNewCluster() {
        return !node.hasStore() && node.members.live().stream().anyMatch(member -> member.awaited() != null);
    }

    /** Returns whether it is too early for a loading node to found the cluster. */
    private boolean isLooking() {
        return node.bootstrap instanceof Bootstrap.Loading loading
                && node.mono().isBefore(loading.foundsAfter());
    }

    /**
     * Returns the seed to load from although it lacks the store, if seeds await each other in a circle with this node.
     * They are a new cluster. A node that only joins through another is in no circle, and gets null.
     */
    @Nullable
    String coFounder() {
        String own = node.config.address();
        String seed = awaited();
        if (own.equals(seed) || isLooking() || !isStranded()) {
            return null;
        }

        // Each step is taken only once, because the chain may end in a circle without this node.
        Set<String> visited = new HashSet<>();
        String step = seed;
        while (step != null && node.members.isLive(step) && !visited.contains(step)) {
            visited.add(step);
            step = node.members.awaitedBy(step);
        }
        return own.equals(step) ? seed : null;
    }

    /**
     * Returns whether this node's only other seed is gone, and a member on another host awaits this node.
     *
     * <p>A program on this host would answer even while the host is cut off. A node that is not among its own seeds
     * may be a worker through which a job joins, so it counts only the members of its previous run.
     */
    private boolean isLastSeed() {
        String own = node.config.address();
        int otherSeeds = node.probes.seeds().size() + unresolvedSeeds.size();
        if (otherSeeds > 1 || !node.isSynchronized() || !own.equals(awaited())) {
            return false;
        }

        return node.members.alive(/* avoid= */ null).stream()
                .filter(member -> own.equals(member.awaited()))
                .filter(member -> !Address.host(member.address).equals(Address.host(own)))
                .anyMatch(member -> isOwnSeed || earlierMembers.contains(member.address));
    }

    /** A node without seeds and members starts a new cluster, so it has nothing to load. */
    void startAloneIfFirst() {
        boolean seeksEarlierMembers = !earlierMembers.isEmpty() && isLooking();
        if (node.hasSeeds || !node.members.isAlone() || seeksEarlierMembers) {
            return;
        }

        node.setSynchronized();
        node.setHasStore();
        node.updateReadiness();
    }

    boolean isMute(String member) {
        return ignoredExchanges.getOrDefault(member, 0) >= MUTE_AFTER_EXCHANGES;
    }

    /** Gives a member another chance, because it has responded, restarted or come back. */
    void unmute(String member) {
        ignoredExchanges.remove(member);
    }

    /** Counts an exchange that is about to be abandoned without any response, if its partner is ALIVE. */
    void noteMutePartner() {
        String partner = node.sync.unresponsivePartner(node.mono());
        if (!node.hasStore() && partner != null && node.members.state(partner) == State.ALIVE) {
            ignoredExchanges.merge(partner, 1, Integer::sum);
        }
    }

    /** While the node is stranded, founds the cluster or keeps asking the seed that it awaits. */
    void lookForStore() {
        if (!isStranded()) {
            return;
        }

        // Version 0 has no SYNC, so a node can only take what such members send.
        boolean needsNoSeed = !node.hasSeeds || node.members.hasLiveLegacyMember();
        if (!isLooking() && (needsNoSeed || isLastSeed())) {
            node.setHasStore();
            return;
        }

        String seed = awaited();
        if (seed != null && !seed.equals(node.config.address())) {
            node.probes.probe(seed, node.now());
            if (!node.sync.isRunning() && coFounder() != null) {
                node.sync.prefer(seed, node.mono());
            }
        }
    }

    /** Names the seeds that a stranded node waits for, and the way out. */
    Optional<String> explainWait() {
        // Nodes that have found each other may be about to found the cluster.
        boolean isEarly = isLooking() && !node.members.isAlone();
        if (isEarly || !isStranded()) {
            return Optional.empty();
        }

        List<String> seeds = seeds();
        List<String> silent = new ArrayList<>(seeds);
        silent.removeIf(seed -> node.members.isLive(seed) && !isMute(seed));
        silent.addAll(unresolvedSeeds);

        if (!silent.isEmpty()) {
            String advice =
                    "start one of them, or check that it is reachable with the same cluster name and encryption key";
            return Optional.of(describeWait(silent, advice));
        }
        if (!seeds.isEmpty()) {
            return Optional.of(describeWait(seeds, "they are waiting too, so see their logs"));
        }
        return Optional.empty();
    }

    private static String describeWait(List<String> seeds, String advice) {
        return "no member has the cluster's entries, so this node waits for its seeds (" + String.join(", ", seeds)
                + "): " + advice + "; if the whole cluster was down, you can instead restart one node without seeds";
    }
}
