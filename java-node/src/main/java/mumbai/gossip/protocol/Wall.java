package mumbai.gossip.protocol;

import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.Message;

/** Unix time on some node's wall clock, which can be wrong and can jump. */
record Wall(long millis) implements Comparable<Wall> {
    static final Wall EPOCH = new Wall(0);

    static Wall timestamp(Entry entry) {
        return new Wall(entry.timestamp());
    }

    static Wall timestamp(Message message) {
        return new Wall(message.timestamp());
    }

    static Wall updated(Message message) {
        return new Wall(message.updated());
    }

    Wall plus(long duration) {
        return new Wall(millis + duration);
    }

    /** Returns the milliseconds from {@code earlier} to this time. */
    long since(Wall earlier) {
        return millis - earlier.millis;
    }

    boolean isAfter(Wall other) {
        return millis > other.millis;
    }

    Wall min(Wall other) {
        return isAfter(other) ? other : this;
    }

    Wall max(Wall other) {
        return isAfter(other) ? this : other;
    }

    @Override
    public int compareTo(Wall other) {
        return Long.compare(millis, other.millis);
    }
}
