package mumbai.gossip.protocol;

import java.nio.ByteBuffer;
import java.util.Base64;
import java.util.SplittableRandom;
import mumbai.gossip.wire.Sha256;

/** All randomness of one machine. */
final class Randomness {
    /** Characters of 6 bits each: 66 random bits (MGP1-ENV-007). */
    private static final int TOKEN_LENGTH = 11;

    private final long seed;
    private final SplittableRandom choices;
    private long tokens;

    Randomness(long seed) {
        this.seed = seed;
        this.choices = new SplittableRandom(
                ByteBuffer.wrap(Sha256.of("choices " + seed)).getLong());
    }

    /** A new ping id, which cannot be guessed from earlier ones. */
    String token() {
        byte[] hash = Sha256.of(seed + " " + tokens++);
        return Base64.getUrlEncoder().encodeToString(hash).substring(0, TOKEN_LENGTH);
    }

    /** A number from 0 to {@code bound - 1}. */
    int below(int bound) {
        return choices.nextInt(bound);
    }

    /** A time that is up to 10 % shorter or longer. */
    long around(long time) {
        return time - time / 10 + choices.nextLong(time / 5 + 1);
    }
}
