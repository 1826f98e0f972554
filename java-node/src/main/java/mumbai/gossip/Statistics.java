package mumbai.gossip;

import java.util.Map;

/**
 * A node's gauges and counters. The counters restart from 0 whenever the node starts.
 *
 * @param alive the number of ALIVE members, excluding this node
 * @param suspect the number of SUSPECT members
 * @param dead the number of DEAD members
 * @param entries the number of keys that reads see
 * @param freeEntries how many more keys fit into the store
 * @param isSynchronized whether the node has finished its initial sync
 * @param sentDatagrams datagrams sent
 * @param sentBytes bytes sent
 * @param failedSends datagrams that could not be sent
 * @param receivedDatagrams datagrams received
 * @param receivedBytes bytes received
 * @param refused rejected datagrams and skipped items, by reason code
 * @param accepted accepted datagrams by encryption key id, or an empty map without a key file
 */
public record Statistics(
        long alive,
        long suspect,
        long dead,
        long entries,
        long freeEntries,
        boolean isSynchronized,
        long sentDatagrams,
        long sentBytes,
        long failedSends,
        long receivedDatagrams,
        long receivedBytes,
        Map<String, Long> refused,
        Map<String, Long> accepted) {}
