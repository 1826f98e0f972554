/**
 * A node as a state machine, which turns calls into datagrams and events. It does no I/O, and gets its
 * time and its random seed from the caller. Start with {@link mumbai.gossip.protocol.Machine}.
 */
@NullMarked
package mumbai.gossip.protocol;

import org.jspecify.annotations.NullMarked;
