package mumbai.gossip.protocol;

import static java.util.Objects.requireNonNull;

import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.stream.Collectors;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.Message.Body;
import org.jspecify.annotations.Nullable;

/**
 * Responds to SYNC requests (chapter 8). A request has the sender's digest for each digit that follows a prefix. The
 * response has the entries below as many differing digits as fit, and lists the other differing digits in {@code more}.
 */
final class SyncResponder {
    private final Store store;
    private final Outbox outbox;
    private final DatagramFill fit = new DatagramFill();

    /** The entries below one differing digit. A response has all of them or none. */
    private record Group(String digit, Store.Below below) {}

    /** A datagram, and the entries that it carries. */
    @SuppressWarnings("ArrayRecordComponent") // Responses are never compared.
    record Response(byte[] datagram, List<Entry> entries) {}

    SyncResponder(Store store, Outbox outbox) {
        this.store = store;
        this.outbox = outbox;
    }

    /** Returns the response to a request (MGP1-SYN-003, MGP1-SYN-004). */
    Response respond(Body request) {
        String prefix = request.prefix();
        List<Group> differing = differingGroups(request);

        DatagramFill.Result smallestGroups =
                fit.largest(differing.size(), count -> encode(prefix, differing, differing.subList(0, count)));
        if (smallestGroups.datagram() != null) {
            return new Response(
                    smallestGroups.datagram(), entriesOf(prefix, differing.subList(0, smallestGroups.count())));
        }

        // More entries can need fewer bytes, so each of the digits may be the one that fits.
        for (int i = 1; i < differing.size(); i++) {
            List<Group> single = differing.subList(i, i + 1);
            byte[] datagram = encode(prefix, differing, single);
            if (datagram != null) {
                return new Response(datagram, entriesOf(prefix, single));
            }
        }
        return new Response(requireNonNull(encode(prefix, differing, List.of())), List.of());
    }

    private List<Entry> entriesOf(String prefix, List<Group> groups) {
        List<Entry> entries = new ArrayList<>();
        groups.forEach(group -> entries.addAll(store.entriesBelow(prefix + group.digit())));
        return entries;
    }

    /** Returns the groups for which the request has another digest or none, with the smallest first. */
    private List<Group> differingGroups(Body request) {
        List<Group> differing = new ArrayList<>();
        store.belowEachDigit(request.prefix()).forEach((digit, below) -> {
            if (!below.hexDigest().equals(request.digests().get(digit))) {
                differing.add(new Group(digit, below));
            }
        });
        differing.sort(Comparator.comparingInt(group -> group.below().count()));
        return differing;
    }

    /** Returns a response with all entries of the {@code whole} groups, or null if they do not fit. */
    private byte @Nullable [] encode(String prefix, List<Group> differing, List<Group> whole) {
        long minSize = 0;
        for (Group group : whole) {
            minSize += group.below().minSize();
        }
        if (minSize > outbox.maxText()) {
            return null;
        }

        String more = differing.stream()
                .filter(group -> !whole.contains(group))
                .map(Group::digit)
                .collect(Collectors.joining());
        return outbox.response(Body.syncResponse(prefix, entriesOf(prefix, whole), more));
    }
}
