package mumbai.gossip.protocol;

/**
 * Converts between a member's wall clock and this node's monotonic clock. The two components are
 * readings of both clocks at about the same moment.
 */
record ClockOffset(Mono mono, Wall wall) {
    /** Returns when the member's clock showed {@code time}. */
    Mono toMono(Wall time) {
        return mono.plus(time.since(wall));
    }

    /** Returns what the member's clock shows at {@code time}. */
    Wall toWall(Mono time) {
        return wall.plus(time.since(mono));
    }
}
