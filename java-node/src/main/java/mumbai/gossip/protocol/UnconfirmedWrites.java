package mumbai.gossip.protocol;

import java.util.HexFormat;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.stream.Stream;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.Message.Body;
import mumbai.gossip.wire.Sha256;

/**
 * The local writes that no peer is known to hold.
 *
 * <p>The answers of MGP1-REC-010 show only that a broadcast probably arrived. Two kinds of messages
 * <em>confirm</em> that a peer holds a write. A peer that finds an entry new relays it to its
 * neighbors, which include the writer (MGP1-DIS-003). If that datagram is lost, equal digests in the
 * peer's SYNC request or a complete {@link Comparison} confirm the write instead.
 */
final class UnconfirmedWrites {
    /** Writes that the store has dropped are not purged from a list that is shorter than this. */
    private static final int MIN_PURGE = 1_000;
    /** Digests below longer prefixes are ignored, because each comparison scans all writes. */
    private static final int MAX_PREFIX = 1;

    private final Store store;
    /** The last write of each key. The store may have replaced or dropped it since. */
    private final Map<String, Write> writes = new LinkedHashMap<>();
    /** The size at which such writes are purged. */
    private int purgeAt = MIN_PURGE;

    /** {@code digits} are the first two digits of the key's path. */
    private record Write(Entry entry, Mono written, String digits) {}

    UnconfirmedWrites(Store store) {
        this.store = store;
    }

    void record(Entry entry, Mono now) {
        if (writes.size() >= purgeAt) {
            writes.values().removeIf(write -> !isHeld(write.entry()));
            purgeAt = Math.max(MIN_PURGE, 2 * writes.size());
        }
        writes.put(entry.key(), new Write(entry, now, digits(entry)));
    }

    boolean contains(Entry entry) {
        Write write = writes.get(entry.key());
        return write != null && write.entry().equals(entry);
    }

    /** Returns the writes that the store still holds. */
    Stream<Entry> held() {
        return writes.values().stream().map(Write::entry).filter(this::isHeld);
    }

    /** Confirms a write that a peer has sent back. */
    void received(Entry entry) {
        if (contains(entry)) {
            writes.remove(entry.key());
        }
    }

    /** Confirms the writes below each digit for which a peer's SYNC request has our digest. */
    void onRequest(Body request) {
        String prefix = request.prefix();
        if (!writes.isEmpty() && prefix.length() <= MAX_PREFIX) {
            Map<String, Store.Below> equal = store.belowEachDigit(prefix);
            equal.entrySet().removeIf(ours -> !ours.getValue()
                    .hexDigest()
                    .equals(request.digests().get(ours.getKey())));
            writes.values().removeIf(write -> equal.containsKey(nextDigit(write.digits(), prefix)));
        }
    }

    void confirmBefore(Mono time) {
        writes.values().removeIf(write -> write.written().isBefore(time));
    }

    private boolean isHeld(Entry entry) {
        return entry.equals(store.get(entry.key()));
    }

    private static String digits(Entry entry) {
        return HexFormat.of().toHexDigits(Sha256.of(entry.key())[0]);
    }

    /** Returns the digit that follows a prefix, or an empty string if the digits do not start with it. */
    private static String nextDigit(String digits, String prefix) {
        return digits.startsWith(prefix) ? digits.substring(prefix.length(), prefix.length() + 1) : "";
    }
}
