package mumbai.gossip.runtime;

import java.io.BufferedWriter;
import java.io.IOException;
import java.io.OutputStreamWriter;
import java.io.Writer;
import java.nio.channels.Channels;
import java.nio.channels.FileChannel;
import java.nio.charset.StandardCharsets;
import java.nio.file.FileSystemException;
import java.nio.file.Files;
import java.nio.file.LinkOption;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.nio.file.StandardOpenOption;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;
import mumbai.gossip.protocol.Snapshot;

/** Saves the state of a running node: it syncs the {@link Journal}, and decides when a snapshot replaces it. */
final class Saver {
    private static final String NEXT_FILE = "state.json.new";

    private static final System.Logger LOGGER = BackgroundLogger.awaited(StateFile.class);
    /** For the node's thread, which must not wait for a log handler. */
    private static final System.Logger NODE_LOGGER = new BackgroundLogger(StateFile.class);
    /** Keeps a disk that stays slow from flooding the log. */
    private static final long WARNING_INTERVAL_NANOS = TimeUnit.MINUTES.toNanos(1);
    /** Snapshots write as many bytes as the journal has, plus this many for each millisecond: 100 kB per second. */
    private static final long SNAPSHOT_BYTES_PER_MILLI = 100;
    /** Precise enough for a downtime that matters after a day, and it spares an idle disk. */
    private static final long TOUCH_INTERVAL_NANOS = TimeUnit.MINUTES.toNanos(1);

    private final Path path;
    private final Path directory;
    private final String cluster;
    private final StateLock lock;
    private final Journal journal;
    private final JournalQueue queue;

    /** When the lock file was last touched, by {@link System#nanoTime}. */
    private long touched = System.nanoTime() - TOUCH_INTERVAL_NANOS;
    /** The snapshot in the file, or null if the next snapshot is due at once. */
    private Saved saved;
    /** Whether the last attempt at a snapshot has failed, so that its journal can serve the next. */
    private boolean mayReuseJournal;
    /** No snapshot is due before this {@link System#nanoTime}, because a failed one fills a tight disk for a moment. */
    private long retryAt = System.nanoTime();
    /** When the next warning about a slow disk may be logged, by {@link System#nanoTime}. */
    private long warnAt = System.nanoTime();

    private boolean isClosed;
    private volatile boolean wasDamaged;
    /** Whether the node has been loaded in this run. */
    private volatile boolean wasLoaded;

    /** A snapshot that was saved, with the number that it names, its size in bytes and its {@link System#nanoTime}. */
    private record Saved(Snapshot snapshot, long journal, long size, long time) {}

    @FunctionalInterface
    private interface Content {
        void writeTo(Writer out) throws IOException;
    }

    Saver(Path path, String cluster, StateLock lock, Journal journal, JournalQueue queue) {
        this.path = path;
        this.directory = path.toAbsolutePath().getParent();
        this.cluster = cluster;
        this.lock = lock;
        this.journal = journal;
        this.queue = queue;
    }

    /** Waits for a snapshot that is being written, and prevents any further one. */
    synchronized void close() {
        isClosed = true;
        journal.close();
    }

    void markDamaged() {
        wasDamaged = true;
    }

    /**
     * Returns whether the file is damaged, and the node has yet to sync with a peer. Nothing
     * replaces the file until then, or a later run would be ready with only the writes since the
     * damage.
     */
    boolean awaitsSync() {
        return wasDamaged && !wasLoaded;
    }

    /** Records that the node has the cluster's entries. */
    void markLoaded() {
        wasLoaded = true;
    }

    /** Returns the queue that takes new entries, under the node's lock. */
    JournalQueue queue() {
        return queue;
    }

    /** Moves the queued entries to the journal. A failure makes a snapshot due. */
    void appendQueued() {
        journal.appendQueued();
    }

    /** The node's thread calls this, because the directory's own threads may be blocked. */
    void warnIfSlow() {
        if (queue.backlog.isSlow() && System.nanoTime() - warnAt >= 0) {
            warnAt = System.nanoTime() + WARNING_INTERVAL_NANOS;
            NODE_LOGGER.log(
                    System.Logger.Level.WARNING,
                    "the disk of " + directory + " is slow or failing: entries have been unsaved for over two "
                            + "seconds, so a crash can lose them; check that disk");
        }
    }

    /** Brings the unsaved entries to the disk, unless that takes a snapshot. It does not wait for a snapshot. */
    void syncBacklog() {
        long began = System.nanoTime();
        journal.appendQueued();
        journal.sync();
        if (!journal.hasFailed() && (journal.isChained() || awaitsSync())) {
            queue.backlog.onSynced(began);
        }
    }

    /**
     * Writes a snapshot, which leaves no journal with lines.
     *
     * @throws IOException when this fails; the last snapshot and its journals remain
     */
    synchronized void save(Supplier<Snapshot> source) throws IOException {
        saved = null;
        touched = System.nanoTime() - TOUCH_INTERVAL_NANOS;
        retryAt = System.nanoTime();
        mayReuseJournal = false;
        saveIfDue(source);
    }

