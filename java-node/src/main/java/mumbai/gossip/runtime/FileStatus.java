package mumbai.gossip.runtime;

import java.io.IOException;
import java.nio.file.FileSystemException;
import java.nio.file.Files;
import java.nio.file.LinkOption;
import java.nio.file.NoSuchFileException;
import java.nio.file.Path;
import java.nio.file.attribute.BasicFileAttributes;
import java.util.Objects;
import java.util.Optional;
import java.util.stream.Stream;

/** Looks files up. {@link Files#exists} and its relatives would take every I/O error for a missing file. */
public final class FileStatus {
    private FileStatus() {}

    /** Returns a file's attributes, or nothing if there is no such file. */
    public static Optional<BasicFileAttributes> find(Path path, LinkOption... options) throws IOException {
        try {
            return Optional.of(Files.readAttributes(path, BasicFileAttributes.class, options));
        } catch (NoSuchFileException _) {
            return Optional.empty();
        } catch (FileSystemException e) {
            // Only a denied access has no reason.
            String why = Objects.requireNonNullElse(e.getReason(), "Permission denied");
            throw TextFile.unreadable(path, new IOException(why, e));
        }
    }

    static boolean exists(Path path, LinkOption... options) throws IOException {
        return find(path, options).isPresent();
    }

    /** Returns whether there is a regular file at this path. */
    public static boolean isRegularFile(Path path, LinkOption... options) throws IOException {
        return find(path, options).filter(BasicFileAttributes::isRegularFile).isPresent();
    }

    /** Returns whether a read has failed because the path names no regular file, so that a retry cannot help. */
    public static boolean isWrongPath(Path path) {
        try {
            return !isRegularFile(path);
        } catch (IOException _) {
            // Unless a file is in the way, the caller reports the error of its read.
            return Stream.iterate(path.getParent(), Objects::nonNull, Path::getParent)
                    .anyMatch(Files::isRegularFile);
        }
    }
}
