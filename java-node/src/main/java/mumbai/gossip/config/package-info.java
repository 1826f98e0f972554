/** The settings of a node. */
@NullMarked
package mumbai.gossip.config;

import org.jspecify.annotations.NullMarked;
