package mumbai.gossip.runtime;

import java.io.IOException;
import java.nio.channels.FileChannel;
import java.nio.file.AccessDeniedException;
import java.nio.file.AccessMode;
import java.nio.file.FileAlreadyExistsException;
import java.nio.file.FileSystemException;
import java.nio.file.Files;
import java.nio.file.LinkOption;
import java.nio.file.NoSuchFileException;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;

/** Throws the errors that the changes of a {@link Disk} would throw, but changes and locks nothing. */
final class DryRun extends Disk {
    @Override
    String describe(String done, String planned) {
        return planned;
    }

    @Override
    Path createDirectory(Path directory) throws IOException {
        if (Files.isDirectory(directory)) {
            return directory.toRealPath();
        }
        Path existing = existingPart(directory);
        if (existing.equals(directory.toAbsolutePath()) || !Files.exists(existing)) {
            throw new FileAlreadyExistsException(existing.toString());
        }
        // The error names the first directory that is missing.
        checkCreation(existing.resolve(directory.toAbsolutePath().getName(existing.getNameCount())));
        return directory;
    }

    @Override
    FileChannel openLock(Path file) throws IOException {
        if (Files.isSymbolicLink(file) || !Files.exists(file)) {
            checkCreation(file);
        } else {
            FileChannel.open(file, StandardOpenOption.WRITE).close();
        }
        return null;
    }

    @Override
    FileChannel openLockForReading(Path file) {
        return null;
    }

    @Override
    void touch(Path file) {
        // The time says when a node last ran.
    }

    @Override
    void copy(Path file, Path target) throws IOException {
        checkCreation(target);
        checkRoom(target);
    }

    @Override
    void rename(Path file, Path target) throws IOException {
        checkCreation(target);
    }

    @Override
    void replace(Path target, Path temporary, Contents contents) throws IOException {
        if (Files.isDirectory(temporary, LinkOption.NOFOLLOW_LINKS)) {
            throw new FileAlreadyExistsException(temporary.toString());
        }
        checkCreation(temporary);
        checkRoom(temporary);
    }

    /** The longest start of a path that exists, even if it is a dangling link. */
    private static Path existingPart(Path path) {
        Path part = path.toAbsolutePath();
        while (part.getParent() != null && !Files.exists(part, LinkOption.NOFOLLOW_LINKS)) {
            part = part.getParent();
        }
        return part;
    }

    /** Throws what creating this path and its missing parents would throw. */
    private static void checkCreation(Path path) throws IOException {
        try {
            path.getFileSystem().provider().checkAccess(path);
        } catch (NoSuchFileException e) {
            // Any other error, such as a name that is too long, also prevents the creation.
        }
        Path parent = existingPart(path.toAbsolutePath().getParent());
        try {
            parent.getFileSystem().provider().checkAccess(parent, AccessMode.WRITE, AccessMode.EXECUTE);
        } catch (AccessDeniedException e) {
            throw new AccessDeniedException(path.toString());
        } catch (FileSystemException e) {
            throw new FileSystemException(path.toString(), null, e.getReason());
        }
    }

    private static void checkRoom(Path file) throws IOException {
        Path directory = existingPart(file.toAbsolutePath().getParent());
        // Some file systems report no size.
        if (directory.toFile().getTotalSpace() > 0 && directory.toFile().getUsableSpace() == 0) {
            throw new IOException("No space left on device");
        }
    }
}
