package mumbai.gossip.protocol;

/** How far a node has come in loading the cluster's entries. */
sealed interface Bootstrap {
    /**
     * The node has not finished its initial sync.
     *
     * @param seedsUntil until then, the first exchange waits for missing seeds, which may have the
     *     oldest store
     * @param aloneAfter until then, a node without seeds looks for the members of its previous run
     */
    record Loading(Mono seedsUntil, Mono aloneAfter) implements Bootstrap {}

    /** The node has finished its initial sync, or is the first node of its cluster. */
    record Synchronized(Mono since) implements Bootstrap {}
}
