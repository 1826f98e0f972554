package mumbai.gossip.runtime;

import java.io.IOException;
import java.nio.channels.FileChannel;
import java.nio.file.Files;
import java.nio.file.LinkOption;
import java.nio.file.OpenOption;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.nio.file.attribute.FileAttribute;
import java.nio.file.attribute.PosixFilePermissions;
import java.util.Set;

/** Creates files and directories that only their owner can access, on file systems that have modes. */
final class PrivateFiles {
    private static final System.Logger LOGGER = BackgroundLogger.awaited(StateFile.class);
    private static final String FILE_MODE = "rw-------";
    private static final String DIRECTORY_MODE = "rwx------";

    private PrivateFiles() {}

    /** Creates a directory and its missing parents. Existing directories keep their modes. */
    static void createDirectories(Path directory) throws IOException {
        Files.createDirectories(directory, attributes(directory, DIRECTORY_MODE));
    }

    /** Opens a file. If that creates the file, it is private from the start. */
    static FileChannel open(Path file, OpenOption... options) throws IOException {
        return FileChannel.open(file, Set.of(options), attributes(file, FILE_MODE));
    }

    /** Returns this name, or if it is taken, the first name with {@code .2}, {@code .3} and so on that is not. */
    static Path freeName(Path first) throws IOException {
        Path name = first;
        for (int number = 2; FileStatus.exists(name, LinkOption.NOFOLLOW_LINKS); number++) {
            name = first.resolveSibling(first.getFileName() + "." + number);
        }
        return name;
    }

    /** Makes an existing file private, unless it is a link. */
    static void restrict(Path file) throws IOException {
        if (hasModes(file) && FileStatus.isRegularFile(file, LinkOption.NOFOLLOW_LINKS)) {
            Files.setPosixFilePermissions(file, PosixFilePermissions.fromString(FILE_MODE));
        }
    }

    /** Makes the names of a directory's files survive a crash of the host, where that is possible. */
    static void syncDirectory(Path directory) {
        try (FileChannel channel = FileChannel.open(directory, StandardOpenOption.READ)) {
            channel.force(true);
        } catch (IOException _) {
            // Windows and some network file systems cannot sync a directory.
        }
    }

    /** Removes what a failed write has left, so that it does not keep the disk full. */
    static void removePartial(Path file) {
        try {
            if (Files.isRegularFile(file, LinkOption.NOFOLLOW_LINKS)) {
                Files.delete(file);
            }
        } catch (IOException e) {
            LOGGER.log(System.Logger.Level.DEBUG, "cannot remove " + file, e);
        }
    }

    static boolean hasModes(Path path) {
        return path.getFileSystem().supportedFileAttributeViews().contains("posix");
    }

    private static FileAttribute<?>[] attributes(Path path, String mode) {
        if (!hasModes(path)) {
            return new FileAttribute<?>[0];
        }
        return new FileAttribute<?>[] {PosixFilePermissions.asFileAttribute(PosixFilePermissions.fromString(mode))};
    }
}
