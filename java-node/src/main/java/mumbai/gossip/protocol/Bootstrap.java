package mumbai.gossip.protocol;

import java.util.function.BooleanSupplier;
import mumbai.gossip.config.Parameter;
import org.jspecify.annotations.Nullable;

/**
 * How far a node has come in loading the cluster's entries. It begins as {@link Loading}, is {@link Discovering} once
 * its initial sync has finished, and becomes {@link Ready} when it is unlikely to lack members or entries.
 */
sealed interface Bootstrap {
    /**
     * The node has not finished its initial sync.
     *
     * @param seedsUntil until then, the first exchange waits for missing seeds, which may have the
     *     oldest store
     * @param aloneAfter until then, a node without seeds looks for the members of its previous run
     */
    record Loading(Mono seedsUntil, Mono aloneAfter) implements Bootstrap {}

    /** The node has finished its initial sync, or is the first node of its cluster. */
    sealed interface Synchronized extends Bootstrap {
        Mono since();
    }

    /**
     * The partner of a completed exchange.
     *
     * @param headStart how long before this node the partner started
     */
    record Donor(String address, long headStart) {}

    /**
     * The node may still lack members, whose registrations it would hide. It may lack entries too, if
     * its donors were still loading themselves.
     *
     * @param lastFound when the node last found a member that was running before it
     * @param needsExchange whether a better donor was known since the last completed exchange. That
     *     member may have failed by now.
     */
    record Discovering(Mono since, Mono lastFound, @Nullable Donor oldestDonor, boolean needsExchange)
            implements Synchronized {
        /** Fewer heartbeats than this fit into one answer, even with IPv6 addresses. */
        private static final int SMALL_CLUSTER = 32;
        /** The node waits one more gossip interval for each multiple of this many members. */
        private static final int MEMBERS_PER_INTERVAL = 200;
        /** In a large cluster, more than one gossip interval can pass between two finds. */
        private static final int MIN_QUIET_INTERVALS = 3;
        /** Discovery ends at most this many gossip intervals after the initial sync. */
        private static final int MAX_INTERVALS = 30;

        /** Returns the state after a completed exchange. */
        Discovering loadedFrom(Donor donor) {
            boolean isOldest = oldestDonor == null || donor.headStart() > oldestDonor.headStart();
            return new Discovering(since, lastFound, isOldest ? donor : oldestDonor, /* needsExchange= */ false);
        }

        Discovering foundBetterDonor() {
            return new Discovering(since, lastFound, oldestDonor, /* needsExchange= */ true);
        }

        Discovering foundMembers(Mono now) {
            return new Discovering(since, now, oldestDonor, needsExchange);
        }

        /** Returns the oldest donor, if even that donor may have been in its first exchange. Otherwise null. */
        @Nullable
        Donor youngDonor(Config config) {
            boolean isYoung = oldestDonor != null && oldestDonor.headStart() < Sync.longestExchange(config);
            return isYoung ? oldestDonor : null;
        }

        /** Returns whether there is an exchange to wait for, and time to do so. */
        boolean mayWaitFor(Sync.Activity activity, Config config, Mono now) {
            long discovery = MAX_INTERVALS * config.get(Parameter.GOSSIP_INTERVAL);
            return switch (activity) {
                case IDLE -> false;
                case PENDING -> now.since(since) < discovery;
                case RECEIVING -> now.since(since) < discovery + Sync.longestExchange(config);
            };
        }

        /**
         * Returns whether the node is unlikely to lack members. In a small cluster, one answer names
         * all members, so it is enough that nothing is known to be missing ({@code isComplete}). In a
         * large cluster, each answer names only a sample, so the node waits until it has found no
         * member for a time that grows with the cluster.
         */
        boolean isDone(long gossipInterval, int members, boolean hasJoined, BooleanSupplier isComplete, Mono now) {
            if (now.since(since) >= MAX_INTERVALS * gossipInterval) {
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
    record Ready(Mono since) implements Synchronized {}
}
