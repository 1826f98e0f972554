/**
 * The Java node of the Mumbai Gossip Protocol, version 1. {@link mumbai.gossip.MumbaiGossipProtocol} is its API.
 *
 * <p>Only this package and {@code mumbai.gossip.config} are public. The other packages are internal and can change,
 * even though the class path does not hide them.
 */
@NullMarked
package mumbai.gossip;

import org.jspecify.annotations.NullMarked;
