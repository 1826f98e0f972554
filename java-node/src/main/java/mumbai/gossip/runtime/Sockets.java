package mumbai.gossip.runtime;

import java.io.Closeable;
import java.io.IOException;
import java.net.BindException;
import java.net.Inet4Address;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.StandardProtocolFamily;
import java.net.StandardSocketOptions;
import java.nio.ByteBuffer;
import java.nio.channels.DatagramChannel;
import java.nio.channels.SelectionKey;
import java.nio.channels.Selector;
import mumbai.gossip.wire.Address;

/**
 * The UDP sockets of a node. A node that listens on all addresses has a second socket on its advertised
 * address, because the system could otherwise choose any address as the source (MGP1-ENV-002).
 */
final class Sockets implements Closeable {
    private static final int MAX_DATAGRAM = 65_507;
    private static final int RECEIVE_BUFFER = 1 << 20;
    private static final long CHECK_INTERVAL_NANOS = 1_000_000_000;
    private static final boolean IS_WINDOWS = System.getProperty("os.name", "").startsWith("Windows");
    private static final boolean IS_LINUX = System.getProperty("os.name", "").equals("Linux");

    private final ByteBuffer buffer = ByteBuffer.allocate(MAX_DATAGRAM);
    private final Selector selector;
    private final DatagramChannel main;
    private final InetSocketAddress local;
    /** The second socket, or null. */
    private DatagramChannel advertised;
    /**
     * The advertised address, or null unless the node listens on all addresses. The host can get or
     * lose the address at any time, and behind NAT it never has it.
     */
    private InetAddress source;
    /** Whether the host has the advertised address. IPv6 keeps sending from an address that has left the host. */
    private boolean hasSource;

    private long nextCheck = System.nanoTime();

    /** Whether a socket lets another socket bind to its port. */
    private enum PortUse {
        SHARED,
        EXCLUSIVE
    }

    /** Listens on an address. The selector notices datagrams. */
    Sockets(Selector selector, InetSocketAddress listen) throws IOException {
        this.selector = selector;
        main = open(listen.getAddress());
        try {
            main.bind(listen);
            main.register(selector, SelectionKey.OP_READ);
            local = (InetSocketAddress) main.getLocalAddress();
        } catch (IOException | RuntimeException e) {
            main.close();
            if (e instanceof BindException) {
                throw new IOException("cannot listen on " + Address.of(listen) + ": " + e.getMessage(), e);
            }
            throw e;
        }
    }

    static DatagramChannel open(InetAddress address) throws IOException {
        DatagramChannel channel = DatagramChannel.open(
                address instanceof Inet4Address ? StandardProtocolFamily.INET : StandardProtocolFamily.INET6);
        channel.setOption(StandardSocketOptions.SO_RCVBUF, RECEIVE_BUFFER);
        channel.configureBlocking(false);
        return channel;
    }

    /** Where the node listens. */
    InetSocketAddress local() {
        return local;
    }

    /** Returns the bytes of the receive buffer, as Linux counts them. The JDK reports half of that number there. */
    long receiveBuffer() throws IOException {
        long reported = main.getOption(StandardSocketOptions.SO_RCVBUF);
        return IS_LINUX ? 2 * reported : reported;
    }

    /** Sends from this address as soon as this host has it, if the node listens on all addresses. */
    void advertise(InetAddress address) throws IOException {
        source = local.getAddress().isAnyLocalAddress() ? address : null;
        checkSource();
    }

    /** Checks at most once a second whether the host has the advertised address, and opens the second socket if so. */
    private void checkSource() throws IOException {
        if (source == null || System.nanoTime() - nextCheck < 0) {
            return;
        }

        nextCheck = System.nanoTime() + CHECK_INTERVAL_NANOS;
        hasSource = OwnAddress.isOwn(source);
        if (hasSource && advertised == null) {
            openAdvertised();
        }
    }

    /** Opens the second socket if possible. The port is shared only while that socket binds. */
    private void openAdvertised() throws IOException {
        DatagramChannel second = null;
        try {
            second = open(source);
            setPortUse(main, PortUse.SHARED);
            setPortUse(second, PortUse.SHARED);
            second.bind(new InetSocketAddress(source, local.getPort()));
            setPortUse(second, PortUse.EXCLUSIVE);
            second.register(selector, SelectionKey.OP_READ);
            advertised = second;
        } catch (IOException | UnsupportedOperationException _) {
            if (second != null) {
                second.close();
            }
        } finally {
            setPortUse(main, PortUse.EXCLUSIVE);
        }
    }

    /** Linux can accept a datagram from loopback to another host, which then drops it. */
    private static boolean canReach(InetAddress source, InetAddress to) {
        return source.getClass() == to.getClass() && (to.isLoopbackAddress() || !source.isLoopbackAddress());
    }

    /** Does nothing on Windows, where this option would let other processes share the port permanently. */
    private static void setPortUse(DatagramChannel channel, PortUse use) throws IOException {
        if (!IS_WINDOWS) {
            channel.setOption(StandardSocketOptions.SO_REUSEADDR, use == PortUse.SHARED);
        }
    }

    /** Reads a datagram, or returns null if there is none. */
    Datagram receive() throws IOException {
        if (advertised == null) {
            // Without a second socket, the node cannot tell to which address a datagram was sent.
            return receive(main, /* isForOther= */ false);
        }

        Datagram datagram = receive(advertised, /* isForOther= */ false);
        return datagram != null ? datagram : receive(main, /* isForOther= */ true);
    }

    private Datagram receive(DatagramChannel channel, boolean isForOther) throws IOException {
        InetSocketAddress from = (InetSocketAddress) channel.receive(buffer.clear());
        if (from == null) {
            return null;
        }

        byte[] payload = new byte[buffer.flip().remaining()];
        buffer.get(payload);
        return new Datagram(payload, Address.of(from), System.nanoTime(), isForOther);
    }

    /**
     * Sends a datagram. Returns its size, or 0 if the socket's buffer had no room.
     *
     * @param cause the datagram that has caused it, or null. A reply leaves from the socket that received its request
     */
    int send(byte[] datagram, String address, Datagram cause) throws IOException {
        InetSocketAddress to = Address.socket(address);
        checkSource();

        boolean canUseAdvertised = advertised != null && hasSource && canReach(source, to.getAddress());
        boolean isReplyFromMain = cause != null && cause.isForOther() && address.equals(cause.source());
        if (canUseAdvertised && !isReplyFromMain) {
            try {
                return advertised.send(ByteBuffer.wrap(datagram), to);
            } catch (IOException _) {
                // If the advertised address has left the host or has no route, any source beats silence.
            }
        }
        return main.send(ByteBuffer.wrap(datagram), to);
    }

    @Override
    public void close() throws IOException {
        main.close();
        if (advertised != null) {
            advertised.close();
        }
    }
}
