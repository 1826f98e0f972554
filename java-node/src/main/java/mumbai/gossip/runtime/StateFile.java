package mumbai.gossip.runtime;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.JsonNodeFactory;
import com.fasterxml.jackson.databind.node.TextNode;
import java.io.BufferedReader;
import java.io.Closeable;
import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.Reader;
import java.io.Writer;
import java.nio.channels.FileChannel;
import java.nio.channels.OverlappingFileLockException;
import java.nio.charset.CharacterCodingException;
import java.nio.charset.StandardCharsets;
import java.nio.file.FileAlreadyExistsException;
import java.nio.file.FileSystemException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import mumbai.gossip.protocol.Snapshot;
import mumbai.gossip.wire.Address;
import mumbai.gossip.wire.CanonicalJson;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.Json;
import mumbai.gossip.wire.Reason;
import mumbai.gossip.wire.RefusedException;

/**
 * {@code state.json} in a directory of one node, from which it continues after a restart. A crash
 * leaves the last complete file.
 */
public final class StateFile implements Closeable {
    private static final System.Logger LOGGER = System.getLogger(StateFile.class.getName());
    private static final int VERSION = 1;
    /** Java does not expose the cause of an I/O error, so a disk with less free space than this counts as full. */
    private static final long MIN_FREE_BYTES = 1 << 16;

    /** Closing the file anywhere in this process would release its lock. */
    private static final Set<Path> IN_USE = ConcurrentHashMap.newKeySet();
    /** Files that another class loader has locked. They stay open for the same reason. */
    private static final Set<FileChannel> LOCKED_ELSEWHERE = ConcurrentHashMap.newKeySet();

    private final Path path;
    private final String cluster;
    private final Path directory;
    private final Disk disk;
    /** Holds the lock of the directory. The system releases it when the process ends. Null if it is missing. */
    private final FileChannel lock;
    /** Since a node last used the directory, in milliseconds. */
    private final long away;

    private long touched;
    private Snapshot written;
    private boolean isClosed;
    private volatile long failedSaves;

    /**
     * Creates the directory if it is missing, and keeps other nodes from using it until
     * {@link #close}.
     *
     * @throws IOException when this fails or another node uses the directory; the message names it
     * @throws IllegalArgumentException when the path is that of a file
     */
    public StateFile(Path directory, String cluster) throws IOException {
        this(directory, cluster, new Disk());
    }

    private StateFile(Path directory, String cluster, Disk disk) throws IOException {
        this.disk = disk;
        this.path = directory.resolve("state.json");
        this.cluster = cluster;
        warnIfUnexpanded(directory);
        try {
            this.directory = disk.createDirectory(directory);
        } catch (FileAlreadyExistsException e) {
            throw new IllegalArgumentException(directory + " is not a directory; use a writable state directory", e);
        } catch (IOException e) {
            throw new IOException(
                    "cannot create the directory " + e.getMessage() + "; use a writable state directory", e);
        }
        long lastRun = directory.resolve("lock").toFile().lastModified();
        if (!IN_USE.add(this.directory)) {
            throw inUse(directory);
        }
        try {
            lock = lock(directory);
        } catch (IOException e) {
            IN_USE.remove(this.directory);
            throw e;
        }
        away = lastRun == 0 ? 0 : System.currentTimeMillis() - lastRun;
        touch();
    }

    /** Like the constructor, but the result only checks whether the directory could be changed. */
    public static StateFile dryRun(Path directory, String cluster) throws IOException {
        return new StateFile(directory, cluster, new DryRun());
    }

    private static void warnIfUnexpanded(Path directory) {
        LiteralPath.shellAdvice(directory.toString())
                .ifPresent(advice -> LOGGER.log(
                        System.Logger.Level.WARNING, "the state directory is literally " + directory + advice));
    }

    /** Notes in the time of the lock file that the node runs. */
    private void touch() {
        touched = System.nanoTime();
        // Without permission, the node only lacks a warning at a later start.
        disk.touch(path.resolveSibling("lock"));
    }

    /** An unwritable directory without a state is probably a wrong path, unless the disk is full. */
    private boolean mayStartWithoutSaving() {
        return Files.isRegularFile(path)
                || (Files.isWritable(directory) && directory.toFile().getUsableSpace() < MIN_FREE_BYTES);
    }

