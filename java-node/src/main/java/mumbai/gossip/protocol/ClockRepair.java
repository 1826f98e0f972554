package mumbai.gossip.protocol;

import java.util.Optional;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.Message;

/**
 * Whether the store holds future-dated entries, as it does after a fast clock is corrected, and the
 * rules for recovering from wrong wall clocks (chapter 16). A {@code horizon} is the latest
 * timestamp that this node accepts.
 */
enum ClockRepair {
    IDLE,
    /** The entries are rewritten after the next exchange, which first brings what peers wrote since. */
    AWAITING_EXCHANGE;

    /** What to do with a future-dated entry. */
    enum Repair {
        REWRITE,
        FORGET
    }

    /**
     * Returns whether a finished exchange is incomplete because this node's clock may be slow. The
     * partner's clock may be ahead (MGP1-REC-006). If the partner's clock is slow as well, only
     * skipped entries and the clocks of other members reveal the problem (MGP1-REC-011).
     */
    static boolean isClockSlow(Message response, Wall horizon, Wall latestMemberClock, boolean skippedFuture) {
        if (Wall.timestamp(response).isAfter(horizon)) {
            return true;
        }

        Wall latestPeerTime = Wall.updated(response).max(latestMemberClock);
        return skippedFuture && latestPeerTime.isAfter(horizon);
    }

    /** Returns whether the wall clock is behind neither a member's nor its own start (MGP1-REC-012). */
    static boolean isClockRight(Run run, Mono now, Wall horizon, Wall latestMemberClock) {
        Wall expected = run.updated().plus(now.since(run.started()));
        return !expected.max(latestMemberClock).isAfter(horizon);
    }

    /**
     * Decides what to do with a future-dated entry. A node always rewrites its own entries
     * (MGP1-REC-007). It touches other writers' entries only if its clock is right, because a slow
     * clock makes every entry look future-dated (MGP1-REC-012). Its own registrations are renewed
     * elsewhere (MGP1-STO-017).
     */
    static Optional<Repair> repair(Entry entry, String nodeId, boolean isClockRight) {
        boolean isOwn = entry.sourceNode().equals(nodeId);
        if (!entry.registered() && (isOwn || isClockRight)) {
            return Optional.of(Repair.REWRITE);
        }
        return isClockRight && !isOwn ? Optional.of(Repair.FORGET) : Optional.empty();
    }
}
