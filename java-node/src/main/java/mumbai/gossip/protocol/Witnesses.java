package mumbai.gossip.protocol;

import java.util.Arrays;
import java.util.HashMap;
import java.util.HashSet;
import java.util.HexFormat;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Stream;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.Message;
import mumbai.gossip.wire.Message.Body;
import mumbai.gossip.wire.Sha256;
import org.jspecify.annotations.Nullable;

/**
 * Finds out which entries would outlive this node.
 *
 * <p>A <em>witness</em> of an entry is a run of a peer that has shown that it holds the entry. The entry
 * is <em>confirmed</em> while one of its witnesses is a staying live member. A peer shows an entry by:
 *
 * <ul>
 *   <li>sending it, as every peer does that finds it new (MGP1-DIS-003);
 *   <li>answering a probe that carried it (MGP1-LIV-002);
 *   <li>sending a SYNC request with this node's digest for its digit;
 *   <li>leaving its digit out of a SYNC response, although the peer has entries there.
 * </ul>
 */
final class Witnesses {
    /** The number of unconfirmed entries that a probe tries to carry. */
    private static final int SAMPLE = 32;
    /** The number of witnesses that are kept for an entry. With several, a departure rarely leaves none. */
    private static final int MAX_HOLDERS = 4;

    private final Store store;
    private final Map<Peer, Witness> peers = new LinkedHashMap<>();
    private final Map<String, Witness[]> holders = new HashMap<>();
    private final Map<String, Unconfirmed> unconfirmed = new LinkedHashMap<>();
    /** The entries in the probes of the handoff, by ping id. */
    private final Map<String, List<Entry>> carried = new HashMap<>();

    /** Why an entry is unconfirmed. */
    enum Doubt {
        /** No peer has shown this local write yet. */
        WRITTEN,
        /** The entry's witnesses are gone, or the entry is from a previous run. Peers probably hold it. */
        ORPHANED,
        /** The entry was orphaned, and a peer's store differs below its digit. */
        MISSING,
        /** A peer has received the entry, but skips it as future-dated. Waiting does not help. */
        SKIPPED
    }

    private record Unconfirmed(Entry entry, Doubt doubt, Mono since) {}

    /** One run of a peer. A restart changes {@code updated}, and may empty the peer's store. */
    private record Peer(String address, long updated) {}

    private static final class Witness {
        /** The digests of the peer's last request for the empty prefix. */
        Map<String, String> digests = Map.of();

        @Nullable
        Comparison comparison;
    }

    /**
     * An exchange that finds out whether a peer holds the entries that were unconfirmed at {@code asked}.
     *
     * @param answered the timestamp of the peer's answer. Older responses do not count.
     * @param shown the keys that the peer had shown by then. A response may be older than what it shows later.
     */
    private record Comparison(Mono asked, long answered, Set<String> shown) {}

    Witnesses(Store store) {
        this.store = store;
    }

    /** Marks an entry as unconfirmed, unless the store has dropped it. */
    void doubt(Entry entry, Doubt doubt, Mono since) {
        if (isHeld(entry)) {
            unconfirmed.put(entry.key(), new Unconfirmed(entry, doubt, since));
        }
    }

    /** Forgets an entry that the store has replaced or dropped. */
    void forget(String key) {
        holders.remove(key);
        unconfirmed.remove(key);
    }

    boolean isUnconfirmed(Entry entry) {
        return unconfirmed.containsKey(entry.key());
    }

    /** Returns the entries that are unconfirmed for one of these reasons. */
    Stream<Entry> unconfirmed(Doubt... doubts) {
        List<Doubt> wanted = List.of(doubts);
        return unconfirmed.values().stream()
                .filter(it -> wanted.contains(it.doubt()))
                .map(Unconfirmed::entry);
    }

    /** Returns the entries that a peer may still confirm. */
    Stream<Entry> awaited() {
        return unconfirmed(Doubt.WRITTEN, Doubt.ORPHANED, Doubt.MISSING);
    }

    /**
     * Returns a few unconfirmed entries from as many digits as possible. Once a peer has shown one entry
     * below a digit, a comparison can confirm the rest.
     */
    List<Entry> sample() {
        List<Entry> awaited = awaited().toList();
        Set<Entry> chosen = new LinkedHashSet<>();
        for (int length = 1; chosen.size() < Math.min(SAMPLE, awaited.size()); length++) {
            Set<String> prefixes = new HashSet<>();
            for (Entry entry : awaited) {
                if (chosen.size() < SAMPLE && prefixes.add(path(entry).substring(0, length))) {
                    chosen.add(entry);
                }
            }
        }
        return List.copyOf(chosen);
    }

