package mumbai.gossip.runtime;

import static org.junit.jupiter.api.Assertions.assertEquals;

import org.junit.jupiter.api.Test;

class NonMemberBudgetTest {
    private static final long MILLISECOND = 1_000_000;

    @Test
    void aFloodFromNonMembersTakesAQuarterOfTheTime() {
        NonMemberBudget time = new NonMemberBudget(0);
        long spent = 0;
        for (long now = 0; now < 10_000; now++) {
            if (time.isLeft(now * MILLISECOND)) {
                time.spend(MILLISECOND);
                spent++;
            }
        }

        assertEquals(3_500, spent, 5, "a quarter of 10 s, and what was kept for the start");
    }
}
