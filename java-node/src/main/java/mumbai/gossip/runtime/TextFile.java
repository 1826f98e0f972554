package mumbai.gossip.runtime;

import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.nio.charset.Charset;
import java.nio.charset.StandardCharsets;

/** Reads small text files, with or without a byte-order mark. */
public final class TextFile {
    private static final int MAX_BYTES = 1 << 20;

    private TextFile() {}

    /**
     * Reads a file.
     *
     * @throws IOException when it cannot be read; the message says why in words
     * @throws IllegalArgumentException when it is too large
     */
    public static byte[] read(String path) throws IOException {
        try (InputStream in = new FileInputStream(path)) {
            byte[] bytes = in.readNBytes(MAX_BYTES + 1);
            if (bytes.length > MAX_BYTES) {
                throw new IllegalArgumentException("the file is larger than 1 MB; check the path");
            }
            return bytes;
        }
    }

    /** Returns whether a file's content begins with a byte-order mark. */
    public static boolean hasMark(byte[] text) {
        return encoding(text) != StandardCharsets.UTF_8
                || new String(text, StandardCharsets.UTF_8).startsWith("\uFEFF");
    }

    private static Charset encoding(byte[] text) {
        int firstTwoBytes = text.length < 2 ? 0 : ((text[0] & 0xFF) << 8) | (text[1] & 0xFF);
        return switch (firstTwoBytes) {
            case 0xFEFF -> StandardCharsets.UTF_16BE;
            case 0xFFFE -> StandardCharsets.UTF_16LE;
            default -> StandardCharsets.UTF_8;
        };
    }

    /** Decodes UTF-8, or UTF-16 that has a byte-order mark, and removes the mark. */
    public static String decode(byte[] text) throws CharacterCodingException {
        String decoded =
                encoding(text).newDecoder().decode(ByteBuffer.wrap(text)).toString();
        return decoded.startsWith("\uFEFF") ? decoded.substring(1) : decoded;
    }
}
