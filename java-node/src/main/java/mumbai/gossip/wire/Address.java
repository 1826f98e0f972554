package mumbai.gossip.wire;

import java.net.Inet4Address;
import java.net.InetAddress;
import java.net.InetSocketAddress;

/**
 * Addresses such as {@code 127.0.0.1:9100} and {@code [::1]:9100}. Each address has exactly one
 * text (chapter 4), so the rest of the program keeps and compares them as strings.
 */
public final class Address {
    /** The highest UDP port. */
    public static final int MAX_PORT = 65_535;

    private static final int MAX_PORT_DIGITS = 5;

    /** The number of bytes in an IPv4 address. */
    private static final int OCTETS = 4;
    /** The number of 16-bit groups in an IPv6 address. */
    private static final int GROUPS = 8;
    /** The length of the longest IPv6 address: eight groups of four digits, and seven colons. */
    private static final int MAX_V6_LENGTH = 39;

    private Address() {}

    /** Returns whether a string is the canonical form of a unicast address with a port. */
    public static boolean isValid(String text) {
        int colon = text == null ? -1 : text.lastIndexOf(':');
        if (colon < 1) {
            return false;
        }

        int port = decimal(text, colon + 1, text.length());
        if (port < 1 || port > MAX_PORT) {
            return false;
        }

        boolean isBracketed = text.charAt(0) == '[' && text.charAt(colon - 1) == ']';
        if (isBracketed) {
            return colon > 2 && isV6(text.substring(1, colon - 1));
        }
        return isV4(text, colon);
    }

    /** Formats a resolved socket address. */
    public static String of(InetSocketAddress socket) {
        return of(socket.getAddress(), socket.getPort());
    }

    /** Formats an IP address and a port. */
    public static String of(InetAddress ip, int port) {
        return (ip instanceof Inet4Address ? format(ip) : "[" + format(ip) + "]") + ":" + port;
    }

    /** Formats an IP address, without brackets. */
    public static String format(InetAddress ip) {
        if (ip instanceof Inet4Address) {
            return ip.getHostAddress();
        }

        byte[] bytes = ip.getAddress();
        int[] groups = new int[GROUPS];
        for (int i = 0; i < GROUPS; i++) {
            groups[i] = ((bytes[2 * i] & 0xFF) << 8) | (bytes[2 * i + 1] & 0xFF);
        }
        return formatV6(groups);
    }

    /** Returns the host of a valid address, including the brackets of an IPv6 address. */
    public static String host(String address) {
        return address.substring(0, address.lastIndexOf(':'));
    }

    /** Returns the port of a valid address. */
    public static int port(String address) {
        return decimal(address, address.lastIndexOf(':') + 1, address.length());
    }

    /** Converts a valid address to a socket address, without a DNS lookup. */
    public static InetSocketAddress socket(String address) {
        return new InetSocketAddress(InetAddress.ofLiteral(host(address)), port(address));
    }

    /** Parses a port or an octet. Returns -1 unless the range has one to five digits without a leading zero. */
    private static int decimal(String text, int from, int to) {
        int length = to - from;
        boolean hasLeadingZero = length > 1 && text.charAt(from) == '0';
        if (length < 1 || length > MAX_PORT_DIGITS || hasLeadingZero) {
            return -1;
        }

        int value = 0;
        for (int i = from; i < to; i++) {
            char c = text.charAt(i);
            if (c < '0' || c > '9') {
                return -1;
            }
            value = value * 10 + c - '0';
        }
        return value;
    }

    /** Returns whether the text before {@code end} is an IPv4 address that a node can have. */
    private static boolean isV4(String text, int end) {
        long bits = 0;
        int from = 0;
        for (int i = 0; i < OCTETS; i++) {
            boolean isLast = i == OCTETS - 1;
            int to = isLast ? end : text.indexOf('.', from);
            int octet = to < 0 ? -1 : decimal(text, from, to);
            if (octet < 0 || octet > 255) {
                return false;
            }

            bits = (bits << 8) | octet;
            from = to + 1;
        }

        boolean isUnspecified = bits == 0;
        boolean isBroadcast = bits == 0xFFFF_FFFFL;
        boolean isMulticast = bits >> 28 == 0xE;
        return !isUnspecified && !isBroadcast && !isMulticast;
    }

    /** Returns whether a string is an IPv6 address that a node can have, in the form of RFC 5952. */
    private static boolean isV6(String text) {
        int[] groups = parseV6(text);
        if (groups == null || !formatV6(groups).equals(text)) {
            return false;
        }

        boolean startsWithFiveZeros = (groups[0] | groups[1] | groups[2] | groups[3] | groups[4]) == 0;
        boolean isUnspecified = startsWithFiveZeros && (groups[5] | groups[6] | groups[7]) == 0;
        boolean isMappedV4 = startsWithFiveZeros && groups[5] == 0xFFFF;
        boolean isMulticast = groups[0] >> 8 == 0xFF;
        return !isUnspecified && !isMappedV4 && !isMulticast;
    }

    /** Returns the groups of an IPv6 address, or null. {@code ::} must stand for at least two groups. */
    private static int[] parseV6(String text) {
        String[] halves = text.split("::", -1);
        if (halves.length > 2) {
            return null;
        }

        boolean hasGap = halves.length == 2;
        String[] head = splitGroups(halves[0]);
        String[] tail = splitGroups(hasGap ? halves[1] : "");
        int count = head.length + tail.length;
        boolean isCountValid = hasGap ? count <= GROUPS - 2 : count == GROUPS;
        if (!isCountValid) {
            return null;
        }

        int[] groups = new int[GROUPS];
        for (int i = 0; i < count; i++) {
            boolean isInHead = i < head.length;
            String group = isInHead ? head[i] : tail[i - head.length];
            if (!Names.isHex(group, 1, 4)) {
                return null;
            }
            int position = isInHead ? i : GROUPS - count + i;
            groups[position] = Integer.parseInt(group, 16);
        }
        return groups;
    }

    private static String[] splitGroups(String text) {
        return text.isEmpty() ? new String[0] : text.split(":", -1);
    }

    /** Formats an address as RFC 5952 requires: the first of the longest runs of zeros becomes {@code ::}. */
    private static String formatV6(int[] groups) {
        int gapStart = -1;
        // A single zero is never shortened, so a gap must be longer than this.
        int gapLength = 1;
        for (int i = 0; i < GROUPS; i++) {
            int end = i;
            while (end < GROUPS && groups[end] == 0) {
                end++;
            }
            if (end - i > gapLength) {
                gapStart = i;
                gapLength = end - i;
            }
        }

        StringBuilder text = new StringBuilder(MAX_V6_LENGTH);
        for (int i = 0; i < GROUPS; i++) {
            if (i == gapStart) {
                text.append("::");
                i += gapLength - 1;
            } else {
                if (i > 0 && text.charAt(text.length() - 1) != ':') {
                    text.append(':');
                }
                text.append(Integer.toHexString(groups[i]));
            }
        }
        return text.toString();
    }
}
