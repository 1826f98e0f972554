package mumbai.gossip.runtime;

import java.net.Inet6Address;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.UnknownHostException;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import mumbai.gossip.wire.Address;

/** The seeds of a node. They can have host names, whose addresses change. */
public final class Seeds {
    private static final System.Logger LOGGER = new ShutdownSafeLogger(Seeds.class);

    private final Map<InetSocketAddress, RateLimitedLog> warnings = new ConcurrentHashMap<>();
    private final InetAddress local;
    private final Resolver resolver;
    /** Each seed as given, with its addresses when its name was last resolved. */
    private final Map<InetSocketAddress, List<String>> addresses = new ConcurrentHashMap<>();

    private volatile boolean needsPeer;

    /** A name service. */
    @FunctionalInterface
    public interface Resolver {
        /** All addresses of a host. */
        InetAddress[] resolve(String host) throws UnknownHostException;
    }

    /** Gets the addresses of the seeds. */
    @FunctionalInterface
    interface User {
        /** Uses all known addresses; {@code isComplete} is false while the node must wait for further addresses. */
        void use(List<String> addresses, boolean isComplete);
    }

    /** Seeds of a node that listens on {@code local}. */
    public Seeds(InetAddress local, Resolver resolver) {
        this.local = local;
        this.resolver = resolver;
    }

    /** Adds a seed that is not resolved yet. */
    public void add(InetSocketAddress seed) {
        addresses.putIfAbsent(seed, List.of());
    }

    /** Sets whether the node must not start a cluster of its own, even if its seeds come to stand only for itself. */
    public void setNeedsPeer(boolean needsPeer) {
        this.needsPeer = needsPeer;
    }

    /** Whether there is no seed. */
    public boolean isEmpty() {
        return addresses.isEmpty();
    }

    /** Returns all seeds as the user gave them. */
    List<String> names() {
        return addresses.keySet().stream().map(Seeds::name).sorted().toList();
    }

    /** Returns the seeds for which no lookup has succeeded, as the user gave them. */
    List<String> unresolved() {
        return addresses.entrySet().stream()
                .filter(seed -> seed.getValue().isEmpty())
                .map(seed -> name(seed.getKey()))
                .sorted()
                .toList();
    }

    private static String name(InetSocketAddress seed) {
        return seed.getHostString() + ":" + seed.getPort();
    }

    /**
     * Asks the name service for each seed, which can take long, and reports after each what is
     * known then. A name that has no address now keeps those that it had.
     */
    void resolve(User user) {
        // IP addresses first, because they need no name service.
        Comparator<InetSocketAddress> order = Comparator.comparing(seed -> !isIpAddress(seed.getHostString()));
        for (InetSocketAddress seed : addresses.keySet().stream().sorted(order).toList()) {
            // Resolve outside the map's lock, so that a slow lookup does not block other threads.
            addresses.put(seed, resolve(seed, addresses.get(seed)));

            List<String> known = addresses.values().stream()
                    .flatMap(Collection::stream)
                    .distinct()
                    .toList();
            boolean isComplete = !needsPeer && addresses.values().stream().noneMatch(List::isEmpty);
            user.use(known, isComplete);
        }
    }

    /** Looks up each seed once, and warns about the seeds that do not resolve. */
    public void check() {
        resolve((_, _) -> {});
    }

    /**
     * Looks up each seed once, and returns whether one is another node than this.
     *
     * @throws UnknownHostException if the answer depends on a name that does not resolve
     */
    public boolean hasOtherNode(InetSocketAddress listen, InetSocketAddress advertised) throws UnknownHostException {
        check();
        boolean hasOther = addresses.values().stream()
                .flatMap(Collection::stream)
                .map(Address::socket)
                .anyMatch(seed -> !seed.equals(advertised) && !isListening(listen, seed));
        if (hasOther) {
            return true;
        }

        for (Map.Entry<InetSocketAddress, List<String>> seed : addresses.entrySet()) {
            if (seed.getValue().isEmpty()) {
                throw new UnknownHostException(
                        "cannot resolve `" + seed.getKey().getHostString() + "`");
            }
        }
        return false;
    }

    /** Returns whether a datagram to {@code at} arrives at the socket of this host that listens on {@code listen}. */
    static boolean isListening(InetSocketAddress listen, InetSocketAddress at) {
        if (listen.getAddress().isAnyLocalAddress() && listen.getPort() == at.getPort()) {
            return at.getAddress().isLoopbackAddress() || OwnAddress.isOwn(at.getAddress());
        }
        return listen.equals(at);
    }

    /** Returns whether an address belongs to a seed. */
    boolean contains(String address) {
        return addresses.values().stream().anyMatch(found -> found.contains(address));
    }

    private static boolean isIpAddress(String host) {
        boolean isV6 = host.indexOf(':') >= 0;
        boolean endsWithDigit = !host.isEmpty() && Character.isDigit(host.charAt(host.length() - 1));
        return isV6 || endsWithDigit;
    }

    /** A socket sends only to its own IP version, but a socket that listens on {@code ::} also sends to IPv4. */
    private boolean reaches(InetAddress ip) {
        boolean isDualStack = local instanceof Inet6Address && local.isAnyLocalAddress();
        return ip.getClass() == local.getClass() || isDualStack;
    }

    private List<String> resolve(InetSocketAddress seed, List<String> before) {
        List<String> found = new ArrayList<>();
        String error = "it has no address that this node can send to";
        try {
            for (InetAddress ip : resolver.resolve(seed.getHostString())) {
                String address = Address.of(ip, seed.getPort());
                if (reaches(ip) && Address.isValid(address)) {
                    found.add(address);
                }
            }
        } catch (UnknownHostException _) {
            error = "unknown host";
        }

        if (found.isEmpty()) {
            warnUnresolved(seed, error);
            return before;
        }
        return found;
    }

    private void warnUnresolved(InetSocketAddress seed, String reason) {
        RateLimitedLog log = warnings.computeIfAbsent(seed, _ -> new RateLimitedLog(LOGGER, /* pauseSeconds= */ 60));
        log.warn(() -> "cannot resolve seed " + name(seed) + ": " + reason + "; retrying");
    }
}
