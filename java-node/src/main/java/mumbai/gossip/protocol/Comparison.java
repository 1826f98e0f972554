package mumbai.gossip.protocol;

import static java.util.Objects.requireNonNullElse;

import java.util.ArrayList;
import java.util.HashMap;
import java.util.HashSet;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.Message;
import mumbai.gossip.wire.Message.Body;
import mumbai.gossip.wire.Sha256;

/**
 * Finds out with SYNC requests whether one peer holds the entries that this node held before
 * {@link #began}, unless they have been replaced since.
 *
 * <p>A response leaves out a digit if the peer has the requested digest there, but also if the peer
 * has no entries there (MGP1-SYN-003). So a request has a digit's digest only after a response has
 * shown that the peer has entries there. If the stores are equal, two requests are enough.
 */
final class Comparison {
    /** The number of requests that can be outstanding at once. */
    private static final int MAX_REQUESTS = 32;
    /** After this many attempts without progress, the peer is probably down or skips the entries. */
    private static final int MAX_ATTEMPTS = 10;

    final Peer peer;
    final Mono began;
    private final Store store;
    /** The prefixes that the peer has yet to confirm, each with the entries that the peer is known to lack. */
    private final Map<String, List<Entry>> open = new HashMap<>();
    /** The prefixes below which the peer has entries, with the timestamp of the first response that showed it. */
    private final Map<String, Long> occupied = new HashMap<>();

    private final Set<String> requested = new HashSet<>();
    // Both count since the last progress.
    private int retries;
    private int retransmissions;

    /** One run of a peer. A restart changes {@code updated}, and may empty the peer's store. */
    record Peer(long updated, String address) {}

    Comparison(Store store, Peer peer, Mono began) {
        this.store = store;
        this.peer = peer;
        this.began = began;
        split("");
    }

    boolean isComplete() {
        return open.isEmpty();
    }

    boolean isWithSender(Message message) {
        return peer.equals(new Peer(message.updated(), message.address()));
    }

    /** Makes all requests due again. Returns whether the peer has stalled. */
    boolean retry() {
        requested.clear();
        retries++;
        return retries % MAX_ATTEMPTS == 0;
    }

    /**
     * Returns the requests that are due. The shorter prefixes are requested too, because one equal
     * digest confirms everything below it.
     */
    List<Body> requests() {
        Set<String> wanted = new TreeSet<>();
        for (String part : open.keySet()) {
            for (int end = 0; end < part.length(); end++) {
                wanted.add(part.substring(0, end));
            }
        }
        return wanted.stream()
                .limit(MAX_REQUESTS)
                .filter(requested::add)
                .map(this::request)
                .toList();
    }

    private Body request(String prefix) {
        Map<String, String> digests = new TreeMap<>();
        store.belowEachDigit(prefix).forEach((digit, below) -> digests.put(digit, below.hexDigest()));
        digests.keySet().removeIf(digit -> !occupied.containsKey(prefix + digit));
        return Body.syncRequest(prefix, digests);
    }

    /** Takes a response whose entries have been merged, and returns the entries to retransmit. */
    List<Entry> onResponse(Message response) {
        String prefix = response.body().prefix();
        Map<String, List<Entry>> listed = new HashMap<>();
        for (Entry entry : requireNonNullElse(response.body().localData(), List.<Entry>of())) {
            String part = HexFormat.of().formatHex(Sha256.of(entry.key())).substring(0, prefix.length() + 1);
            listed.computeIfAbsent(part, absent -> new ArrayList<>()).add(entry);
        }
        List<Entry> missing = new ArrayList<>();
        for (String digit : Store.EACH_DIGIT) {
            String part = prefix + digit;
            boolean isInMore = response.body().more().contains(digit);
            boolean isNamed = isInMore || listed.containsKey(part);
            Long occupiedSince = occupied.get(part);
            if (occupiedSince != null && !isNamed) {
                // A reordered response can date from when the peer had no entries there.
                if (response.timestamp() >= occupiedSince) {
                    close(part);
                }
            } else if (open.containsKey(part)) {
                if (!isInMore) {
                    missing.addAll(findMissing(part, listed.getOrDefault(part, List.of())));
                } else if (occupiedSince == null) {
                    requested.remove(prefix);
                } else if (part.length() < Store.PATH_DIGITS) {
                    split(part);
                }
                if (isNamed) {
                    occupied.putIfAbsent(part, response.timestamp());
                }
            }
        }
        retransmissions += missing.isEmpty() ? 0 : 1;
        return retransmissions <= MAX_ATTEMPTS ? missing : List.of();
    }

    /** Only the first call reads the store, because a busy cluster always has newer entries in flight. */
    private List<Entry> findMissing(String part, List<Entry> listed) {
        List<Entry> known = open.getOrDefault(part, List.of());
        List<Entry> missing = new ArrayList<>(known.isEmpty() ? store.entriesBelow(part) : known);
        missing.removeIf(entry -> !entry.equals(store.get(entry.key())) || listed.contains(entry));
        open.put(part, missing);
        if (missing.isEmpty()) {
            close(part);
        } else if (missing.size() != known.size()) {
            progressed();
        }
        return missing;
    }

    /** Replaces an open prefix with the longer prefixes below which this node has entries. */
    private void split(String prefix) {
        close(prefix);
        store.belowEachDigit(prefix).keySet().forEach(digit -> open.put(prefix + digit, List.of()));
    }

    private void close(String prefix) {
        if (open.keySet().removeIf(part -> part.startsWith(prefix))) {
            progressed();
        }
    }

    private void progressed() {
        retries = 0;
        retransmissions = 0;
    }
}
