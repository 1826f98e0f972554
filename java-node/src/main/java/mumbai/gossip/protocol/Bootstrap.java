package mumbai.gossip.protocol;

import java.util.function.BooleanSupplier;
import mumbai.gossip.config.Parameter;

/**
 * How far a node has come in loading the cluster's entries. It begins as {@link Loading}, is {@link Discovering} once
 * it has the store, and becomes {@link Ready} when it is unlikely to lack members. {@link Founding} decides when it has
 * the store.
 */
sealed interface Bootstrap {
    /**
     * The node lacks the store, and says so in its answers.
     *
     * @param seedsUntil until then, the first exchange waits for missing seeds, which may have the
     *     oldest store
     * @param foundsAfter until then, the node only looks for a member that has the store
     */
    record Loading(Mono seedsUntil, Mono foundsAfter) implements Bootstrap {
        static Loading begin(Config config, Mono now) {
            return new Loading(now.plus(config.halfInterval()), now.plus(config.get(Parameter.FAILURE_TIMEOUT)));
        }
    }

    /**
     * The node has the store, but it may still lack members, whose registrations it would hide.
     *
     * @param lastFound when the node last found a member that was running before it
     */
    record Discovering(Mono began, Mono lastFound) implements Bootstrap {
        /** Fewer heartbeats than this fit into one answer, even with IPv6 addresses. */
        private static final int SMALL_CLUSTER = 32;
        /** The node waits one more gossip interval for each multiple of this many members. */
        private static final int MEMBERS_PER_INTERVAL = 200;
        /** In a large cluster, more than one gossip interval can pass between two finds. */
        private static final int MIN_QUIET_INTERVALS = 3;
        /** Discovery ends at most this many gossip intervals after it began. */
        private static final int MAX_INTERVALS = 30;

        /**
         * Returns whether the node is unlikely to lack members. In a small cluster, one answer names
         * all members, so it is enough that nothing is known to be missing ({@code isComplete}). In a
         * large cluster, each answer names only a sample, so the node waits until it has found no
         * member for a time that grows with the cluster.
         */
        boolean isDone(long gossipInterval, int members, boolean hasJoined, BooleanSupplier isComplete, Mono now) {
            if (now.since(began) >= MAX_INTERVALS * gossipInterval) {
                return true;
            }
            if (members > 0 && !hasJoined) {
                // No answer has named any members yet.
                return false;
            }

            long quietIntervals = now.since(lastFound) / gossipInterval;
            if (members < SMALL_CLUSTER) {
                return quietIntervals >= 1 || isComplete.getAsBoolean();
            }
            return quietIntervals >= Math.max(MIN_QUIET_INTERVALS, 1 + members / MEMBERS_PER_INTERVAL);
        }
    }

    /** The node is ready to serve reads. It stays so, unless it is alone and gets its first seed. */
    record Ready() implements Bootstrap {}
}
