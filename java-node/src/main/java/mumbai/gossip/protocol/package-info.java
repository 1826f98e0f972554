/**
 * A node as a state machine: calls in, datagrams and events out. No I/O, no clock, no randomness of
 * its own.
 */
@NullMarked
package mumbai.gossip.protocol;

import org.jspecify.annotations.NullMarked;
