package mumbai.gossip.protocol;

import java.util.HashMap;
import java.util.Map;
import mumbai.gossip.config.Parameter;

/** Limits the replies with archived tombstones (MGP1-ARC-002), and finds the members that ignore them. */
final class Replies {
    /** Datagrams per gossip interval. With these, a returning node learns of thousands of deletions in one exchange. */
    private static final int MAX_REPLIES = 256;
    /** After this many replies about one key, lost datagrams are an unlikely reason why a member still has the key. */
    private static final int IGNORED_REPLIES = 3;
    /** The number of pairs of a member and a key whose replies are counted. One pair is enough for a warning. */
    private static final int MAX_WATCHED = 256;
    /** The counts start again after this many sync intervals, which makes room for other pairs. */
    private static final long WATCH_INTERVALS = 60;

    private final Config config;
    private final Map<Pair, Watched> watched = new HashMap<>();
    private Mono watchedUntil = Mono.ALWAYS;
    private int allowance;
    private Mono allowanceUntil = Mono.ALWAYS;

    private record Pair(String member, String key) {}

    /** The replies to one member about one key. Those before {@code nextCounted} belong to the same exchange. */
    private record Watched(int replies, Mono nextCounted) {}

    Replies(Config config) {
        this.config = config;
    }

    /** Returns whether the rate limit allows another datagram, and counts that datagram. */
    boolean admit(Mono now) {
        if (now.hasReached(allowanceUntil)) {
            allowance = MAX_REPLIES;
            allowanceUntil = now.plus(config.get(Parameter.GOSSIP_INTERVAL));
        }
        if (allowance == 0) {
            return false;
        }
        allowance--;
        return true;
    }

    /** Records a reply about a key, and returns whether the member has ignored the earlier replies. */
    boolean record(String member, String key, Mono now) {
        long syncInterval = config.get(Parameter.SYNC_INTERVAL);
        if (now.hasReached(watchedUntil)) {
            watched.clear();
            watchedUntil = now.plus(WATCH_INTERVALS * syncInterval);
        }

        Pair pair = new Pair(member, key);
        Watched before = watched.getOrDefault(pair, new Watched(0, now));
        boolean hasRoom = before.replies() > 0 || watched.size() < MAX_WATCHED;
        if (now.isBefore(before.nextCounted()) || !hasRoom) {
            return false;
        }

        watched.put(pair, new Watched(before.replies() + 1, now.plus(syncInterval / 2)));
        return before.replies() >= IGNORED_REPLIES;
    }
}
