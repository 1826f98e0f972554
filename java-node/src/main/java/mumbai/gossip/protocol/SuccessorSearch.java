package mumbai.gossip.protocol;

import java.util.Comparator;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.stream.Stream;
import mumbai.gossip.protocol.Comparison.Peer;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.Message;
import org.jspecify.annotations.Nullable;

/**
 * A stopping node's search for a <em>successor</em>: a peer that shows that it holds what this node
 * holds. It compares the store with one peer at a time.
 */
final class SuccessorSearch {
    /** Requests are retried after this many milliseconds without any response, so a slow peer gets fewer of them. */
    private static final long RETRY = 50;
    /** The search is exhausted when the best peer has stalled this often. */
    private static final int MAX_STALLS = 2;
    /** If a large cluster stops at once, a node does not try every member. */
    private static final int MAX_STOPPING = 16;

    private final Store store;
    private final Set<String> stopping = new HashSet<>();
    private final Map<Peer, Integer> stalls = new HashMap<>();
    private @Nullable Comparison comparison;
    private Mono retryAt = Mono.NEVER;
    private boolean hasFoundMissing;

    SuccessorSearch(Store store) {
        this.store = store;
    }

    /** If there is a successor, it holds the entries from before this time. */
    Optional<Mono> confirmedUntil() {
        return Optional.ofNullable(comparison).filter(Comparison::isComplete).map(complete -> complete.began);
    }

    /** Returns whether there is no successor yet, and a peer is still likely to become one. */
    boolean isRunning() {
        return comparison != null && !comparison.isComplete() && stalls(comparison.peer) < MAX_STALLS;
    }

    /** Returns whether a peer has lacked an entry, and no comparison has been completed since. */
    boolean hasFoundMissing() {
        return hasFoundMissing;
    }

    /** Returns the time of the next retry. */
    Mono wake(Mono now) {
        return now.isBefore(retryAt) ? retryAt : Mono.NEVER;
    }

    /** Returns the comparison with the best peer. It is null without peers. */
    @Nullable
    Comparison advance(Stream<Peer> peers, boolean hasMissingWrites, Mono now) {
        if (comparison != null && now.hasReached(retryAt)) {
            retryAt = now.plus(RETRY);
            if (!comparison.isComplete()) {
                stalls.merge(comparison.peer, comparison.retry() ? 1 : 0, Integer::sum);
            } else if (hasMissingWrites) {
                comparison = null;
            }
        }
        Peer best = peers.min(byRank()).orElse(null);
        if (best == null) {
            comparison = null;
        } else if (comparison == null || !comparison.peer.equals(best)) {
            comparison = new Comparison(store, best, now);
            retryAt = now.plus(RETRY);
        }
        return comparison;
    }

    /** Stopping peers come after all others have stalled. An older peer is less likely to be loading its store. */
    private Comparator<Peer> byRank() {
        return Comparator.<Peer>comparingInt(
                        peer -> stalls(peer) + (stopping.contains(peer.address()) ? MAX_STALLS : 0))
                .thenComparingInt(this::stalls)
                .thenComparingLong(Peer::updated)
                .thenComparing(Peer::address);
    }

    private int stalls(Peer peer) {
        return stalls.getOrDefault(peer, 0);
    }

    /**
     * Takes a request for the empty prefix. Returns whether to show its sender that this node is stopping.
     *
     * <p>A sender without digests is stopping too or has an empty store, so it is the last choice. It
     * may rely on this node for entries that have just arrived, so the comparison starts again.
     */
    boolean onRequest(Message request) {
        boolean hasDigests = !request.body().digests().isEmpty();
        if (stopping.contains(request.address())) {
            return hasDigests && (comparison == null || !comparison.isWithSender(request));
        }
        if (hasDigests || stopping.size() >= MAX_STOPPING) {
            return false;
        }
        stopping.add(request.address());
        comparison = null;
        return true;
    }

    /** Takes a response whose entries have been merged, and returns the entries to send to its sender. */
    List<Entry> onResponse(Message response, Mono now) {
        if (comparison == null || !comparison.isWithSender(response)) {
            return List.of();
        }
        retryAt = now.plus(RETRY);
        List<Entry> missing = comparison.onResponse(response);
        hasFoundMissing = (hasFoundMissing || !missing.isEmpty()) && !comparison.isComplete();
        return missing;
    }
}
