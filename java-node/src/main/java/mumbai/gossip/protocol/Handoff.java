package mumbai.gossip.protocol;

import java.util.HashSet;
import java.util.Set;

/** The rounds before leaving. Each broadcasts the pending writes, then probes (MGP1-REC-010). */
final class Handoff {
    private final long pause;
    /** When the probes of the unanswered rounds were sent. */
    private final Set<Mono> probed = new HashSet<>();
    /** How many rounds members have yet to answer. */
    private int roundsNeeded;

    private Round round = new Round.Due(Mono.ALWAYS);

    private sealed interface Round {
        record Due(Mono at) implements Round {}

        record Broadcasting() implements Round {}
    }

    /** {@code pause} is the time between two rounds. */
    Handoff(long pause) {
        this.pause = pause;
    }

    void setRoundsNeeded(int rounds) {
        roundsNeeded = rounds;
    }

    /** Returns whether members have yet to answer a round that MGP1-REC-010 asks for. */
    boolean isRunning() {
        return roundsNeeded > 0;
    }

    /** Returns whether a round begins now. The caller then broadcasts the pending writes. */
    boolean beginRound(Mono now) {
        boolean begins = round instanceof Round.Due due && now.hasReached(due.at());
        if (begins) {
            round = new Round.Broadcasting();
        }
        return begins;
    }

    /** Returns whether a round ends now, with probes. Call it when the broadcast queue is empty. */
    boolean endRound(Mono now) {
        boolean ends = round instanceof Round.Broadcasting;
        if (ends) {
            round = new Round.Due(now.plus(pause));
            probed.add(now);
        }
        return ends;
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
