package mumbai.gossip.protocol;

import mumbai.gossip.wire.Entry;
import org.jspecify.annotations.Nullable;

/** What a node reports. */
public sealed interface Event {
    /** A member is new ({@code from} is null), changed, or was removed ({@code to} is null). */
    record MemberChanged(
            String id,
            String address,
            @Nullable State from,
            @Nullable State to) implements Event {}

    /** A member answered that had restarted or changed its metadata. */
    record Restarted(String id, String address) implements Event {}

    /** A received message changed or deleted an entry. */
    record EntryChanged(String key, boolean deleted) implements Event {}

    /** A reader sees another value of a key than before; null stands for none. */
    record KeyChanged(
            String key, @Nullable Entry before, @Nullable Entry after) implements Event {}

    /** A member at another address has the id of this node. */
    record IdConflict(String address) implements Event {}

    /** The clock of a member differs: its time minus ours, in milliseconds. */
    record ClockSkew(String id, String address, long difference) implements Event {}

    /** A seed has not answered since the node knows it; repeated every minute. */
    record SeedSilent(String address) implements Event {}

    /** What an operator should know about the network of this node. */
    record NetworkWarning(String text) implements Event {}

    /** The store was compared with that of another member and holds everything. */
    record Synchronized() implements Event {}
}
