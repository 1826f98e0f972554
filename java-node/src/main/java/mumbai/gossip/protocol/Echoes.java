package mumbai.gossip.protocol;

import java.util.HashMap;
import java.util.List;
import java.util.Map;

/**
 * Lets a broadcast have more than {@link Broadcast#DATAGRAMS_AT_ONCE} datagrams while peers keep
 * up.
 *
 * <p>Every node broadcasts every new entry once, and ring neighbors send to each other
 * (MGP1-DIS-003). So a neighbor that keeps up sends this node about as many datagrams as it gets,
 * which are its <em>echoes</em>. This node may be ahead of each neighbor by as many datagrams as
 * that neighbor has sent in the last 50 ms.
 */
final class Echoes {
    /** For how many milliseconds an echo counts as recent. Broadcasts cannot grow if echoes take longer. */
    private static final double RECENT_FOR = 50;
    /** For how many milliseconds a neighbor owes an echo. Lost datagrams and replaced entries get none. */
    private static final double OWED_FOR = 1_000;
    /** Linux charges a datagram about twice its size, and half of the buffer is kept for stalls. */
    private static final int BUFFER_PER_BYTE = 4;

    private final Map<String, Neighbor> neighbors = new HashMap<>();
    private Mono faded = Mono.ALWAYS;
    /** The bytes of this node's socket buffer. Peers are assumed to have as many. */
    private long receiveBuffer;

    /** Numbers of datagrams, which fade with time. */
    private static final class Neighbor {
        double recent;
        /** Negative if the neighbor is ahead of this node. */
        double owed;
    }

    void setReceiveBuffer(long bytes) {
        receiveBuffer = bytes;
    }

    /** Records a datagram of a member's broadcast. */
    void onReceived(String address) {
        Neighbor neighbor = neighbors.get(address);
        if (neighbor != null) {
            neighbor.recent++;
            neighbor.owed--;
        }
    }

    /** Records a datagram of this node's broadcast. */
    void onSent() {
        neighbors.values().forEach(neighbor -> neighbor.owed++);
    }

    /**
     * Returns how many datagrams the slowest of these neighbors can take now.
     *
     * @param size the bytes that a neighbor receives if each of its senders sends one datagram
     */
    int room(List<String> addresses, long size, Mono now) {
        long elapsed = now.since(faded);
        faded = now;
        neighbors.keySet().retainAll(addresses);

        long room = addresses.isEmpty() ? 0 : receiveBuffer / (BUFFER_PER_BYTE * size);
        for (String address : addresses) {
            Neighbor neighbor = neighbors.computeIfAbsent(address, _ -> new Neighbor());
            neighbor.recent *= RECENT_FOR / (RECENT_FOR + elapsed);
            neighbor.owed *= OWED_FOR / (OWED_FOR + elapsed);
            room = Math.min(room, (long) (neighbor.recent - neighbor.owed));
        }
        return Math.clamp(room, 0, Integer.MAX_VALUE);
    }
}
