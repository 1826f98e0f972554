package mumbai.gossip.runtime;

import java.io.Closeable;
import java.io.IOException;
import java.nio.channels.FileChannel;
import java.nio.channels.OverlappingFileLockException;
import java.nio.file.Files;
import java.nio.file.LinkOption;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.nio.file.attribute.BasicFileAttributes;
import java.util.Objects;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.BooleanSupplier;

/**
 * The file {@code lock} in a state directory. An {@code fcntl} lock on it keeps out the nodes of
 * all languages, and its modification time tells the next run how long the node was down.
 */
final class StateLock implements Closeable {
    static final String LOCK_FILE = "lock";

    private static final System.Logger LOGGER = new BackgroundLogger(StateLock.class);
    /** The directories that this process has locked. Opening and closing a lock file again would release its lock. */
    private static final Set<Path> IN_USE = ConcurrentHashMap.newKeySet();
    /** Files that another class loader has locked. They stay open for the same reason. */
    private static final Set<FileChannel> LOCKED_ELSEWHERE = ConcurrentHashMap.newKeySet();

    private final Path directory;
    private final Path realDirectory;
    private final Path file;
    private final BooleanSupplier isOptional;

    /** Holds the lock, which the system releases when the process exits. Null if the file cannot be opened. */
    private FileChannel channel;
    /** Tells the locked file from a later file of the same name. */
    private volatile Object lockedFile;
    /** The node that has taken the directory may exit, but its state must not be overwritten even then. */
    private boolean isGivenUp;

    /**
     * Locks an existing directory.
     *
     * @param isOptional tells whether the node may run although it cannot write the lock file
     * @throws IOException when this fails or another node uses the directory; the message names it
     */
    StateLock(Path directory, BooleanSupplier isOptional) throws IOException {
        this.directory = directory;
        this.realDirectory = directory.toRealPath();
        this.file = directory.resolve(LOCK_FILE);
        this.isOptional = isOptional;

        if (!IN_USE.add(realDirectory)) {
            throw inUse();
        }
        try {
            take();
        } catch (IOException e) {
            IN_USE.remove(realDirectory);
            throw e;
        }
    }

    /** Returns the milliseconds since the last {@link #touch} in a directory, or 0 if it has no lock file. */
    static long downtime(Path directory) throws IOException {
        return FileStatus.find(directory.resolve(LOCK_FILE))
                .map(lock ->
                        System.currentTimeMillis() - lock.lastModifiedTime().toMillis())
                .orElse(0L);
    }

    /** Records that the node is running. Without permission, a later start overestimates the downtime. */
    void touch() {
        file.toFile().setLastModified(System.currentTimeMillis());
    }

    /**
     * Creates and locks the directory again if it or the lock file was removed, and returns whether
     * that was needed.
     *
     * @throws IOException when this fails or another node has taken the directory since
     */
    boolean reclaim() throws IOException {
        if (isGivenUp) {
            throw inUse();
        }
        if (FileStatus.exists(directory) && Objects.equals(lockedFile, identifyFile())) {
            return false;
        }

        PrivateFiles.createDirectories(directory);
        take();
        return true;
    }

    /** Returns whether another lock file has replaced this node's, so that another node may be using the directory. */
    boolean isLost() throws IOException {
        Object current = identifyFile();
        return current != null && !current.equals(lockedFile);
    }

    /** Returns the identity of the lock file, or null if it is missing. Opening the file would release its lock. */
    private Object identifyFile() throws IOException {
        return FileStatus.find(file).map(BasicFileAttributes::fileKey).orElse(null);
    }

    private void take() throws IOException {
        FileChannel opened = openAndLock();
        try {
            lockedFile = identifyFile();
        } catch (IOException e) {
            // The next attempt would take this lock for another node's.
            close(opened);
            throw e;
        }

        close(channel);
        channel = opened;
    }

    /** Returns null if the file cannot be opened, but the node may run anyway. */
    private FileChannel openAndLock() throws IOException {
        FileChannel opened;
        boolean isReadOnly = false;
        try {
            if (Files.isSymbolicLink(file)) {
                Files.delete(file);
            }
            opened = PrivateFiles.open(
                    file, StandardOpenOption.CREATE, StandardOpenOption.WRITE, LinkOption.NOFOLLOW_LINKS);
        } catch (IOException e) {
            if (!isOptional.getAsBoolean()) {
                throw new IOException(
                        "cannot write " + e.getMessage() + "; check that the state directory is writable", e);
            }
            try {
                opened = FileChannel.open(file, StandardOpenOption.READ, LinkOption.NOFOLLOW_LINKS);
                isReadOnly = true;
            } catch (IOException _) {
                return null;
            }
        }

        acquire(opened, isReadOnly);
        return opened;
    }

    private void acquire(FileChannel opened, boolean isReadOnly) throws IOException {
        boolean isFree;
        try {
            // A read-only channel allows only a shared lock, which still excludes a node that can
            // write.
            isFree = opened.tryLock(0, Long.MAX_VALUE, isReadOnly) != null;
        } catch (OverlappingFileLockException _) {
            LOCKED_ELSEWHERE.add(opened);
            isGivenUp = true;
            throw inUse();
        } catch (IOException _) {
            // Some file systems have no locks.
            isFree = true;
        }

        if (!isFree) {
            close(opened);
            isGivenUp = true;
            throw inUse();
        }
    }

    private IOException inUse() {
        return new IOException(directory + ": state directory is locked by another node; stop that node to take over "
                + "its entries, or give each node its own directory, which starts empty");
    }

    private static void close(FileChannel opened) {
        try {
            if (opened != null) {
                opened.close();
            }
        } catch (IOException e) {
            LOGGER.log(System.Logger.Level.DEBUG, "cannot close a lock file", e);
        }
    }

    /** Lets other nodes use the directory. Call it only once. */
    @Override
    public void close() {
        close(channel);
        IN_USE.remove(realDirectory);
    }
}
