package mumbai.gossip.protocol;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.Deque;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.function.Consumer;
import java.util.stream.Collectors;
import mumbai.gossip.config.Parameter;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.Message.Body;
import mumbai.gossip.wire.Message.Type;

/** Compares the store with that of one other member at a time (chapter 8). */
final class Sync {
    private static final String DIGITS = "0123456789abcdef";
    private static final int REQUESTS_AT_ONCE = 16;
    private static final int LONGEST_PREFIX = 63;
    /** An exchange may take that many {@code syncInterval}, whatever the other member responds. */
    private static final int MOST_INTERVALS = 10;
    /** More entries never fit: each takes at least 47 of the 16,384 bytes of a text. */
    private static final int MOST_ENTRIES = 348;
    /** Members that wait for an exchange. Those from one side of a partition have the same entries. */
    private static final int MOST_PREFERRED = 4;

    private final Config config;
    private final Store store;
    private final Members members;
    private final Outbox outbox;
    private final Consumer<Event> events;
    private final DatagramFill fit = new DatagramFill();
    /** Prefixes to request, and requested ones with the time of the request. */
    private final Deque<String> waiting = new ArrayDeque<>();

    private final Map<String, Long> requested = new LinkedHashMap<>();
    private String peer;
    /** The last partner, if its exchange did not count: its clock may be fast. */
    private String avoided;

    private boolean broughtNewEntries;
    private boolean isSynchronized;
    private long nextExchange;
    private long lastResponse;
    private long started;
    /** The next partners: perhaps nobody else has their entries (MGP1-REC-001). */
    private final Deque<String> preferred = new ArrayDeque<>();
    /** From then on, a request with other digests counts again. */
    private long differsFrom;

    Sync(Config config, Store store, Members members, Outbox outbox, Consumer<Event> events, long now) {
        this.config = config;
        this.store = store;
        this.members = members;
        this.outbox = outbox;
        this.events = events;
        this.nextExchange = now;
    }

    /** Reports once that the store is loaded, or that there is none to load (MGP1-SYN-007). */
    void reportSynchronized() {
        if (!isSynchronized) {
            isSynchronized = true;
            events.accept(new Event.Synchronized());
        }
    }

    /** Whether an exchange was ever completed, or none was needed. */
    boolean isSynchronized() {
        return isSynchronized;
    }

    /** Starts an exchange, repeats requests, or gives up. */
    void tick(long now) {
        boolean silent = now - lastResponse > config.get(Parameter.SUSPECT_TIMEOUT);
        boolean tooLong = now - started > MOST_INTERVALS * config.get(Parameter.SYNC_INTERVAL);
        if (peer != null && (silent || tooLong || !members.isLive(peer))) {
            String left = peer;
            peer = null;
            start(partner(left), now);
        } else if (peer == null && now >= nextExchange) {
            start(partner(avoided), now);
        } else if (peer != null) {
            for (Map.Entry<String, Long> request : requested.entrySet()) {
                if (now - request.getValue() >= config.halfInterval()) {
                    request.setValue(now);
                    request(request.getKey());
                }
            }
        }
    }

    /** Whether it has loaded the store from a member, or does that now. */
    boolean hasChosen() {
        return isSynchronized || peer != null;
    }

    /** A member may have more entries: one of the next exchanges is with it. */
    void prefer(String member, long now) {
        if (preferred.size() < MOST_PREFERRED && !preferred.contains(member)) {
            preferred.add(member);
        }
        nextExchange = Math.min(nextExchange, now + config.halfInterval());
    }

    /** Compares the store again, from the beginning. */
    void restart(long now) {
        peer = null;
        nextExchange = now;
    }

    /** Members that started together with this node may have no entries either. */
    private Member partner(String avoid) {
        if (isSynchronized && !preferred.isEmpty()) {
            Member member = members.get(preferred.remove());
            if (member != null && member.state() == State.ALIVE && !member.address.equals(avoid)) {
                return member;
            }
        }
        return isSynchronized ? members.randomAlive(avoid) : members.oldestAlive(avoid);
    }

