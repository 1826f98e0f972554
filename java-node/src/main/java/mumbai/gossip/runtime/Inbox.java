package mumbai.gossip.runtime;

import java.io.IOException;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.Deque;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.function.LongSupplier;

/**
 * Datagrams that have been read from the socket and wait to be handled.
 *
 * <p>A sign of life is dated by its sender's clock. A node that worked through a long backlog in order
 * would see only old signs of life, and mark healthy members DEAD. So once a datagram has waited too
 * long, the node is behind until its inbox is empty. It then handles probes and answers first, and
 * the other datagrams newest first. To the protocol, that is a network that reorders and
 * loses datagrams, and anti-entropy repairs the loss.
 */
final class Inbox {
    /** The wait after which the node is behind. Ordinary bursts take less, and keep their order. */
    private static final long BEHIND = TimeUnit.SECONDS.toNanos(1);
    /** The wait after which a datagram is dropped. */
    private static final long EXPIRY = TimeUnit.SECONDS.toNanos(10);
    /** How long one search for a probe or an answer may hold up timers and entries. */
    private static final long SEARCH = TimeUnit.MILLISECONDS.toNanos(200);
    /** In bytes. It exceeds the socket's buffer, so that any burst that fits there also fits here. */
    private static final int CAPACITY = 4 << 20;
    /** The bytes to read from the socket in a row, so that a flood leaves time to handle some of them. */
    private static final int READ_AT_ONCE = 1 << 20;
    /** Added to the size of each datagram, so that empty datagrams fill the inbox too. */
    private static final int OVERHEAD = 512;
    /** All non-members count as this one sender. */
    private static final String NON_MEMBERS = "";

    private final LongSupplier nanoTime;
    private final Triage triage;
    private final Deque<Datagram> inOrder = new ArrayDeque<>();
    private final Turns unexamined = new Turns();
    /** Datagrams that turned out not to be urgent. */
    private final Turns deferred = new Turns();

    private int size;
    private int dropped;

    /** What the inbox asks about datagrams while the node is behind. */
    interface Triage {
        boolean isMember(String source);

        boolean isUrgent(Datagram datagram);
    }

    /** Where datagrams come from. */
    @FunctionalInterface
    interface Reader {
        /** Returns null if no datagram is waiting. */
        Datagram read() throws IOException;
    }

    /** A queue for each sender. Senders take turns, so that a busy sender cannot hide a quiet one. */
    private final class Turns {
        /** Each queue is ordered by arrival. */
        final Map<String, List<Datagram>> queues = new LinkedHashMap<>();

        void add(Datagram datagram) {
            String sender = triage.isMember(datagram.source()) ? datagram.source() : NON_MEMBERS;
            List<Datagram> queue = queues.computeIfAbsent(sender, absent -> new ArrayList<>());
            int found = Collections.binarySearch(queue, datagram, Comparator.comparingLong(Datagram::arrived));
            queue.add(found < 0 ? -found - 1 : found + 1, datagram);
        }

        /** Removes and returns the newest datagram of the next sender, or null if there is none. */
        Datagram take() {
            while (!queues.isEmpty()) {
                String sender = queues.keySet().iterator().next();
                List<Datagram> queue = queues.remove(sender);
                if (queue.size() > 1) {
                    queues.put(sender, queue);
                }
                if (!queue.isEmpty()) {
                    return queue.remove(queue.size() - 1);
                }
            }
            return null;
        }
    }

    Inbox(LongSupplier nanoTime, Triage triage) {
        this.nanoTime = nanoTime;
        this.triage = triage;
    }

    boolean isEmpty() {
        return size == 0;
    }

    /** Adds datagrams until the reader has no more, up to a limit. */
    void fill(Reader reader) throws IOException {
        int limit = size + READ_AT_ONCE;
        while (size < limit) {
            Datagram datagram = reader.read();
            if (datagram == null) {
                return;
            }
            inOrder.add(datagram);
            size += sizeOf(datagram);
        }
    }

    /** Removes and returns the datagram to handle next, or null if there is none. */
    Datagram take() {
        long now = nanoTime.getAsLong();
        Datagram datagram;
        if (isBehind(now)) {
            while (!inOrder.isEmpty()) {
                unexamined.add(inOrder.remove());
            }
            shed(now);
            Datagram urgent = findUrgent(now);
            datagram = urgent != null ? urgent : deferred.take();
        } else {
            datagram = inOrder.poll();
        }
        if (datagram != null) {
            size -= sizeOf(datagram);
        }
        return datagram;
    }

    /** Returns how many datagrams were dropped since the last call. */
    int takeDropped() {
        int taken = dropped;
        dropped = 0;
        return taken;
    }

    private boolean isBehind(long now) {
        return !unexamined.queues.isEmpty()
                || !deferred.queues.isEmpty()
                || size > CAPACITY
                || (!inOrder.isEmpty() && now - inOrder.getFirst().arrived() > BEHIND);
    }

    /** Drops expired datagrams, and then the oldest of the longest queue until the rest fits. */
    private void shed(long now) {
        List<List<Datagram>> queues = new ArrayList<>(deferred.queues.values());
        queues.addAll(unexamined.queues.values());
        for (List<Datagram> queue : queues) {
            while (!queue.isEmpty() && now - queue.get(0).arrived() > EXPIRY) {
                dropOldest(queue);
            }
        }
        while (size > CAPACITY) {
            dropOldest(Collections.max(queues, Comparator.comparingInt(List::size)));
        }
    }

    private void dropOldest(List<Datagram> queue) {
        size -= sizeOf(queue.remove(0));
        dropped++;
    }

    /** Examines each sender's newest datagram in turn, and defers those that are not urgent. */
    private Datagram findUrgent(long begin) {
        for (Datagram datagram = unexamined.take(); datagram != null; datagram = unexamined.take()) {
            try {
                if (triage.isUrgent(datagram)) {
                    return datagram;
                }
            } catch (RuntimeException e) {
                size -= sizeOf(datagram);
                throw e;
            }
            deferred.add(datagram);
            if (nanoTime.getAsLong() - begin > SEARCH) {
                break;
            }
        }
        return null;
    }

    private static int sizeOf(Datagram datagram) {
        return datagram.payload().length + OVERHEAD;
    }
}
