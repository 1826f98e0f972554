package mumbai.gossip.protocol;

import java.util.ArrayDeque;
import java.util.Deque;

/**
 * How many SYNC requests an exchange keeps open at once.
 *
 * <p>A request is repeated after half a gossip interval (MGP1-SYN-005). If a slow link or partner needs longer than
 * that for all open requests, every request is repeated, which slows the link or partner further. So the
 * <em>window</em> is the number of responses in the last quarter interval, which leaves room for the rate to halve.
 */
final class Window {
    /** Enough to load 65,536 small plaintext entries in seconds. */
    private static final int MIN_OPEN = 16;
    /** Only for small responses. With keys, responses are not compressed, so a store needs more of them. */
    private static final int MAX_OPEN = 64;
    /** The longest text of a small response, in bytes: one Ethernet packet. */
    private static final int SMALL_RESPONSE = 1_500;

    private final long quarterInterval;
    /** When the latest responses arrived, the oldest first. */
    private final Deque<Mono> responses = new ArrayDeque<>();

    Window(Config config) {
        this.quarterInterval = config.quarterInterval();
    }

    /** Records the response to an open request. */
    void onResponse(Mono now) {
        if (responses.size() == MAX_OPEN) {
            responses.remove();
        }
        responses.add(now);
    }

    /** Returns how many requests may be open. {@code maxText} is the longest text that a response can have. */
    long size(Mono now, long maxText) {
        if (maxText > SMALL_RESPONSE) {
            return MIN_OPEN;
        }

        long recent = responses.stream()
                .filter(arrival -> now.since(arrival) < quarterInterval)
                .count();
        return Math.max(MIN_OPEN, recent);
    }
}
