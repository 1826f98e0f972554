package mumbai.gossip.runtime;

import java.io.Closeable;
import java.io.IOException;
import java.io.OutputStream;
import java.nio.channels.FileChannel;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.LinkOption;
import java.nio.file.NoSuchFileException;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.nio.file.attribute.BasicFileAttributes;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.Collection;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/**
 * Appends the entries that a node stores to {@code journal.N}, where N is the number that the
 * latest snapshot names or is about to name. {@link JournalFiles} has the format and the replay.
 *
 * <p>A journal has a <em>gap</em> if it may lack an entry. Only a snapshot repairs that. Writes
 * wait for their appends, so this class never holds its monitor during an fsync.
 */
final class Journal implements Closeable {
    private static final System.Logger LOGGER = new BackgroundLogger(Journal.class);

    /** Held while the unfinished file of a snapshot takes up space. */
    final Object snapshotSpace = new Object();

    private final Path directory;
    private final JournalFiles files;
    private final StateLock lock;
    private final JournalQueue queue;
    /** Keeps the batches in order. It is not this object's monitor, because a wait for that counts as appending. */
    private final Object appending = new Object();
    /** The journals that have changed since their last fsync. Its monitor is held during a {@link #sync}. */
    private final Set<Path> unsynced = ConcurrentHashMap.newKeySet();

    /** The journals that this node has replayed or written, and that no saved snapshot has replaced yet. */
    private final Set<Long> own = ConcurrentHashMap.newKeySet();

    /** Whether a journal was created since the directory's last fsync. */
    private volatile boolean hasNewFile;

    /** The default is greater than any number in an earlier snapshot of this directory, such as a backup. */
    private long number = ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
    /** Null until the first append to this journal. Unlike a channel, it survives an interrupt of the writer. */
    private OutputStream out;
    /** The length of the open file. */
    private long length;
    /** The bytes that were appended since {@link #beginSnapshot}. */
    private long growth;
    /** Why the journal has a gap, or null. */
    private Throwable failure;

    /** Whether the snapshot's journals lead to the current journal, and had no gap when that journal began. */
    private volatile boolean isChained;

    private boolean isClosed;

    Journal(Path directory, StateLock lock, JournalQueue queue) {
        this.directory = directory;
        this.files = new JournalFiles(directory);
        this.lock = lock;
        this.queue = queue;
    }

    /** Takes over the journals whose entries the node has restored. */
    void adopt(Collection<Long> numbers) {
        own.addAll(numbers);
    }

    boolean isChained() {
        return isChained;
    }

    void setChained(boolean isChained) {
        this.isChained = isChained;
    }

    Set<Long> ownNumbers() {
        return Set.copyOf(own);
    }

    /** Continues with the last journal of a previous run. */
    synchronized void continueAt(long last) {
        number = last;
    }

    synchronized long number() {
        return number;
    }

    synchronized long growth() {
        return growth;
    }

    /** Appends the queued entries with one write, after which they survive a crash of the process. */
    void appendQueued() {
        synchronized (appending) {
            JournalQueue.Batch batch = queue.beginAppend();
            if (batch == null) {
                return;
            }

            try {
                append(batch);
            } finally {
                queue.endAppend(batch);
            }
        }
    }

    /** A failure leaves a gap. */
    private synchronized void append(JournalQueue.Batch batch) {
        if (isClosed) {
            return;
        }

        try {
            if (lock.isLost()) {
                throw new IOException("another node may be using the directory");
            }
            if (out == null) {
                out = open();
                length = Files.size(files.path(number));
            }

            byte[] lines = JournalFiles.lines(batch.entries()).getBytes(StandardCharsets.UTF_8);
            write(lines);
            growth += lines.length;
            unsynced.add(files.path(number));
            if (batch.hasOverflowed()) {
                throw new IOException("the disk is too slow");
            }
        } catch (IOException | RuntimeException | OutOfMemoryError e) {
            // The file's length is unknown now.
            closeFile();
            failure = e;
        }
    }

    /** Tries twice, because a snapshot that fills the disk frees that space once it has failed. */
    private void write(byte[] lines) throws IOException {
        try {
            out.write(lines);
        } catch (IOException _) {
            synchronized (snapshotSpace) {
                int done = Math.clamp(Files.size(files.path(number)) - length, 0, lines.length);
                out.write(lines, done, lines.length - done);
            }
        }
        length += lines.length;
    }

