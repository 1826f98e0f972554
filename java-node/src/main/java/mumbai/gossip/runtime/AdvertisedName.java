package mumbai.gossip.runtime;

import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.UnknownHostException;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;

/** Checks the host name that a node advertises. A container on two networks has two addresses under its name. */
public final class AdvertisedName {
    private AdvertisedName() {}

    /**
     * Returns a warning if the address was resolved from a name that has further addresses of the same IP version,
     * because their order can change from one start to the next.
     */
    public static Optional<String> ambiguity(InetSocketAddress advertised) {
        InetAddress chosen = advertised.getAddress();
        String name = advertised.getHostString();

        List<String> addresses;
        try {
            addresses = Arrays.stream(InetAddress.getAllByName(name))
                    .filter(address -> address.getClass() == chosen.getClass())
                    .map(InetAddress::getHostAddress)
                    .distinct()
                    .toList();
        } catch (UnknownHostException _) {
            return Optional.empty();
        }

        if (addresses.size() < 2) {
            return Optional.empty();
        }
        return Optional.of("`" + name + "` has several addresses (" + String.join(", ", addresses)
                + "), and this node advertises " + chosen.getHostAddress()
                + ", which its peers may not reach; advertise an address, or a name that has only one");
    }
}
