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
    private static final System.Logger LOGGER = new ShutdownSafeLogger(KeyFile.class);
    private static final Pattern KEY = Pattern.compile("[0-9a-fA-F]{32}");
    private static final Pattern WHOLE_KEY = Pattern.compile("[0-9a-fA-F]{64}");
    /** The key with which a line starts. A key that directly follows {@code #} was commented out on purpose. */
    private static final Pattern LEADING_KEY = Pattern.compile("^[# \t]*[0-9a-fA-F]{64}(?![0-9a-fA-F])");

    private static final Set<PosixFilePermission> OF_OTHERS =
            EnumSet.of(PosixFilePermission.OTHERS_READ, PosixFilePermission.OTHERS_WRITE);

    private final RateLimitedLog warnings = new RateLimitedLog(LOGGER, 10);
    private final Path path;
    private final Keyring keyring;
    /** Whether every user could read or write the file at the last check. */
    private boolean openToAll;
    /** The text that the keyring holds. */
    private String used;
    /** The text of the last read. */
    private String last;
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
        if (KEY.matcher(path.toString()).find() && !Files.exists(path)) {
            // The message must not show the key.
            throw new IllegalArgumentException(
                    "the key file's path looks like a key; save the key in a file, and pass that file's path");
        }

        try {
            last = read();
            used = last;
            keyring = new Keyring(used, plain);
            checkAccess();
            checkComments();
        } catch (IOException | IllegalArgumentException e) {
            if (e instanceof IOException && Files.isRegularFile(path)) {
                throw new IOException(describe(e), e);
            }
            throw new IllegalArgumentException(describe(e), e);
        }
    }

    /** The keys, which follow the file when {@link #check} is called. */
    public Keyring keyring() {
        return keyring;
    }

    /**
     * Reads the file again; calls must be at least a second apart. Only a text that two calls in a
     * row found is used, because the file could be half written (MGP1-SEA-013).
     */
    void check() {
        String before = last;
        try {
            last = read();
            checkAccess();

            boolean isStable = last.equals(before);
            if (isStable && !last.equals(used)) {
                keyring.replace(last);
                used = last;
                LOGGER.log(System.Logger.Level.INFO, "loaded encryption keys from " + path + ": " + keyring);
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
        String first = keyring.ids().get(0);
        // Before the first key changed, the other nodes were right to use the old one.
        boolean isNew = reportedFirst != null && !reportedFirst.equals(first);
        reportedFirst = first;

        accepted.forEach((key, count) -> {
            long more = count - reported.getOrDefault(key, 0L);
            if (more > 0 && key.equals(Keyring.PLAIN)) {
                LOGGER.log(
                        System.Logger.Level.WARNING,
                        "accepted " + more
                                + " plaintext datagrams in the last minute; "
                                + "the cluster is not protected until all nodes run with Plain.REFUSE");
            } else if (more > 0 && !key.equals(first) && !isNew) {
                LOGGER.log(
                        System.Logger.Level.INFO,
                        "accepted datagrams that are not encrypted with key " + first + ": " + more + " with key " + key
                                + " in the last minute");
            }
        });
        reported = accepted;
    }

    private String read() throws IOException {
        if (Files.exists(path) && !Files.isRegularFile(path)) {
            throw new IOException(path + " is not a regular file");
        }

        byte[] text = TextFile.read(path.toString());
        if (TextFile.hasMark(text)) {
            throw new IllegalArgumentException(
                    "the file is UTF-16 or starts with a byte-order mark; save it as plain UTF-8");
        }
        return new String(text, StandardCharsets.UTF_8);
    }

    private String describe(Exception e) {
        if (e instanceof IOException) {
            String advice =
                    LiteralPath.shellAdvice(path.toString()).orElse("; check that the key file exists and is readable");
            return e.getMessage() + advice;
        }
        return path + ": " + e.getMessage();
    }

    /** Warns about a key after other text, as appending to a file without a final line feed leaves it. */
    private void checkComments() {
        String[] lines = used.split("\n", -1);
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

    /** Warns, but continues: secrets in containers often have such a mode. */
    private void checkAccess() throws IOException {
        boolean isPosix = path.getFileSystem().supportedFileAttributeViews().contains("posix");
        boolean wasOpen = openToAll;
        openToAll = isPosix && !Collections.disjoint(Files.getPosixFilePermissions(path), OF_OTHERS);
        if (openToAll && !wasOpen) {
            LOGGER.log(
                    System.Logger.Level.WARNING,
                    path + ": every user on this host can read or write the encryption keys; run `chmod o= " + path
                            + "`");
        }
    }
}
