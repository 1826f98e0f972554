package mumbai.gossip.protocol;

/**
 * The node was down for longer than {@code tombstoneRetention}, so it may have restored keys that
 * are deleted.
 *
 * <p>No exchange of its own brings those deletions. A peer replies with them when it loads such a
 * key (MGP1-ARC-002), so the node is not ready until each restored entry is confirmed or gone.
 *
 * @param orphans the number of entries that are neither
 * @param lastProgress when that number last fell
 */
record LongAbsence(long orphans, Mono lastProgress) {}
