package mumbai.gossip.protocol;

import static mumbai.gossip.protocol.ConfigBuilder.address;
import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.Collections;
import org.junit.jupiter.api.Test;

/** How many SYNC requests an exchange keeps open at once. */
class WindowTest {
    private static final int SMALL_RESPONSE = 1_400;

    @Test
    void theWindowFollowsTheResponsesOfTheLastQuarterInterval() {
        Window window = new Window(new ConfigBuilder("me", address(0)).build());
        assertEquals(16, window.size(new Mono(0), SMALL_RESPONSE));

        Collections.nCopies(20, new Mono(0)).forEach(window::onResponse);
        Collections.nCopies(30, new Mono(100)).forEach(window::onResponse);
        assertEquals(50, window.size(new Mono(249), SMALL_RESPONSE));
        assertEquals(30, window.size(new Mono(250), SMALL_RESPONSE));
        assertEquals(16, window.size(new Mono(350), SMALL_RESPONSE));
    }
}
