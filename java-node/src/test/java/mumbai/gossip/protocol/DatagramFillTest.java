package mumbai.gossip.protocol;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.Random;
import org.junit.jupiter.api.Test;

class DatagramFillTest {
    @Test
    void allItemsAreSentIfTheyFitWhateverFittedBefore() {
        DatagramFill fill = new DatagramFill();
        Random random = new Random(1);

        for (int i = 0; i < 1_000; i++) {
            int size = 1 + random.nextInt(100);
            int room = 1 + random.nextInt(100);

            DatagramFill.Result result = fill.largest(size, count -> count <= room ? new byte[count] : null);
            assertEquals(result.count(), result.datagram().length);

            String context = size + " in " + room;
            if (size <= room) {
                assertEquals(size, result.count(), context);
            } else {
                assertTrue(result.count() >= room / 2, context);
            }
        }
    }
}
