package mumbai.gossip.protocol;

import java.nio.ByteBuffer;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.HashSet;
import java.util.HexFormat;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.SequencedMap;
import java.util.Set;
import java.util.function.Predicate;
import java.util.function.Supplier;
import java.util.stream.Stream;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.Message;
import mumbai.gossip.wire.Message.Body;
import mumbai.gossip.wire.Sha256;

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
 *
 * <p>While this node is {@linkplain Members#seniors junior}, only seniors are witnesses of its own writes.
 *
 * <p>A response does not name its request, and can be late or a duplicate. So it confirms only entries that
 * every request has covered, which are those that this node held at its first request to that address. To tell
 * which those are, each first request to an address ends an <em>epoch</em>, and each entry keeps its arrival's epoch.
 */
final class Witnesses {
    /** The number of unconfirmed entries that a probe tries to carry. */
    private static final int SAMPLE = 32;
    /** The number of witnesses that are kept for an entry. With several, a departure rarely leaves none. */
    private static final int MAX_HOLDERS = 4;
    /** The number of addresses whose first request is remembered. All further addresses share the last one's epoch. */
    private static final int MAX_FIRST_REQUESTS = 4_096;
    /** The number of probes whose entries are remembered. An answer to an older probe is most likely lost. */
    private static final int MAX_CARRIED = 256;

    private static final HexFormat HEX = HexFormat.of();

    private final Store store;
    private final Flushes flushes;
    private final Supplier<Optional<Set<String>>> seniors;
    private final UnsharedWrites unshared = new UnsharedWrites();
    private final Map<Peer, Witness> peers = new LinkedHashMap<>();
    /** The epoch that the first request to each address ended. It outlasts the member, as a delayed request can. */
    private final Map<String, Integer> firstRequests = new HashMap<>();
    /** The digits that the requests of a handoff's last exchange have left out, by prefix. */
    private final Map<String, Set<String>> leftOut = new HashMap<>();

    private final Map<String, Tracked> trackedByKey = new HashMap<>();
    private final Map<String, Unconfirmed> unconfirmed = new LinkedHashMap<>();
    /** The entries in the probes of the handoff, by ping id. */
    private final SequencedMap<String, List<Entry>> carried = new LinkedHashMap<>();

    /** Why an entry is unconfirmed. */
    enum Doubt {
        /** No peer has shown this local write yet. */
        WRITTEN,
        /** The entry's witnesses are gone, or it is from a previous run or a version 0 node. Peers probably hold it. */
        ORPHANED,
        /** The entry was orphaned, and a peer's store differs below its digit. */
        MISSING,
        /** A peer has received the entry, but skips it as future-dated or expired. Waiting does not help. */
        SKIPPED
    }

    /**
     * An entry without a witness. A whole store can be unconfirmed, so this record is small.
     *
     * @param pathStart the first digits of the entry's path, because hashing a whole store would stall the node
     * @param epoch as in {@link Tracked}
     * @param number the entry's place in the backlog of {@link Flushes}
     */
    private record Unconfirmed(Entry entry, int pathStart, Doubt doubt, int epoch, long number) {
        /** The hexadecimal digits of an {@code int}. Few entries share as many with another. */
        private static final int KEPT_DIGITS = 8;

        Unconfirmed with(Doubt reason) {
            return new Unconfirmed(entry, pathStart, reason, epoch, number);
        }

        Unconfirmed withNumber(long place) {
            return new Unconfirmed(entry, pathStart, doubt, epoch, place);
        }

        /** Returns the first digits of the path. */
        String digits(int length) {
            String digits = length <= KEPT_DIGITS ? HEX.toHexDigits(pathStart) : HEX.formatHex(Sha256.of(entry.key()));
            return digits.substring(0, length);
        }

        String digit(int at) {
            return at < KEPT_DIGITS ? Store.digit(pathStart, at) : Store.digit(Sha256.of(entry.key()), at);
        }
    }

    /** One run of a peer. A restart changes {@code updated}, and may empty the peer's store. */
    private record Peer(String address, long updated) {}

    private static final class Witness {
        /** The digests of the peer's last request for the empty prefix. */
        Map<String, String> digests = Map.of();

        /** Whether the peer could not confirm local writes when it last showed anything. */
        boolean isJunior;
        /** The latest timestamp with which the peer has shown anything. */
        long latest;
        /** What the peer had shown at its last two answers, the newer first. */
        List<Shown> shown = List.of();
    }

    /**
     * The keys that a peer had shown when it answered a probe of the handoff.
     *
     * @param by the peer held them all by this time on its clock
     */
    private record Shown(Set<String> keys, long by) {}

    /**
     * What is known about an entry that has or had a witness.
     *
     * @param epoch the number of addresses that had got a SYNC request when the entry arrived
     * @param holders the last few witnesses
     */
    @SuppressWarnings("ArrayRecordComponent") // These records are never compared.
    private record Tracked(int epoch, Witness[] holders) {
        boolean has(Witness peer) {
            return Arrays.asList(holders).contains(peer);
        }
    }

    /** {@code seniors} returns the addresses that alone can confirm local writes, or nothing if any member can. */
    Witnesses(Store store, Flushes flushes, Supplier<Optional<Set<String>>> seniors) {
        this.store = store;
        this.flushes = flushes;
        this.seniors = seniors;
    }

    UnsharedWrites unshared() {
        return unshared;
    }

    /** Marks a write or deletion of the application, whose loss a stop reports. */
    void doubtOwn(Entry entry) {
        doubt(entry, Doubt.WRITTEN);
        if (isHeld(entry)) {
            unshared.add(entry.key());
        }
    }

    /** Marks an entry as unconfirmed, unless the store has dropped it. */
    void doubt(Entry entry, Doubt doubt) {
        if (!isHeld(entry)) {
            return;
        }

        Unconfirmed pending = unconfirmed.get(entry.key());
        if (pending == null) {
            addUnconfirmed(entry, Sha256.of(entry.key()), doubt);
        } else {
            unconfirmed.put(entry.key(), pending.with(doubt));
        }
    }

    private void addUnconfirmed(Entry entry, byte[] path, Doubt doubt) {
        int pathStart = ByteBuffer.wrap(path).getInt();
        int epoch = epoch(entry.key());
        unconfirmed.put(entry.key(), new Unconfirmed(entry, pathStart, doubt, epoch, flushes.onDoubt(entry)));
    }

    /** Forgets an entry that the store has replaced or dropped. */
    void forget(String key) {
        trackedByKey.remove(key);
        unshared.remove(key);
        Unconfirmed replaced = unconfirmed.remove(key);
        if (replaced != null) {
            flushes.onReplaced(replaced.entry(), replaced.number());
        }
    }

    boolean isUnconfirmed(Entry entry) {
        return unconfirmed.containsKey(entry.key());
    }

    int unconfirmedCount() {
        return unconfirmed.size();
    }

    /** Returns the entries that are unconfirmed for one of these reasons. */
    Stream<Entry> unconfirmed(Doubt... doubts) {
        List<Doubt> wanted = List.of(doubts);
        return unconfirmed.values().stream()
                .filter(pending -> wanted.contains(pending.doubt()))
                .map(Unconfirmed::entry);
    }

    /** Returns the entries that a peer may still confirm. */
    Stream<Entry> awaited() {
        return unconfirmed(Doubt.WRITTEN, Doubt.ORPHANED, Doubt.MISSING);
    }

    /** Returns the sorted keys that a flush still waits for. */
    List<String> awaitedKeys(Flush flush) {
        if (flush.isDone()) {
            return List.of();
        }

        Stream<String> held = unconfirmed.values().stream()
                .filter(pending -> pending.number() <= flush.last)
                .map(pending -> pending.entry().key());
        return Stream.concat(held, flush.replaced.keySet().stream()).sorted().toList();
    }

    /**
     * Returns a few unconfirmed entries from as many digits as possible. Once a peer has shown one entry
     * below a digit, a comparison can confirm the rest.
     */
    List<Entry> sample() {
        List<Unconfirmed> awaited = unconfirmed.values().stream()
                .filter(pending -> pending.doubt() != Doubt.SKIPPED)
                .toList();

        Set<Entry> chosen = new LinkedHashSet<>();
        for (int length = 1; chosen.size() < Math.min(SAMPLE, awaited.size()); length++) {
            Set<String> prefixes = new HashSet<>();
            for (Unconfirmed pending : awaited) {
                if (chosen.size() < SAMPLE && prefixes.add(pending.digits(length))) {
                    chosen.add(pending.entry());
                }
            }
        }
        return List.copyOf(chosen);
    }

    /** Forgets the peers that have left, died or restarted, and finds the entries that this orphans. */
    void review(Members members) {
        boolean hasLostPeer = peers.keySet().removeIf(peer -> !members.isStaying(peer.address(), peer.updated()));
        if (!hasLostPeer) {
            return;
        }

        Set<Witness> staying = new HashSet<>(peers.values());
        // Each digit gets its new witness first, so that the entries are visited once, however many peers there are.
        Map<String, Witness> byDigit = new HashMap<>();
        for (Witness peer : peers.values()) {
            equalDigits("", peer.digests).forEach(digit -> byDigit.putIfAbsent(digit, peer));
        }

        store.forEach((path, entry) -> {
            Witness witness = byDigit.get(Store.digit(path, 0));
            Tracked tracked = trackedByKey.get(entry.key());
            boolean isOrphaned = tracked != null && areGone(tracked.holders(), staying);
            if (witness != null && (isOrphaned || isUnconfirmed(entry))) {
                addHolder(entry.key(), witness);
            } else if (isOrphaned && !isUnconfirmed(entry)) {
                addUnconfirmed(entry, path, Doubt.ORPHANED);
            }
        });
    }

    private static boolean areGone(Witness[] holders, Set<Witness> staying) {
        for (Witness peer : holders) {
            if (peer != null && staying.contains(peer)) {
                return false;
            }
        }
        return true;
    }

    /** Records that this node sends a SYNC request. */
    void onRequest(String address) {
        if (firstRequests.size() < MAX_FIRST_REQUESTS) {
            firstRequests.putIfAbsent(address, firstRequests.size());
        }
    }

    /**
     * Returns and records the digits that a handoff's request leaves out: those with an unconfirmed local write, if the
     * partner can confirm such writes.
     */
    Set<String> leaveOut(String partner, String prefix) {
        if (prefix.isEmpty()) {
            leftOut.clear();
        }

        Set<String> digits = new HashSet<>();
        for (Unconfirmed pending : unconfirmedBelow(prefix)) {
            if (pending.doubt() == Doubt.WRITTEN) {
                digits.add(pending.digit(prefix.length()));
            }
        }
        // The partner is checked last, because finding the seniors visits all members.
        if (!digits.isEmpty() && !canConfirmWrites(partner)) {
            digits.clear();
        }

        leftOut.computeIfAbsent(prefix, _ -> new HashSet<>()).addAll(digits);
        return digits;
    }

    /**
     * Confirms what a verified sender shows in a message whose entries have been merged.
     *
     * @param isComplete false if the decoder has skipped an item, whose digit would seem to be left out
     */
    void onMessage(Message message, boolean isComplete) {
        Body body = message.body();
        if (body.localData() != null && !body.localData().isEmpty()) {
            Witness peer = sender(message);
            body.localData().forEach(entry -> confirm(entry, peer));
        }

        if (body.digests() != null) {
            Witness peer = sender(message);
            confirmEqual(body.prefix(), body.digests(), peer);
            if (body.prefix().isEmpty()) {
                peer.digests = body.digests();
            }
        } else if (message.type() == Message.Type.SYNC && isComplete) {
            onResponse(message, sender(message));
        }
    }

    void probed(String pingId, List<Entry> entries) {
        carried.put(pingId, entries);
        if (carried.size() > MAX_CARRIED) {
            carried.pollFirstEntry();
        }
    }

    /**
     * Confirms the entries of the probe that a peer has answered with heartbeats. A peer whose clock is beyond this
     * node's {@code horizon} confirms none, because it may have kept a value that this node skips.
     */
    void onAnswer(Message answer, Wall horizon) {
        List<Entry> entries = carried.getOrDefault(answer.body().pingId(), List.of());
        if (entries.isEmpty()) {
            return;
        }

        Witness peer = sender(answer);
        Wall peerClock = Wall.timestamp(answer);
        for (Entry entry : entries) {
            if (!peerClock.isAfter(horizon) && store.isAcceptable(entry, peerClock)) {
                confirm(entry, peer);
            } else if (isUnconfirmed(entry)) {
                doubt(entry, Doubt.SKIPPED);
            }
        }
    }

    /**
     * Lets the SYNC responses that a peer writes after this answer confirm entries. The previous answer
     * still counts, because on a fast network a response has the timestamp of this answer.
     */
    void beginComparison(Message answer) {
        Witness peer = sender(answer);
        Set<String> keys = new HashSet<>();
        trackedByKey.forEach((key, tracked) -> {
            if (tracked.has(peer)) {
                keys.add(key);
            }
        });

        Shown shown = new Shown(keys, peer.latest);
        peer.shown = peer.shown.isEmpty() ? List.of(shown) : List.of(shown, peer.shown.getFirst());
    }

    /**
     * Confirms the covered entries below each digit that a response leaves out.
     *
     * <p>A peer leaves a digit out if it has the same entries there, but also if it has none. So the digit
     * counts only if the peer had shown an entry there before it wrote the response.
     */
    private void onResponse(Message message, Witness peer) {
        if (peer.shown.isEmpty()) {
            return;
        }

        Set<String> shown = keysShownBefore(message, peer);
        Predicate<Entry> wasHeld =
                entry -> shown.contains(entry.key()) && store.isAcceptable(entry, Wall.timestamp(message));
        int covered = coveredEpoch(message.address());
        String prefix = message.body().prefix();
        String differing = differingDigits(message.body());
        Set<String> asked = leftOut.getOrDefault(prefix, Set.of());

        for (String digit : store.belowEachDigit(prefix).keySet()) {
            // A digit that the request left out always seems to differ. Unless its entries came, longer prefixes
            // decide.
            if (asked.contains(digit) && message.body().more().contains(digit)) {
                continue;
            }

            List<Entry> below = store.entriesBelow(prefix + digit);
            if (differing.contains(digit)) {
                below.forEach(this::markMissing);
            } else if (below.stream().anyMatch(wasHeld)) {
                confirmCovered(below, covered, peer);
            }
        }
    }

    /** Returns the keys that a peer is known to have held when it wrote a response. */
    private static Set<String> keysShownBefore(Message response, Witness peer) {
        for (Shown shown : peer.shown) {
            if (shown.by() < response.timestamp()) {
                return shown.keys();
            }
        }
        return Set.of();
    }

    /** Returns the last epoch whose entries every request to an address has covered, or -1 if there is none. */
    private int coveredEpoch(String address) {
        int otherwise = firstRequests.size() == MAX_FIRST_REQUESTS ? MAX_FIRST_REQUESTS - 1 : -1;
        return firstRequests.getOrDefault(address, otherwise);
    }

    /** Returns the digits that a response names, or for which it has entries. A digit can occur several times. */
    private static String differingDigits(Body response) {
        StringBuilder digits = new StringBuilder(response.more());
        int position = response.prefix().length();
        if (response.localData() != null) {
            for (Entry entry : response.localData()) {
                digits.append(Store.digit(Sha256.of(entry.key()), position));
            }
        }
        return digits.toString();
    }

    private void markMissing(Entry entry) {
        Unconfirmed pending = unconfirmed.get(entry.key());
        if (pending != null && pending.doubt() == Doubt.ORPHANED) {
            unconfirmed.put(entry.key(), pending.with(Doubt.MISSING));
        }
    }

    private void confirmCovered(List<Entry> entries, int coveredEpoch, Witness peer) {
        for (Entry entry : entries) {
            if (isUnconfirmed(entry) && epoch(entry.key()) <= coveredEpoch) {
                addHolder(entry.key(), peer);
            }
        }
    }

    private Set<String> equalDigits(String prefix, Map<String, String> theirs) {
        Set<String> equal = new HashSet<>();
        store.belowEachDigit(prefix).forEach((digit, below) -> {
            if (below.hexDigest().equals(theirs.get(digit))) {
                equal.add(digit);
            }
        });
        return equal;
    }

    /** Confirms the entries below each digit for which a peer has this node's digest. */
    private void confirmEqual(String prefix, Map<String, String> theirs, Witness peer) {
        if (unconfirmed.isEmpty()) {
            return;
        }

        Set<String> equal = equalDigits(prefix, theirs);
        if (equal.isEmpty()) {
            return;
        }

        for (Unconfirmed pending : unconfirmedBelow(prefix)) {
            if (equal.contains(pending.digit(prefix.length()))) {
                addHolder(pending.entry().key(), peer);
            }
        }
    }

    private List<Unconfirmed> unconfirmedBelow(String prefix) {
        // A steady writer always has an unconfirmed entry, which must not cause a scan of the whole store.
        if (prefix.isEmpty()) {
            return new ArrayList<>(unconfirmed.values());
        }

        List<Unconfirmed> below = new ArrayList<>();
        for (Entry entry : store.entriesBelow(prefix)) {
            Unconfirmed pending = unconfirmed.get(entry.key());
            if (pending != null) {
                below.add(pending);
            }
        }
        return below;
    }

    /** Records that a peer holds an entry, which this node may have replaced since. */
    private void confirm(Entry entry, Witness peer) {
        if (isHeld(entry)) {
            addHolder(entry.key(), peer);
        }
        if (peer.isJunior) {
            return;
        }

        flushes.onShown(entry);
        Unconfirmed pending = unconfirmed.get(entry.key());
        if (pending != null && entry.beats(pending.entry())) {
            // This node has skipped the later entry. That entry ends the waiting flushes, but is no witness.
            flushes.onConfirmed(pending.number());
            unconfirmed.put(entry.key(), pending.withNumber(flushes.onDoubt(pending.entry())));
        }
    }

    private void addHolder(String key, Witness peer) {
        if (peer.isJunior && isAwaitedWrite(key)) {
            return;
        }

        Tracked tracked = trackedByKey.get(key);
        if (tracked == null) {
            tracked = new Tracked(epoch(key), new Witness[MAX_HOLDERS]);
            trackedByKey.put(key, tracked);
        }
        if (!tracked.has(peer)) {
            // The new witness goes first, and displaces the oldest.
            System.arraycopy(tracked.holders(), 0, tracked.holders(), 1, MAX_HOLDERS - 1);
            tracked.holders()[0] = peer;
        }

        unshared.remove(key);
        Unconfirmed confirmed = unconfirmed.remove(key);
        if (confirmed != null) {
            flushes.onConfirmed(confirmed.number());
            flushes.onShown(confirmed.entry());
        }
    }

    private boolean isAwaitedWrite(String key) {
        Unconfirmed pending = unconfirmed.get(key);
        return pending != null && pending.doubt() == Doubt.WRITTEN;
    }

    /** Returns the epoch in which the entry of a key has arrived, which is the current one if it is not recorded yet. */
    private int epoch(String key) {
        Unconfirmed pending = unconfirmed.get(key);
        if (pending != null) {
            return pending.epoch();
        }

        Tracked tracked = trackedByKey.get(key);
        return tracked == null ? firstRequests.size() : tracked.epoch();
    }

    /** Returns the sender of a message, and records the message's timestamp and whether the sender is junior. */
    private Witness sender(Message message) {
        Witness peer = peers.computeIfAbsent(new Peer(message.address(), message.updated()), _ -> new Witness());
        peer.latest = Math.max(peer.latest, message.timestamp());

        peer.isJunior = !unconfirmed.isEmpty() && !canConfirmWrites(message.address());
        return peer;
    }

    boolean canConfirmWrites(String address) {
        return seniors.get().map(addresses -> addresses.contains(address)).orElse(true);
    }

    private boolean isHeld(Entry entry) {
        Entry held = store.get(entry.key());
        return held != null && held.digest() == entry.digest();
    }
}
