package mumbai.gossip.protocol;

import java.util.List;

/** What a machine wants done, in order. */
public record Effects(List<Outbound> sent, List<Event> events) {
    /** A datagram to send. */
    @SuppressWarnings("ArrayRecordComponent") // Datagrams are sent, never compared.
    public record Outbound(String to, byte[] datagram) {}
}
