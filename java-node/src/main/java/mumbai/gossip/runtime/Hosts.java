package mumbai.gossip.runtime;

import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.UnknownHostException;
import java.util.regex.Pattern;
import mumbai.gossip.wire.Address;

/** Checks the hosts in a node's settings. Each method throws {@link IllegalArgumentException} for an invalid one. */
public final class Hosts {
    /** A name, an IPv4 address, or an IPv6 address with or without brackets. */
    private static final Pattern HOST =
            Pattern.compile("[^\\s:/,@\\[\\]]+|\\[?[0-9A-Fa-f]*:[0-9A-Fa-f]*:[0-9A-Fa-f:.]*(%[\\w.-]+)?]?");

    private static final Pattern DOTTED_QUAD = Pattern.compile("\\d+(\\.\\d+){3}");

    private Hosts() {}

    /** Returns whether a string has the form of one host name or IP address. */
    public static boolean isHost(String text) {
        return HOST.matcher(text).matches();
    }

    /** Resolves an address of this node. If the name is unknown, the error's cause is the failed lookup. */
    public static InetSocketAddress resolve(String host, int port) {
        checkForm(host);
        try {
            return new InetSocketAddress(InetAddress.getByName(host), port);
        } catch (UnknownHostException e) {
            throw new IllegalArgumentException("unknown host " + host, e);
        }
    }

    /** Returns the unresolved address of a seed node. A name may be unknown now, because it can resolve later. */
    public static InetSocketAddress seed(String host, int port) {
        checkForm(host);
        if (port < 1 || port > Address.MAX_PORT) {
            throw new IllegalArgumentException("a seed's port must be 1 to " + Address.MAX_PORT + ", not " + port);
        }
        if (isImpossibleAddress(host, port)) {
            throw new IllegalArgumentException(
                    "no node can have the address " + host + "; pass the address that the seed node advertises");
        }
        return InetSocketAddress.createUnresolved(host, port);
    }

    /** Returns the address that peers use. {@code advertised} may be null, or have port 0 for the listen port. */
    public static InetSocketAddress forPeers(InetSocketAddress listen, InetSocketAddress advertised) {
        if (advertised == null) {
            return listen;
        }
        return advertised.getPort() == 0
                ? new InetSocketAddress(advertised.getAddress(), listen.getPort())
                : advertised;
    }

    /** Refuses to listen beyond loopback, unless the node has a key or its owner has opted out of encryption. */
    public static void checkExposure(InetSocketAddress listen, boolean hasKey, boolean allowsUnencrypted) {
        if (!listen.getAddress().isLoopbackAddress() && !hasKey && !allowsUnencrypted) {
            throw new IllegalArgumentException("cannot listen on " + Address.format(listen.getAddress())
                    + " without an encryption key, because anyone who can reach it could read and write the store; "
                    + "create a key with `mumbai-gossip keygen` and pass it with Builder.keyFile, "
                    + "or pass Builder.allowUnencrypted(true) on a trusted network");
        }
    }

    /** The JDK would take a null or empty host, as from an unset environment variable, for loopback. */
    private static void checkForm(String host) {
        if (host == null || host.isEmpty()) {
            throw new IllegalArgumentException("the host is null or empty; pass an IP address or a host name");
        }
        if (!isHost(host)) {
            throw new IllegalArgumentException("`" + host + "` is not a host; pass one IP address or host name");
        }
    }

    /** Returns whether a host is an IP address that is invalid or not unicast. It asks no name service. */
    private static boolean isImpossibleAddress(String host, int port) {
        if (!host.contains(":")) {
            return DOTTED_QUAD.matcher(host).matches() && !Address.isValid(host + ":" + port);
        }

        try {
            return !Address.isValid(Address.of(InetAddress.getByName(host), port));
        } catch (UnknownHostException _) {
            return true;
        }
    }
}
