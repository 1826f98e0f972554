package mumbai.gossip.protocol;

import java.util.HashSet;
import java.util.Set;

/** The rounds of a stop or a flush. Each broadcasts the pending writes, then probes (MGP1-REC-010). */
final class Handoff {
    private final long pause;
    /** When the probes of the unanswered rounds were sent. */
    private final Set<Mono> probed = new HashSet<>();
    /** How many rounds members have yet to answer. */
    private int roundsNeeded;

    private Round round;

    private sealed interface Round {
        record Due(Mono at) implements Round {}

        record Broadcasting() implements Round {}
    }

    /** {@code pause} is the time between two rounds. */
    Handoff(long pause, Mono firstRound) {
        this.pause = pause;
        this.round = new Round.Due(firstRound);
    }

    void setRoundsNeeded(int rounds) {
        roundsNeeded = rounds;
    }

    /** Returns whether members have yet to answer a round that MGP1-REC-010 asks for. */
    boolean isRunning() {
        return roundsNeeded > 0;
    }

    /** Returns the earliest time of the next round, unless a round is under way. */
    Mono nextRound() {
        return round instanceof Round.Due(Mono at) ? at : Mono.NEVER;
    }

    /** Begins the round that is due. The caller then broadcasts the pending writes. */
    void beginRound() {
        round = new Round.Broadcasting();
    }

    /** Returns whether a round has begun and not yet ended. */
    boolean isBroadcasting() {
        return round instanceof Round.Broadcasting;
    }

    /** Ends the round once the broadcast queue is empty. The caller then sends the probes. */
    void endRound(Mono now) {
        round = new Round.Due(now.plus(pause));
        probed.add(now);
    }

    /** Records the answer to a GOSSIP sent at {@code probeSent}. Returns whether it is a round's first answer. */
    boolean answered(Mono probeSent) {
        boolean isFirst = probed.remove(probeSent);
        if (isFirst) {
            roundsNeeded--;
        }
        return isFirst;
    }
}