    private FileChannel lock(Path directory) throws IOException {
        Path file = directory.resolve("lock");
        FileChannel channel;
        boolean isReadOnly = false;
        try {
            channel = disk.openLock(file);
        } catch (IOException e) {
            if (!mayStartWithoutSaving()) {
                throw new IOException(
                        "cannot write " + e.getMessage() + "; check that the state directory is writable", e);
            }
            channel = disk.openLockForReading(file);
            isReadOnly = true;
        }
        if (channel == null) {
            return null;
        }
        boolean isFree;
        try {
            // A read-only channel allows only a shared lock, which still excludes a node that can write.
            isFree = channel.tryLock(0, Long.MAX_VALUE, isReadOnly) != null;
        } catch (OverlappingFileLockException e) {
            LOCKED_ELSEWHERE.add(channel);
            throw inUse(directory);
        } catch (IOException e) {
            // Some file systems have no locks.
            isFree = true;
        }
        if (!isFree) {
            close(channel);
            throw inUse(directory);
        }
        return channel;
    }

    private static IOException inUse(Path directory) {
        return new IOException(directory + ": state directory is locked by another node; give each node its own");
    }

    private static void close(FileChannel channel) {
        try {
            channel.close();
        } catch (IOException e) {
            LOGGER.log(System.Logger.Level.DEBUG, "cannot close a lock file", e);
        }
    }

    /** Lets other nodes use the directory. */
    @Override
    public synchronized void close() {
        if (!isClosed) {
            isClosed = true;
            if (lock != null) {
                close(lock);
            }
            IN_USE.remove(directory);
        }
    }

    /**
     * The last state, or null if there is none. An invalid file is renamed, and the node begins
     * without it. Invalid entries and members are skipped, and a copy of their file is kept.
     *
     * @throws IOException when the file cannot be read
     * @throws IllegalArgumentException when it belongs to another cluster or a later version wrote it
     */
    public Snapshot read() throws IOException {
        if (!Files.exists(path)) {
            return null;
        }
        List<String> skipped = new ArrayList<>();
        Snapshot snapshot;
        try {
            snapshot = parse(path, cluster, skipped);
        } catch (RefusedException e) {
            return setAside(e.explanation());
        }
        if (!skipped.isEmpty()) {
            keepCopy(skipped);
        }
        return snapshot;
    }

    /**
     * The state in a file.
     *
     * @param skipped gets the invalid entries and members, each with the reason
     * @throws RefusedException when the file is invalid
     */
    private static Snapshot parse(Path path, String cluster, List<String> skipped)
            throws IOException, RefusedException {
        // Unlike Files, this class says in words why it fails.
        try (Reader in = new BufferedReader(
                new InputStreamReader(new FileInputStream(path.toFile()), StandardCharsets.UTF_8.newDecoder()))) {
            Map<String, Entry> entries = new LinkedHashMap<>();
            JsonNode json = Json.object(in, "entries", (key, item) -> {
                try {
                    if (entries.putIfAbsent(key, Entry.read(key, item)) != null) {
                        throw new RefusedException(Reason.JSON_DUPLICATE);
                    }
                } catch (RefusedException e) {
                    skipped.add(described(new TextNode(key), e.reason()));
                }
            });
            JsonNode version = json.path("version");
            if (version.isLong() && version.longValue() > VERSION) {
                throw new IllegalArgumentException(
                        path + ": the file has format version " + version + ", but this node reads only version "
                                + VERSION + "; upgrade the node, or use another state directory");
            }
            String found = json.path("cluster").textValue();
            boolean isValid = version.isLong()
                    && version.longValue() == VERSION
                    && json.path("updated").isLong()
                    && json.path("members").isArray()
                    && json.path("entries").isObject()
                    && found != null;
            if (!isValid) {
                throw new RefusedException(
                        Reason.JSON_SYNTAX,
                        "it needs the fields version, cluster, updated, members and entries, each once and valid");
            }
            if (!found.equals(cluster)) {
                throw new IllegalArgumentException(
                        path + ": the state belongs to cluster `" + found + "`; use another state directory");
            }
            List<String> members = new ArrayList<>();
            for (JsonNode member : json.path("members")) {
                if (Address.isValid(member.textValue())) {
                    members.add(member.textValue());
                } else {
                    skipped.add(described(member, Reason.ENVELOPE_ADDRESS));
                }
            }
            return new Snapshot(json.path("updated").longValue(), members, List.copyOf(entries.values()));
        } catch (CharacterCodingException e) {
            throw new RefusedException(Reason.JSON_ENCODING, "it is not UTF-8");
        } catch (IOException e) {
            throw new IOException("cannot read " + e.getMessage() + "; check its owner and mode", e);
        }
    }