    /** Like {@link #save}, but only warns if the journals make up for the snapshot. */
    synchronized void saveLast(Supplier<Snapshot> source) throws IOException {
        try {
            save(source);
        } catch (IOException e) {
            if (!isComplete()) {
                throw e;
            }
            LOGGER.log(System.Logger.Level.WARNING, e.getMessage() + "; the journal has the latest changes");
        }
    }

    /** Appends and syncs the queued entries, and returns whether the next start would find every entry so far. */
    synchronized boolean isComplete() {
        journal.appendQueued();
        journal.sync();
        try {
            return isIntact();
        } catch (IOException _) {
            // The caller takes a snapshot instead, or reports why that has failed.
            return false;
        }
    }

    private boolean isIntact() throws IOException {
        return journal.isChained() && journal.findFailure() == null && FileStatus.exists(path) && !lock.isLost();
    }

    /**
     * Like {@link #save}, but only if the state has changed and a snapshot is worth its cost, or the files lack an entry.
     * Does nothing after {@link #close}, because another node may have the directory then.
     */
    synchronized void saveIfDue(Supplier<Snapshot> source) throws IOException {
        if (isClosed) {
            return;
        }

        // An interrupted thread cannot use a channel, but it must still be able to save the final state.
        boolean wasInterrupted = Thread.interrupted();
        try {
            journal.appendQueued();
            checkDirectory();
            if (awaitsSync()) {
                requireJournal();
            } else if (isDue()) {
                snapshot(source);
            }
        } catch (IOException e) {
            saved = null;
            queue.backlog.onFailedSave();
            throw new IOException("cannot write " + path + ": " + describe(e), e);
        } finally {
            if (wasInterrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    /** Keeps the directory locked, and notices if it or the file was removed. */
    private void checkDirectory() throws IOException {
        if (lock.reclaim() || !FileStatus.exists(path)) {
            journal.setChained(false);
            mayReuseJournal = false;
        }

        // A node that stops before it is loaded has still missed the deletions of its downtime.
        if (wasLoaded && System.nanoTime() - touched >= TOUCH_INTERVAL_NANOS) {
            touched = System.nanoTime();
            lock.touch();
        }
    }

    /** While the file is damaged, only the journal saves anything. */
    private void requireJournal() throws IOException {
        journal.sync();
        Throwable failure = journal.findFailure();
        if (failure != null) {
            throw new IOException("it is damaged, and its journal has failed: " + describe(failure), failure);
        }
    }

    private boolean isDue() throws IOException {
        if (saved == null || !isIntact()) {
            return System.nanoTime() - retryAt >= 0;
        }
        long millis = TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - saved.time());
        return journal.growth() + SNAPSHOT_BYTES_PER_MILLI * millis >= saved.size();
    }

    private void snapshot(Supplier<Snapshot> source) throws IOException {
        long began = System.nanoTime();
        Saved previous = saved;
        saved = null;
        journal.beginSnapshot(mayReuseJournal);
        mayReuseJournal = true;

        Snapshot snapshot = source.get();
        long number = journal.number();
        boolean isUnchanged = journal.isChained()
                && previous != null
                && previous.journal() == number
                && previous.snapshot().equals(snapshot);
        saved = isUnchanged ? previous : write(snapshot, number);
        mayReuseJournal = false;
        queue.backlog.onSnapshot(began);
    }

    private Saved write(Snapshot snapshot, long number) throws IOException {
        // If the journal lost its end, its earlier lines would undo a part of this snapshot.
        journal.appendQueued();
        journal.sync();
        synchronized (journal.snapshotSpace) {
            replace(out -> StateJson.write(snapshot, cluster, number, out));
        }

        journal.onSaved();
        return new Saved(snapshot, number, Files.size(path), System.nanoTime());
    }

    /** The message of a {@link FileSystemException} can be just a path, so its type is needed too. */
    private static String describe(Throwable e) {
        return e instanceof FileSystemException cause && cause.getReason() == null ? e.toString() : e.getMessage();
    }

    /** Replaces the file with an empty one, which counts as damaged. */
    void emptyFile() throws IOException {
        replace(_ -> {});
    }

    /** Replaces the file atomically and durably. */
    private void replace(Content content) throws IOException {
        Path next = path.resolveSibling(NEXT_FILE);
        // Unlink rather than open whatever has the temporary name, because it may be a link to another file.
        if (!Files.isDirectory(next, LinkOption.NOFOLLOW_LINKS)) {
            Files.deleteIfExists(next);
        }

        try {
            writeNew(next, content);
            Files.move(next, path, StandardCopyOption.ATOMIC_MOVE);
        } catch (IOException e) {
            // By what was written and not by the store's size, so that a full disk is used as soon as it has room.
            long bytes = Files.isRegularFile(next) ? next.toFile().length() : 0;
            retryAt = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(bytes / SNAPSHOT_BYTES_PER_MILLI);
            throw e;
        } finally {
            PrivateFiles.removePartial(next);
        }
        PrivateFiles.syncDirectory(directory);
    }

    private static void writeNew(Path name, Content content) throws IOException {
        try (FileChannel file = PrivateFiles.open(name, StandardOpenOption.CREATE_NEW, StandardOpenOption.WRITE);
                Writer out = new BufferedWriter(
                        new OutputStreamWriter(Channels.newOutputStream(file), StandardCharsets.UTF_8))) {
            content.writeTo(out);
            out.flush();
            file.force(true);
        }
    }
}
