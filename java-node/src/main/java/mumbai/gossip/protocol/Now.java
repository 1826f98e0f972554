package mumbai.gossip.protocol;

/**
 * The time of a call, in milliseconds.
 *
 * @param wall Unix time, which may fall
 * @param mono monotonic time
 */
public record Now(long wall, long mono) {}
