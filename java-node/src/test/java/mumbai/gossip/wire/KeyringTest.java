package mumbai.gossip.wire;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.util.List;
import mumbai.gossip.config.Plain;
import org.junit.jupiter.api.Test;

class KeyringTest {
    private static final long WALL = 1;
    private static final long WINDOW = 0;

    private final Keyring keyring = new Keyring(Keyring.generate(), Plain.REFUSE);
    private final byte[] frame = {'{', '}'};

    @Test
    void aFrameCanBeSealedTwiceInOneMillisecond() {
        byte[] first = keyring.seal(frame, WALL);
        assertArrayEquals(first, keyring.seal(frame, WALL));
    }

    @Test
    void aDamagedDatagramDoesNotAffectTheNextOne() throws RefusedException {
        byte[] sealed = keyring.seal(frame, WALL);
        byte[] damaged = sealed.clone();
        damaged[damaged.length - 1] ^= 1;
        assertThrows(RefusedException.class, () -> keyring.open(damaged, WALL, WINDOW));

        assertArrayEquals(frame, keyring.open(sealed, WALL, WINDOW).frame());
        assertArrayEquals(sealed, keyring.seal(frame, WALL));
    }

    @Test
    void aLineEndsWithLfOrCrLfButNotWithCr() {
        String key = "ab".repeat(32);
        assertEquals(new Keyring(key, Plain.REFUSE).ids(), new Keyring(key + " \r\n\r\n", Plain.REFUSE).ids());

        for (String text : List.of(key + "\r", "\r" + key, key + "\r\r\n", key + "\r# comment\n")) {
            assertThrows(IllegalArgumentException.class, () -> new Keyring(text, Plain.REFUSE), text);
        }
    }
}
