package mumbai.gossip;

import java.util.Map;

/**
 * Figures of a node for metrics. Counters start at 0 with the node.
 *
 * @param alive members that are ALIVE, without the node itself
 * @param suspect members that are SUSPECT
 * @param dead members that are DEAD
 * @param entries keys that a reader sees
 * @param freeEntries new keys that fit into the store
 * @param isSynchronized whether the node has loaded the entries of the cluster
 * @param failedSends datagrams that were not sent because of an error
 * @param refused rejected datagrams and skipped items by reason code
 * @param accepted accepted datagrams by the id of their key; empty for a node without keys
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