    private void start(Member member, long now) {
        if (member != null) {
            peer = member.address;
            boolean isAwaited = isSynchronized && !preferred.isEmpty();
            nextExchange = now + (isAwaited ? config.halfInterval() : config.get(Parameter.SYNC_INTERVAL));
            lastResponse = now;
            started = now;
            broughtNewEntries = false;
            waiting.clear();
            requested.clear();
            waiting.add("");
            requestMore(now);
        }
    }

    /**
     * Continues after a response whose entries were merged; returns whether the exchange has ended.
     *
     * @param isAhead whether others are so far ahead that this node skips their entries: then the
     *     exchange is not complete (MGP1-REC-006)
     */
    boolean received(String source, Body response, boolean wasNew, boolean isAhead, long now) {
        String prefix = response.prefix();
        if (!source.equals(peer) || requested.remove(prefix) == null) {
            return false;
        }
        lastResponse = now;
        broughtNewEntries |= wasNew;
        if (wasNew && !response.more().isEmpty()) {
            waiting.push(prefix);
        } else if (prefix.length() < LONGEST_PREFIX) {
            DIGITS.chars()
                    .filter(digit -> response.more().indexOf(digit) >= 0)
                    .forEach(digit -> waiting.push(prefix + (char) digit));
        }
        requestMore(now);
        if (!requested.isEmpty()) {
            return false;
        }
        peer = null;
        if (broughtNewEntries) {
            nextExchange = Math.min(nextExchange, now + config.get(Parameter.GOSSIP_INTERVAL));
        }
        avoided = isAhead ? source : null;
        if (!isAhead) {
            reportSynchronized();
        }
        return true;
    }

    private void requestMore(long now) {
        while (requested.size() < REQUESTS_AT_ONCE && !waiting.isEmpty()) {
            String prefix = waiting.pop();
            requested.put(prefix, now);
            request(prefix);
        }
    }

    private void request(String prefix) {
        outbox.send(peer, outbox.encode(Type.SYNC, Body.syncRequest(prefix, digests(prefix))));
    }

    private Map<String, String> digests(String prefix) {
        Map<String, String> digests = new TreeMap<>();
        for (String digit : DIGITS.split("")) {
            String digest = store.digest(prefix + digit);
            if (digest != null) {
                digests.put(digit, digest);
            }
        }
        return digests;
    }

    /** Takes a request for the empty prefix; returns whether its sender has the same entries. */
    boolean compare(String source, Body request, long now) {
        boolean isEqual = digests("").equals(request.digests());
        if (!isEqual && now >= differsFrom) {
            differsFrom = now + config.get(Parameter.SYNC_INTERVAL);
            prefer(source, now);
        }
        return isEqual;
    }

    /** The response to the request of a member (MGP1-SYN-003 and 004). */
    byte[] response(Body request) {
        String prefix = request.prefix();
        List<String> differing = new ArrayList<>();
        for (String digit : DIGITS.split("")) {
            String own = store.digest(prefix + digit);
            if (own != null && !own.equals(request.digests().get(digit))) {
                differing.add(digit);
            }
        }
        differing.sort(Comparator.comparingInt(digit -> store.count(prefix + digit)));
        byte[][] response = new byte[1][];
        fit.largest(differing.size(), count -> {
            response[0] = encode(prefix, differing, differing.subList(0, count));
            return response[0] != null;
        });
        // More entries can need fewer bytes, so each of the digits may be the one that fits.
        for (int i = 1; i < differing.size() && response[0] == null; i++) {
            response[0] = encode(prefix, differing, differing.subList(i, i + 1));
        }
        return response[0] == null ? encode(prefix, differing, List.of()) : response[0];
    }

    /** A response that holds all entries below some of the digits, or null when they do not fit. */
    private byte[] encode(String prefix, List<String> differing, List<String> whole) {
        int count =
                whole.stream().mapToInt(digit -> store.count(prefix + digit)).sum();
        if (count > MOST_ENTRIES) {
            return null;
        }
        List<Entry> entries = new ArrayList<>();
        whole.forEach(digit -> entries.addAll(store.entriesBelow(prefix + digit)));
        String more = differing.stream().filter(digit -> !whole.contains(digit)).collect(Collectors.joining());
        return outbox.response(Body.syncResponse(prefix, entries, more));
    }
}
