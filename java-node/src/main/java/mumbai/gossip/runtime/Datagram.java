package mumbai.gossip.runtime;

/**
 * A datagram that has been read.
 *
 * @param arrived when it was read, in nanoseconds of the monotonic clock
 * @param isForOther whether it was sent to an address of this host other than the advertised one
 */
@SuppressWarnings("ArrayRecordComponent") // Datagrams are never compared.
record Datagram(byte[] payload, String source, long arrived, boolean isForOther) {}
