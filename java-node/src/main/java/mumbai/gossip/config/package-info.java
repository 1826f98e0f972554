/**
 * The settings of a node.
 *
 * @since 0.1.0
 */
package mumbai.gossip.config;
