package mumbai.gossip.protocol;

import mumbai.gossip.wire.Entry;
import org.jspecify.annotations.Nullable;

/** What a node reports. */
public sealed interface Event {
    /** An event that listeners can subscribe to. */
    sealed interface Change extends Event {}

    /** A member is new ({@code from} is null), changed, or was removed ({@code to} is null). */
    record MemberChanged(
            String id,
            String address,
            @Nullable State from,
            @Nullable State to) implements Change {}

    /** A member's answer shows that it has restarted or changed its metadata. */
    record Restarted(String id, String address) implements Event {}

    /** A received message changed or deleted an entry. */
    record EntryChanged(String key, boolean deleted) implements Event {}

    /** Readers see a new value for a key. An entry is null if the key was or is not visible. */
    record KeyChanged(
            String key, @Nullable Entry before, @Nullable Entry after) implements Change {}

    /** A member at another address has the id of this node. */
    record IdConflict(String address) implements Event {}

    /** A member's clock is off. The difference is its time minus this node's, in milliseconds. */
    record ClockSkew(String id, String address, long difference) implements Event {}

    /** A seed has never answered. This is repeated every minute. */
    record SeedSilent(String address) implements Event {}

    /** A problem that the operator should know about. */
    record NetworkWarning(String text) implements Event {}

    /** The node has finished its initial sync, or is the first node of its cluster. */
    record Synchronized() implements Event {}
}