    private static String described(JsonNode name, Reason reason) {
        return String.format("%.80s (%s)", CanonicalJson.printable(name), reason.code());
    }

    /** Copies a state file with invalid items, because the next save would drop them. */
    private void keepCopy(List<String> skipped) throws IOException {
        Path copy = path.resolveSibling("state.json.invalid");
        try {
            disk.copy(path, copy);
        } catch (IOException e) {
            throw new IOException(
                    "cannot copy the file " + path + ", which has invalid entries, to " + copy
                            + "; check that the disk is not full",
                    e);
        }
        LOGGER.log(
                System.Logger.Level.WARNING,
                path + " has invalid entries or members: skipping " + skipped.size() + ", starting with "
                        + skipped.get(0) + "; " + disk.describe("saved", "the node would save")
                        + " a copy of the file as " + copy);
    }

    private Snapshot setAside(String cause) throws IOException {
        Path invalid = path.resolveSibling("state.json.invalid");
        try {
            disk.rename(path, invalid);
        } catch (IOException e) {
            throw new IOException("cannot rename the invalid file " + path + "; remove it", e);
        }
        String effect = disk.describe(
                "; renamed it to " + invalid + " and starting without it", ", so the node would start without it");
        LOGGER.log(System.Logger.Level.WARNING, path + " is invalid" + effect + ": " + cause);
        return null;
    }

    /**
     * Warns if the entries are older than tombstones live: deletions were missed.
     *
     * @param retention how long nodes keep tombstones, in milliseconds
     */
    public void checkAge(Snapshot snapshot, long retention) {
        if (away > retention && !snapshot.entries().isEmpty()) {
            LOGGER.log(
                    System.Logger.Level.WARNING,
                    "this node was down for " + TimeUnit.MILLISECONDS.toHours(away)
                            + " hours, so it may bring back keys that were deleted in the meantime; "
                            + "delete them again, and empty "
                            + path.getParent() + " after a long downtime");
        }
    }

    /** Like {@link #write}, but only warns if the node can usefully run without saving. */
    public void writeFirst(Snapshot snapshot) throws IOException {
        try {
            write(snapshot);
        } catch (IOException e) {
            if (!mayStartWithoutSaving()) {
                throw e;
            }
            LOGGER.log(System.Logger.Level.WARNING, e.getMessage() + "; starting anyway and retrying");
        }
    }

    long failedSaves() {
        return failedSaves;
    }

    /**
     * Replaces the file if the state changed.
     *
     * @throws IOException when this fails; the last file remains
     */
    public void write(Snapshot snapshot) throws IOException {
        if (System.nanoTime() - touched > TimeUnit.MINUTES.toNanos(1)) {
            touch();
        }
        if (snapshot.equals(written)) {
            return;
        }
        // An interrupted thread cannot use a channel, but it must still be able to save the final state.
        boolean wasInterrupted = Thread.interrupted();
        try {
            disk.replace(path, path.resolveSibling("state.json.new"), out -> write(snapshot, out));
        } catch (IOException e) {
            failedSaves++;
            throw new IOException("cannot write " + path + ": " + describe(e), e);
        } finally {
            if (wasInterrupted) {
                Thread.currentThread().interrupt();
            }
        }
        written = snapshot;
    }

    /** The message of a {@link FileSystemException} can be just a path, so its type is needed too. */
    private static String describe(IOException e) {
        return e instanceof FileSystemException cause && cause.getReason() == null ? e.toString() : e.getMessage();
    }

    /** Writes one entry at a time, so that the whole JSON text is never in memory. */
    private void write(Snapshot snapshot, Writer out) throws IOException {
        out.write("{\"cluster\":" + CanonicalJson.text(new TextNode(cluster)) + ",\"entries\":{");
        String before = "";
        for (Entry entry : snapshot.entries()) {
            out.write(before + CanonicalJson.text(new TextNode(entry.key())) + ":"
                    + CanonicalJson.text(entry.json(false)));
            before = ",";
        }
        ArrayNode members = JsonNodeFactory.instance.arrayNode();
        snapshot.members().forEach(members::add);
        out.write("},\"members\":" + CanonicalJson.text(members) + ",\"updated\":" + snapshot.updated()
                + ",\"version\":" + VERSION + "}\n");
    }
}
