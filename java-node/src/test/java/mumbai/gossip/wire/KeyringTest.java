package mumbai.gossip.wire;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import mumbai.gossip.config.Plain;
import org.junit.jupiter.api.Test;

class KeyringTest {
    private final Keyring keyring = new Keyring(Keyring.generate(), Plain.REFUSE);
    private final byte[] frame = {'{', '}'};

    @Test
    void aFrameCanBeSealedTwiceInOneMillisecond() {
        byte[] first = keyring.seal(frame, 1);
        assertArrayEquals(first, keyring.seal(frame, 1));
    }

    @Test
    void aDamagedDatagramDoesNotAffectTheNextOne() throws RefusedException {
        byte[] sealed = keyring.seal(frame, 1);
        byte[] damaged = sealed.clone();
        damaged[damaged.length - 1] ^= 1;
        assertThrows(RefusedException.class, () -> keyring.open(damaged, 1, 0));
        assertArrayEquals(frame, keyring.open(sealed, 1, 0).frame());
        assertArrayEquals(sealed, keyring.seal(frame, 1));
    }
}
