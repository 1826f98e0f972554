package mumbai.gossip.protocol;

import java.util.function.IntFunction;
import org.jspecify.annotations.Nullable;

/** Finds how many items of a kind fit into a datagram, starting with the last result. */
final class DatagramFill {
    /** The number of items to try first. */
    private int last = 1_024;

    /** The first {@code count} items in a datagram, which is null if none fits. */
    @SuppressWarnings("ArrayRecordComponent") // Results are never compared.
    record Result(int count, byte @Nullable [] datagram) {}

    /**
     * Finds about the greatest number up to {@code size} that fits, in a few tries.
     *
     * @param encode returns the datagram with that many items, or null if they do not fit
     */
    Result largest(int size, IntFunction<byte @Nullable []> encode) {
        int guess = Math.min(size, Math.max(1, last));
        Result result = shrink(guess, encode);
        if (result.count() == guess) {
            // The items may be much smaller than last time.
            result = grow(result, size, encode);
        }

        boolean hasRoomForAll = result.count() >= size;
        last = hasRoomForAll ? Math.max(last, size) : result.count();
        return result;
    }

    /** Leaves out an eighth of the items at a time, until the rest fits. */
    private static Result shrink(int guess, IntFunction<byte @Nullable []> encode) {
        for (int count = guess; count > 0; count = count * 7 / 8) {
            byte[] datagram = encode.apply(count);
            if (datagram != null) {
                return new Result(count, datagram);
            }
        }
        return new Result(0, null);
    }

    /** Adds items in steps that double, until a step does not fit. */
    private static Result grow(Result fitting, int size, IntFunction<byte @Nullable []> encode) {
        Result best = fitting;
        for (int step = best.count() / 16 + 1; best.count() < size; step *= 2) {
            int count = Math.min(size, best.count() + step);
            byte[] datagram = encode.apply(count);
            if (datagram == null) {
                break;
            }
            best = new Result(count, datagram);
        }
        return best;
    }
}
