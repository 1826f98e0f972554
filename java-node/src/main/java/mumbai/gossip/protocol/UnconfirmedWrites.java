package mumbai.gossip.protocol;

import java.util.Collections;
import java.util.HashMap;
import java.util.HashSet;
import java.util.HexFormat;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Set;
import java.util.stream.Stream;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.Message;
import mumbai.gossip.wire.Message.Body;
import mumbai.gossip.wire.Sha256;
import org.jspecify.annotations.Nullable;

/**
 * The local writes that no peer is known to hold.
 *
 * <p>The answers of MGP1-REC-010 show only that a broadcast probably arrived. Two kinds of messages
 * <em>confirm</em> that a peer holds a write. A peer that finds an entry new relays it to its
 * neighbors, which include the writer (MGP1-DIS-003). If that datagram is lost, equal digests in an
 * exchange confirm the write instead.
 */
final class UnconfirmedWrites {
    /** Once peers have sent back more writes than this, a write that stays away was probably lost. */
    private static final int MIN_RELAYED = 10;
    /** Writes that the store has dropped are not purged from a list that is shorter than this. */
    private static final int MIN_PURGE = 1_000;
    /** Digests below longer prefixes are ignored, because each comparison scans all writes. */
    private static final int MAX_PREFIX = 1;
    /** With more peers than this, the node forgets what they hold. That only delays confirmations. */
    private static final int MAX_PEERS = 64;

    private final Store store;
    /** The last write of each key. The store may have replaced or dropped it since. */
    private final Map<String, Write> writes = new LinkedHashMap<>();
    /** The size at which such writes are purged. */
    private int purgeAt = MIN_PURGE;
    /** How many writes peers have sent back. */
    private long relayed;
    /** The prefixes below which each peer has shown an entry. */
    private final Map<Peer, Set<String>> occupied = new HashMap<>();

    private @Nullable Comparison comparison;

    /** {@code digits} are the first two digits of the key's path. */
    private record Write(Entry entry, Mono written, String digits) {}

    /** One run of a peer. A restart changes {@code updated}, and may empty the peer's store. */
    private record Peer(String address, long updated) {
        static Peer sender(Message message) {
            return new Peer(message.address(), message.updated());
        }
    }

    /**
     * An exchange that finds out whether a peer holds the writes until {@code asked}. {@code occupied}
     * is a copy from before the request, because a response may be older than what the peer shows later.
     */
    private record Comparison(Peer peer, Mono asked, Set<String> occupied) {}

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

    /** Returns whether peers relay this node's writes, so that it is worth waiting for confirmations. */
    boolean areRelayed() {
        return relayed > MIN_RELAYED;
    }

    boolean contains(Entry entry) {
        Write write = writes.get(entry.key());
        return write != null && write.entry().equals(entry);
    }

    /** Returns the writes that the store still holds. */
    Stream<Entry> held() {
        return writes.values().stream().map(Write::entry).filter(this::isHeld);
    }

    /** Confirms a write that a peer has sent back in a message. */
    void received(Entry entry, Message message) {
        if (contains(entry)) {
            String digits = writes.remove(entry.key()).digits();
            Collections.addAll(occupiedAt(message), digits.substring(0, 1), digits);
            relayed++;
        }
    }

    /** Confirms the writes below each digit for which a peer's SYNC request has our digest. */
    void onRequest(Message message, Mono now) {
        Body request = message.body();
        String prefix = request.prefix();
        if (prefix.length() > MAX_PREFIX) {
            return;
        }
        request.digests().keySet().forEach(digit -> occupiedAt(message).add(prefix + digit));
        if (!writes.isEmpty()) {
            Map<String, Store.Below> equal = store.belowEachDigit(prefix);
            equal.entrySet().removeIf(ours -> !ours.getValue()
                    .hexDigest()
                    .equals(request.digests().get(ours.getKey())));
            confirmBelow(prefix, equal, now);
        }
    }

    /**
     * Lets the SYNC responses of a peer confirm the writes until {@code asked}. The peer has answered a
     * probe from that time, so its responses from now on are to later requests.
     */
    void beginComparison(Message answer, Mono asked) {
        comparison = new Comparison(Peer.sender(answer), asked, Set.copyOf(occupiedAt(answer)));
    }

    /**
     * Confirms the writes below each digit that a response of the comparison leaves out.
     *
     * <p>A peer leaves a digit out if it has the same entries there, but also if it has none. So the
     * digit counts only if the peer has shown an entry there. Entries can expire, so this node must
     * still hold another entry there too.
     */
    void onResponse(Message message) {
        Comparison comparison = this.comparison;
        Body response = message.body();
        String prefix = response.prefix();
        if (prefix.length() > MAX_PREFIX
                || comparison == null
                || !comparison.peer().equals(Peer.sender(message))) {
            return;
        }
        Map<String, Integer> counts = new HashMap<>();
        writes.values().forEach(write -> counts.merge(nextDigit(write.digits(), prefix), 1, Integer::sum));
        Map<String, Store.Below> equal = store.belowEachDigit(prefix);
        equal.entrySet()
                .removeIf(ours -> response.more().contains(ours.getKey())
                        || !comparison.occupied().contains(prefix + ours.getKey())
                        || ours.getValue().count() <= counts.getOrDefault(ours.getKey(), 0));
        if (response.localData() != null) {
            response.localData().forEach(entry -> equal.remove(nextDigit(digits(entry), prefix)));
        }
        confirmBelow(prefix, equal, comparison.asked());
    }

    private Set<String> occupiedAt(Message message) {
        Peer peer = Peer.sender(message);
        if (occupied.size() >= MAX_PEERS && !occupied.containsKey(peer)) {
            occupied.clear();
        }
        return occupied.computeIfAbsent(peer, absent -> new HashSet<>());
    }

    private void confirmBelow(String prefix, Map<String, Store.Below> equal, Mono until) {
        writes.values()
                .removeIf(write ->
                        until.hasReached(write.written()) && equal.containsKey(nextDigit(write.digits(), prefix)));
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