    /** Forgets the peers that have left, died or restarted, and finds the entries that this orphans. */
    void review(Members members, Mono now) {
        if (!peers.keySet().removeIf(peer -> !members.isStaying(peer.address(), peer.updated()))) {
            return;
        }
        Set<Witness> staying = new HashSet<>(peers.values());
        for (Entry entry : store.all()) {
            Witness[] known = holders.get(entry.key());
            if (known != null && Arrays.stream(known).noneMatch(staying::contains)) {
                holders.remove(entry.key());
                doubt(entry, Doubt.ORPHANED, now);
            }
        }
        peers.values().forEach(peer -> confirmEqual("", peer.digests, peer));
    }

    /** Confirms what a verified sender shows in a message whose entries have been merged. */
    void onMessage(Message message) {
        Body body = message.body();
        if (body.localData() != null && !body.localData().isEmpty()) {
            Witness peer = sender(message);
            body.localData().forEach(entry -> confirm(entry, peer));
        }
        if (body.digests() != null) {
            confirmEqual(body.prefix(), body.digests(), sender(message));
            if (body.prefix().isEmpty()) {
                sender(message).digests = body.digests();
            }
        } else if (message.type() == Message.Type.SYNC) {
            onResponse(message, sender(message));
        }
    }

    void probed(String pingId, List<Entry> entries) {
        carried.put(pingId, entries);
    }

    /** Confirms the entries of the probe that a peer has answered with heartbeats. */
    void onAnswer(Message answer, Mono now) {
        for (Entry entry : carried.getOrDefault(answer.body().pingId(), List.of())) {
            if (!store.isAhead(entry, Wall.timestamp(answer))) {
                confirm(entry, sender(answer));
            } else if (isUnconfirmed(entry)) {
                doubt(entry, Doubt.SKIPPED, now);
            }
        }
    }

    /**
     * Lets the SYNC responses of a peer confirm entries. The peer has answered a probe from the time
     * {@code asked}, so its responses from now on are to later requests.
     */
    void beginComparison(Message answer, Mono asked) {
        Witness peer = sender(answer);
        Set<String> shown = new HashSet<>(holders.keySet());
        shown.removeIf(key -> !Arrays.asList(holders.get(key)).contains(peer));
        peer.comparison = new Comparison(asked, answer.timestamp(), shown);
    }

    /**
     * A peer leaves a digit out if it has the same entries there, but also if it has none. So the digit
     * counts only if the peer has shown an entry there.
     */
    private void onResponse(Message message, Witness peer) {
        Comparison current = peer.comparison;
        if (current == null || message.timestamp() < current.answered()) {
            return;
        }
        Body response = message.body();
        String prefix = response.prefix();
        StringBuilder differing = new StringBuilder(response.more());
        if (response.localData() != null) {
            response.localData().forEach(entry -> differing.append(path(entry).charAt(prefix.length())));
        }
        for (String digit : store.belowEachDigit(prefix).keySet()) {
            List<Entry> below = store.entriesBelow(prefix + digit);
            boolean differs = differing.indexOf(digit) >= 0;
            boolean isEqual = !differs && below.stream().map(Entry::key).anyMatch(current.shown()::contains);
            for (Entry entry : below) {
                Unconfirmed open = unconfirmed.get(entry.key());
                if (open != null && isEqual && current.asked().hasReached(open.since())) {
                    confirm(entry, peer);
                } else if (open != null && differs && open.doubt() == Doubt.ORPHANED) {
                    doubt(entry, Doubt.MISSING, open.since());
                }
            }
        }
    }

    /** Confirms the entries below each digit for which a peer has this node's digest. */
    private void confirmEqual(String prefix, Map<String, String> theirs, Witness peer) {
        if (unconfirmed.isEmpty()) {
            return;
        }
        var ours = store.belowEachDigit(prefix);
        // A steady writer always has an unconfirmed entry, which must not cause a scan of the whole store.
        var entries = prefix.isEmpty()
                ? unconfirmed.values().stream().map(Unconfirmed::entry)
                : store.entriesBelow(prefix).stream().filter(this::isUnconfirmed);
        for (Entry entry : entries.toList()) {
            String digit = path(entry).substring(prefix.length(), prefix.length() + 1);
            var below = ours.get(digit);
            if (below != null && below.hexDigest().equals(theirs.get(digit))) {
                confirm(entry, peer);
            }
        }
    }

    /** Records a witness of an entry, if the store holds that version. */
    private void confirm(Entry entry, Witness peer) {
        if (isHeld(entry)) {
            Witness[] known = holders.computeIfAbsent(entry.key(), key -> new Witness[MAX_HOLDERS]);
            if (!Arrays.asList(known).contains(peer)) {
                System.arraycopy(known, 0, known, 1, MAX_HOLDERS - 1);
                known[0] = peer;
            }
            unconfirmed.remove(entry.key());
        }
    }

    private Witness sender(Message message) {
        return peers.computeIfAbsent(new Peer(message.address(), message.updated()), peer -> new Witness());
    }

    private boolean isHeld(Entry entry) {
        Entry held = store.get(entry.key());
        return held != null && held.digest() == entry.digest();
    }

    private static String path(Entry entry) {
        return HexFormat.of().formatHex(Sha256.of(entry.key()));
    }
}
