package mumbai.gossip.cli;

import java.io.FileDescriptor;
import java.io.FileInputStream;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.PosixFilePermission;
import java.nio.file.attribute.PosixFilePermissions;
import java.util.Optional;
import java.util.Set;
import mumbai.gossip.runtime.FileStatus;

/** Standard output, which remembers why a write failed. A {@link java.io.PrintStream} would hide that. */
final class StandardOutput extends OutputStream {
    private final FileOutputStream out = new FileOutputStream(FileDescriptor.out);
    private IOException failure;

    @Override
    public void write(int value) throws IOException {
        write(new byte[] {(byte) value}, 0, 1);
    }

    @Override
    public void write(byte[] bytes, int offset, int length) throws IOException {
        try {
            out.write(bytes, offset, length);
        } catch (IOException e) {
            failure = e;
            throw e;
        }
    }

    /**
     * Lets only the owner read the output if that is a new file. A file that already has contents keeps its mode,
     * because a rotation appends to a file that a service must still be able to read.
     */
    static void restrictIfNew() throws IOException {
        // Java can change a mode only through a path. Windows has neither this path nor modes.
        Path file = Path.of("/dev/fd/1");
        if (FileStatus.isRegularFile(file) && Files.size(file) == 0) {
            Set<PosixFilePermission> permissions = Files.getPosixFilePermissions(file);
            if (permissions.retainAll(PosixFilePermissions.fromString("rwx------"))) {
                Files.setPosixFilePermissions(file, permissions);
            }
        }
    }

    /** Returns why output was lost, unless the caller has discarded it. Java does not expose an error's code. */
    Optional<IOException> loss() {
        boolean isLost = failure != null && isFile() && !wasClosedAtStart();
        return isLost ? Optional.of(failure) : Optional.empty();
    }

    /** A pipe has no position, and fails only if its reader has gone. */
    private boolean isFile() {
        try {
            out.getChannel().position();
            return true;
        } catch (IOException _) {
            return false;
        }
    }

    /** If the descriptor was closed, the JVM has reused it for a file that it reads. */
    private static boolean wasClosedAtStart() {
        try {
            return new FileInputStream(FileDescriptor.out).read() >= 0;
        } catch (IOException _) {
            return false;
        }
    }
}
