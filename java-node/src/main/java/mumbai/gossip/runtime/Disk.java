package mumbai.gossip.runtime;

import java.io.BufferedWriter;
import java.io.IOException;
import java.io.OutputStreamWriter;
import java.io.Writer;
import java.nio.channels.Channels;
import java.nio.channels.FileChannel;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.LinkOption;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.nio.file.StandardOpenOption;

/** The changes that a node makes in its state directory. {@link DryRun} only checks them. */
class Disk {
    private static final System.Logger LOGGER = System.getLogger(Disk.class.getName());

    /** The text of a file. */
    @FunctionalInterface
    interface Contents {
        void writeTo(Writer out) throws IOException;
    }

    /** Chooses the words for a change. */
    String describe(String done, String planned) {
        return done;
    }

    /** Creates a directory and its parents, unless they exist. Returns its real path. */
    Path createDirectory(Path directory) throws IOException {
        Files.createDirectories(directory);
        return directory.toRealPath();
    }

    /** Opens a lock file without creating any file through a link. Returns null if there is nothing to lock. */
    FileChannel openLock(Path file) throws IOException {
        if (Files.isSymbolicLink(file)) {
            Files.delete(file);
        }
        return FileChannel.open(file, StandardOpenOption.CREATE, StandardOpenOption.WRITE, LinkOption.NOFOLLOW_LINKS);
    }

    /** Opens a lock file that cannot be written. Returns null if there is nothing to lock. */
    FileChannel openLockForReading(Path file) {
        try {
            return FileChannel.open(file, StandardOpenOption.READ, LinkOption.NOFOLLOW_LINKS);
        } catch (IOException missing) {
            return null;
        }
    }

    /** Sets the time of a file, if that is permitted. */
    void touch(Path file) {
        file.toFile().setLastModified(System.currentTimeMillis());
    }

    void copy(Path file, Path target) throws IOException {
        Files.copy(file, target, StandardCopyOption.REPLACE_EXISTING);
    }

    void rename(Path file, Path target) throws IOException {
        Files.move(file, target, StandardCopyOption.REPLACE_EXISTING);
    }

    /** Replaces a file atomically and durably. */
    void replace(Path target, Path temporary, Contents contents) throws IOException {
        // Unlink rather than open whatever has the temporary name, because it may be a link to another file.
        if (!Files.isDirectory(temporary, LinkOption.NOFOLLOW_LINKS)) {
            Files.deleteIfExists(temporary);
        }
        try (FileChannel file = FileChannel.open(temporary, StandardOpenOption.CREATE_NEW, StandardOpenOption.WRITE);
                Writer out = new BufferedWriter(
                        new OutputStreamWriter(Channels.newOutputStream(file), StandardCharsets.UTF_8))) {
            contents.writeTo(out);
            out.flush();
            file.force(true);
        }
        Files.move(temporary, target, StandardCopyOption.ATOMIC_MOVE);
        try (FileChannel parent = FileChannel.open(target.toAbsolutePath().getParent(), StandardOpenOption.READ)) {
            parent.force(true);
        } catch (IOException e) {
            // Windows and some network file systems cannot flush a directory.
            LOGGER.log(System.Logger.Level.DEBUG, "cannot flush the state directory", e);
        }
    }
}
