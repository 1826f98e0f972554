package mumbai.gossip.protocol;

/**
 * One run of a node, from its start until it exits.
 *
 * @param updated the start time. It is always above the previous run's, so that peers can detect a
 *     restart
 */
record Run(Wall updated, Mono started) {}
