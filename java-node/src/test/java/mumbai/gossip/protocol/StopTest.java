package mumbai.gossip.protocol;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** The pace and the policy of a clean stop (chapter 16). */
class StopTest {
    @ParameterizedTest
    @CsvSource({
        "the slow pace ends early, 1000, 2500",
        "the slow pace just leaves the reserve, 1600, 4000",
        "the slow pace would use part of the reserve, 1700, 3980",
        "the slow pace would use the whole timeout, 2000, 3980",
        "the slow pace would not finish, 2001, 1260"
    })
    void theFirstPassLeavesAFifthOfTheTimeout(String situation, int queued, long duration) {
        long interval = 10;
        StopPace pace = new StopPace(interval);
        pace.choose(queued, new Mono(0), 5_000);

        long elapsed = 0;
        int remaining = queued;
        while (remaining > 0) {
            elapsed += interval;
            remaining -= pace.burst(remaining, new Mono(elapsed));
        }

        assertEquals(duration, elapsed, situation);
    }

    @Test
    void aSlowStopCatchesUpAfterLateTimersUntilItsQueueIsEmpty() {
        StopPace pace = new StopPace(10);
        pace.choose(1_600, new Mono(0), 5_000);
        assertEquals(4, pace.burst(1_000, new Mono(1_510)));
        assertEquals(16, pace.burst(1_000, new Mono(1_520)));

        pace.onDrained();
        assertEquals(4, pace.burst(1_000, new Mono(4_000)));
    }

    @Test
    void aLongStopGivesUpWithoutConfirmationsAndEndsOnceItHasAll() {
        Stop stop = new Stop(new Mono(0));
        stop.trackProgress(new Mono(0), 2);
        stop.trackProgress(new Mono(4_000), 1);
        stop.trackProgress(new Mono(9_000), 1);

        // The last progress was at 4 s, and the node waits 15 s for more.
        assertFalse(stop.hasGivenUp(new Mono(18_999)));
        assertTrue(stop.hasGivenUp(new Mono(19_000)));

        stop.trackProgress(new Mono(9_000), 0);
        assertTrue(stop.isOver(new Mono(9_000), /* hasUnsentEntries= */ true));
    }
}
