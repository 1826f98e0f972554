package mumbai.gossip.runtime;

import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Path;
import java.util.regex.Pattern;

/** Reads small text files. */
public final class TextFile {
    /** Some editors put this character at the start of a UTF-8 file. */
    public static final String BYTE_ORDER_MARK = "\uFEFF";

    /** Far more than any settings need, so that a wrong path cannot exhaust the memory. */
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

    /** Returns the error for a file of the state directory that a {@link FileInputStream} could not read. */
    static IOException unreadable(Path file, IOException cause) {
        // If opening has failed, the message is the path followed by the reason in parentheses.
        String why = cause.getMessage().replaceFirst("^" + Pattern.quote(file.toString()) + " \\((.*)\\)$", "$1");
        return new IOException("cannot read " + file + ": " + why + "; check its owner and mode", cause);
    }
}
