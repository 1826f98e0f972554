package mumbai.gossip.wire;

import java.util.ArrayDeque;
import java.util.Arrays;
import java.util.Queue;
import java.util.zip.DataFormatException;
import java.util.zip.Deflater;
import java.util.zip.Inflater;

/** Converts between datagrams and their JSON text (chapter 2). An instance holds zlib buffers. */
final class Frame {
    /** The longest text that is sent or inflated, in bytes (MGP1-FRM-002, MGP1-FRM-010). */
    static final int MAX_TEXT = 16_384;

    private static final int MAX_IDLE = 8;

    /**
     * The pool of instances. A ThreadLocal would pin the class loader to every thread that has
     * written a key.
     */
    private static final Queue<Frame> IDLE = new ArrayDeque<>();

    private final Inflater inflater = new Inflater();
    private final Deflater deflater = new Deflater();
    /** One byte longer than the limit, so that a text at the limit can be told from a longer text. */
    private final byte[] buffer = new byte[MAX_TEXT + 1];

    private Frame() {}

    private static Frame borrow() {
        Frame frame;
        synchronized (IDLE) {
            frame = IDLE.poll();
        }
        return frame == null ? new Frame() : frame;
    }

    private void release() {
        synchronized (IDLE) {
            if (IDLE.size() < MAX_IDLE) {
                IDLE.add(this);
                return;
            }
        }

        inflater.end();
        deflater.end();
    }

    /** Returns the JSON text in a datagram. */
    static byte[] text(byte[] datagram) throws RefusedException {
        if (datagram.length == 0) {
            throw new RefusedException(Reason.SIZE_EMPTY);
        }
        if (datagram[0] == '{') {
            return datagram;
        }
        if (!isZlib(datagram)) {
            throw new RefusedException(Reason.FRAME_UNKNOWN);
        }

        Frame frame = borrow();
        try {
            return frame.inflate(datagram);
        } finally {
            frame.release();
        }
    }

    /** Returns the datagram for a text, which is compressed if it exceeds the threshold and gets smaller. */
    static byte[] datagram(byte[] text, long compressionThreshold) {
        if (text.length <= compressionThreshold) {
            return text;
        }

        byte[] stream = deflate(text);
        return stream.length < text.length ? stream : text;
    }

    /** Compresses a text into a zlib stream. */
    static byte[] deflate(byte[] text) {
        Frame frame = borrow();
        Deflater deflater = frame.deflater;
        deflater.reset();
        deflater.setInput(text);
        deflater.finish();

        byte[] stream = new byte[0];
        while (!deflater.finished()) {
            int count = deflater.deflate(frame.buffer);
            int length = stream.length;
            stream = Arrays.copyOf(stream, length + count);
            System.arraycopy(frame.buffer, 0, stream, length, count);
        }

        frame.release();
        return stream;
    }

    /** Returns whether a datagram starts with a zlib header (RFC 1950) that needs no dictionary. */
    private static boolean isZlib(byte[] datagram) {
        if (datagram.length < 2) {
            return false;
        }

        int methodAndWindow = datagram[0] & 0xFF;
        int flags = datagram[1] & 0xFF;
        boolean isDeflate = (methodAndWindow & 0x0F) == 8;
        boolean isWindowValid = methodAndWindow >> 4 <= 7;
        boolean isChecksumValid = (256 * methodAndWindow + flags) % 31 == 0;
        boolean needsDictionary = (flags & 0x20) != 0;
        return isDeflate && isWindowValid && isChecksumValid && !needsDictionary;
    }

    private byte[] inflate(byte[] datagram) throws RefusedException {
        inflater.reset();
        inflater.setInput(datagram);

        int length = 0;
        try {
            while (!inflater.finished()) {
                int count = inflater.inflate(buffer, length, buffer.length - length);
                length += count;
                if (length > MAX_TEXT) {
                    throw new RefusedException(Reason.INFLATE_TOO_BIG);
                }
                if (count == 0 && !inflater.finished()) {
                    throw new RefusedException(Reason.INFLATE_INVALID);
                }
            }
        } catch (DataFormatException _) {
            throw new RefusedException(Reason.INFLATE_INVALID);
        }

        if (inflater.getRemaining() != 0) {
            throw new RefusedException(Reason.INFLATE_INVALID);
        }
        return Arrays.copyOf(buffer, length);
    }
}
