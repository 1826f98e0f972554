package mumbai.gossip.runtime;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.PosixFilePermission;
import java.util.Collections;
import java.util.EnumSet;
import java.util.Map;
import java.util.Set;
import java.util.regex.Pattern;
import mumbai.gossip.config.Plain;
import mumbai.gossip.wire.Keyring;

/** The file with the keys of a node, which can change while the node runs (chapter 15). */
public final class KeyFile {
    private static final System.Logger LOGGER = BackgroundLogger.awaited(KeyFile.class);
    /** Half a key is enough to suspect that a key was passed in place of its file's path. */
    private static final Pattern HALF_KEY = Pattern.compile("[0-9a-fA-F]{32}");

    private static final Pattern WHOLE_KEY = Pattern.compile("[0-9a-fA-F]{64}");
    /** The key with which a line starts. A key that directly follows {@code #} was commented out on purpose. */
    private static final Pattern LEADING_KEY = Pattern.compile("^[# \t]*[0-9a-fA-F]{64}(?![0-9a-fA-F])");

    /** What the byte-order mark of UTF-16 becomes when it is read as UTF-8. */
    private static final String UTF_16_MARK = "\uFFFD\uFFFD";

    private static final Set<PosixFilePermission> OF_OTHERS =
            EnumSet.of(PosixFilePermission.OTHERS_READ, PosixFilePermission.OTHERS_WRITE);

    private final RateLimitedLog warnings = new RateLimitedLog(LOGGER, /* pauseSeconds= */ 10);
    private final Path path;
    private final Keyring keyring;

    /** Whether every user could read or write the file at the last check. */
    private boolean openToAll;
    /** The text that the keyring holds. */
    private String usedText;
    /** The text of the last read. */
    private String lastText;

    /** The id of the first key at the last report, or null before the first report. */
    private String reportedFirst;
    /** The accepted datagrams by key id at the last report. */
    private Map<String, Long> reported = Map.of();

    /**
     * Reads the file.
     *
     * @throws IllegalArgumentException when it is missing or invalid; the message names the file
     *     and the line
     * @throws IOException when it cannot be read
     */
    public KeyFile(Path path, Plain plain) throws IOException {
        this.path = path;
        if (HALF_KEY.matcher(path.toString()).find() && !Files.exists(path)) {
            // The message must not show the key.
            throw new IllegalArgumentException(
                    "the key file's path looks like a key; save the key in a file, and pass that file's path");
        }

        try {
            lastText = read();
            usedText = lastText;
            keyring = new Keyring(usedText, plain);
            checkAccess();
            checkComments();
        } catch (IOException | IllegalArgumentException e) {
            if (e instanceof IOException && !FileStatus.isWrongPath(path)) {
                throw new IOException(describe(e), e);
            }
            throw new IllegalArgumentException(describe(e), e);
        }
    }

    /** Returns the keys, which {@link #check} keeps up to date. */
    public Keyring keyring() {
        return keyring;
    }

    /** Returns the log line that a key rotation waits for. It names only the ids of the keys. */
    public String describeKeys() {
        return "loaded encryption keys from " + path + ": " + keyring;
    }

    /**
     * Reads the file again. Calls must be at least a second apart. A new text is used only once two
     * calls in a row have found it, because the file could be half written (MGP1-SEA-013).
     */
    void check() {
        String before = lastText;
        try {
            lastText = read();
            checkAccess();

            boolean isStable = lastText.equals(before);
            if (isStable && !lastText.equals(usedText)) {
                keyring.replace(lastText);
                usedText = lastText;
                LOGGER.log(System.Logger.Level.INFO, describeKeys());
                checkComments();
            }
        } catch (IOException | RuntimeException e) {
            warnings.warn(() -> describe(e) + "; keeping the current keys");
        }
    }

    /**
     * Logs how many datagrams were accepted since the last report that the first key did not seal
     * (MGP1-SEA-017).
     */
    void reportOtherSeals(Map<String, Long> accepted) {
        String first = keyring.ids().getFirst();
        // Before the first key changed, the other nodes were right to use the old one.
        boolean hasFirstChanged = reportedFirst != null && !reportedFirst.equals(first);
        reportedFirst = first;

        accepted.forEach((keyId, total) -> {
            long count = total - reported.getOrDefault(keyId, 0L);
            if (count > 0 && keyId.equals(Keyring.PLAIN)) {
                reportPlaintext(count);
            } else if (count > 0 && !keyId.equals(first) && !hasFirstChanged) {
                reportOtherKey(count, keyId, first);
            }
        });
        reported = accepted;
    }

    private static void reportPlaintext(long count) {
        LOGGER.log(
                System.Logger.Level.WARNING,
                "accepted " + count + " plaintext datagrams in the last minute; "
                        + "the cluster is not protected until all nodes run with Plain.REFUSE");
    }

    private static void reportOtherKey(long count, String keyId, String first) {
        LOGGER.log(
                System.Logger.Level.INFO,
                "accepted datagrams that are not encrypted with key " + first + ": " + count + " with key " + keyId
                        + " in the last minute");
    }

    private String read() throws IOException {
        if (Files.exists(path) && FileStatus.isWrongPath(path)) {
            throw new IOException(path + " is not a regular file");
        }

        String text = new String(TextFile.read(path.toString()), StandardCharsets.UTF_8);
        if (text.startsWith(TextFile.BYTE_ORDER_MARK) || text.startsWith(UTF_16_MARK)) {
            throw new IllegalArgumentException(
                    "the file is UTF-16 or starts with a byte-order mark; save it as plain UTF-8");
        }
        return text;
    }

    private String describe(Exception e) {
        if (e instanceof IOException) {
            String advice =
                    LiteralPath.shellAdvice(path.toString()).orElse("; check that the key file exists and is readable");
            return e.getMessage() + advice;
        }
        return path + ": " + e.getMessage();
    }

    /** Warns about a key in a comment. Appending a key to a file without a final line feed can put it there. */
    private void checkComments() {
        String[] lines = usedText.split("\n", -1);
        for (int i = 0; i < lines.length; i++) {
            String rest = LEADING_KEY.matcher(lines[i]).replaceFirst("");
            if (WHOLE_KEY.matcher(rest).find()) {
                LOGGER.log(
                        System.Logger.Level.WARNING,
                        path + ": line " + (i + 1) + " has a key in its comment, so that key is not used; "
                                + "move it to a line of its own, or delete it if it is retired");
                return;
            }
        }
    }

    /** Warns if every user can access the file. Secrets in containers often have this mode, so it is allowed. */
    private void checkAccess() throws IOException {
        boolean wasOpen = openToAll;
        openToAll =
                PrivateFiles.hasModes(path) && !Collections.disjoint(Files.getPosixFilePermissions(path), OF_OTHERS);
        if (openToAll && !wasOpen) {
            LOGGER.log(
                    System.Logger.Level.WARNING,
                    path + ": every user on this host can read or write the encryption keys; run `chmod o= " + path
                            + "`");
        }
    }
}