    private OutputStream open() throws IOException {
        Path file = files.path(number);
        if (Files.isSymbolicLink(file)) {
            Files.delete(file);
        }
        PrivateFiles.open(file, StandardOpenOption.CREATE, StandardOpenOption.WRITE, LinkOption.NOFOLLOW_LINKS)
                .close();
        own.add(number);
        hasNewFile = true;
        return Files.newOutputStream(file, StandardOpenOption.APPEND, LinkOption.NOFOLLOW_LINKS);
    }

    /** Makes the appended entries survive a crash of the host. A failure leaves a gap. */
    void sync() {
        synchronized (unsynced) {
            // An interrupted thread cannot use a channel.
            boolean wasInterrupted = Thread.interrupted();
            for (Path file : List.copyOf(unsynced)) {
                unsynced.remove(file);
                sync(file);
            }

            if (hasNewFile) {
                hasNewFile = false;
                PrivateFiles.syncDirectory(directory);
            }
            if (wasInterrupted) {
                Thread.currentThread().interrupt();
            }
        }
    }

    private void sync(Path file) {
        try (FileChannel channel = FileChannel.open(file, StandardOpenOption.WRITE, LinkOption.NOFOLLOW_LINKS)) {
            channel.force(/* metaData= */ false);
        } catch (NoSuchFileException _) {
            // A snapshot has replaced this journal, or else findFailure() notices its removal.
        } catch (IOException e) {
            synchronized (this) {
                failure = e;
            }
        }
    }

    /** Like {@link #findFailure}, but does not look for removed files. */
    synchronized boolean hasFailed() {
        return failure != null;
    }

    /** Returns why the journal has a gap, or null if it has none. */
    synchronized Throwable findFailure() {
        boolean isAnyRemoved = own.removeIf(journal -> Files.notExists(files.path(journal)));
        if (isAnyRemoved) {
            closeFile();
            failure = new IOException("the file was removed");
        }
        return failure;
    }

    /**
     * Moves on to the journal that follows a snapshot, which must be taken afterward. Replaying lines from
     * before that snapshot does no harm if none is missing.
     *
     * @param mayReuse whether the last snapshot has failed. Its journal then serves again, so that journals do not pile
     *     up, unless a gap would make an older line win against the new snapshot
     */
    synchronized void beginSnapshot(boolean mayReuse) throws IOException {
        boolean hadGap = findFailure() != null;
        boolean isReused = mayReuse && !hadGap;
        boolean needsNext = own.contains(number) && hasLines(number) && !isReused;
        skipStraysFrom(needsNext ? number + 1 : number);
        isChained &= !hadGap;

        closeFile();
        growth = 0;
        failure = null;
    }

    /** Moves past any journal that is not this node's own, if a replay would reach it from the current journal. */
    synchronized void skipStrays() throws IOException {
        skipStraysFrom(number);
    }

    /** Changes nothing if it throws. */
    private void skipStraysFrom(long first) throws IOException {
        long free = first;
        while (isStray(free) || isStray(free + 1)) {
            free++;
        }
        number = free;
        isChained &= free == first;
    }

    private boolean isStray(long journal) throws IOException {
        return !own.contains(journal) && hasLines(journal);
    }

    private boolean hasLines(long journal) throws IOException {
        return FileStatus.find(files.path(journal))
                        .map(BasicFileAttributes::size)
                        .orElse(0L)
                > 0;
    }

    /** Deletes this node's journals that a saved snapshot has replaced. */
    void onSaved() throws IOException {
        isChained = true;
        for (long replaced : ownNumbers()) {
            if (replaced != number() && !lock.isLost()) {
                own.remove(replaced);
                delete(replaced);
            }
        }
    }

    /** Deletes a journal if possible. The next start finds one that remains. */
    void delete(long journal) {
        try {
            Files.deleteIfExists(files.path(journal));
        } catch (IOException e) {
            LOGGER.log(System.Logger.Level.DEBUG, "cannot delete an old journal", e);
        }
    }

    private void closeFile() {
        try (OutputStream _ = out) {
            out = null;
        } catch (IOException e) {
            LOGGER.log(System.Logger.Level.DEBUG, "cannot close a journal", e);
        }
    }

    @Override
    public synchronized void close() {
        isClosed = true;
        queue.close();
        closeFile();
    }
}
