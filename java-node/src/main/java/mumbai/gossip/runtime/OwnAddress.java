package mumbai.gossip.runtime;

import java.io.IOException;
import java.math.BigInteger;
import java.net.Inet4Address;
import java.net.Inet6Address;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.nio.channels.DatagramChannel;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.stream.Stream;

/** Finds out whether this host has an address, without sending anything. */
final class OwnAddress {
    private static final Path ROUTES = Path.of("/proc/self/net/ipv6_route");
    /** A router's full table would take too long to read. */
    private static final int MAX_ROUTES = 4_096;

    /** The flag of a route to an address of this host. */
    private static final long RTF_LOCAL = 0x8000_0000L;

    private static final int IPV6_BITS = 128;

    private OwnAddress() {}

    /** Binding alone does not show this, because {@code ip_nonlocal_bind} lets a socket bind to any address. */
    static boolean isOwn(InetAddress address) {
        return isOwnSource(address) || (address instanceof Inet6Address && hasLocalRoute(address));
    }

    private static boolean isOwnSource(InetAddress address) {
        // IPv4 refuses to connect from a foreign source. IPv6 allows that, but chooses the destination as
        // the source exactly if an interface has it (RFC 6724).
        try (DatagramChannel probe = Sockets.open(address)) {
            probe.bind(address instanceof Inet4Address ? new InetSocketAddress(address, 0) : null);
            probe.connect(new InetSocketAddress(address, probe.socket().getLocalPort()));
            return ((InetSocketAddress) probe.getLocalAddress()).getAddress().equals(address);
        } catch (IOException | UnsupportedOperationException _) {
            return false;
        }
    }

    /** Whether Linux has the address from {@code ip -6 route add local}, and lets sockets use it. */
    private static boolean hasLocalRoute(InetAddress address) {
        try (DatagramChannel probe = Sockets.open(address);
                Stream<String> routes = Files.lines(ROUTES, StandardCharsets.ISO_8859_1)) {
            probe.bind(new InetSocketAddress(address, 0));
            BigInteger bits = new BigInteger(1, address.getAddress());
            return routes.limit(MAX_ROUTES).anyMatch(route -> isLocalRouteTo(bits, route.split(" ", -1)));
        } catch (IOException | RuntimeException _) {
            return false;
        }
    }

    /** A local default route does not count, because transparent proxies have one for foreign addresses. */
    private static boolean isLocalRouteTo(BigInteger address, String[] route) {
        BigInteger destination = new BigInteger(route[0], 16);
        int prefixLength = Integer.parseInt(route[1], 16);
        long flags = Long.parseLong(route[8], 16);

        boolean isLocal = (flags & RTF_LOCAL) != 0;
        boolean isInPrefix = destination.xor(address).bitLength() <= IPV6_BITS - prefixLength;
        return isLocal && prefixLength > 0 && isInPrefix;
    }
}
