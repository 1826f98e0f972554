package mumbai.gossip.runtime;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assumptions.assumeTrue;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.PosixFilePermissions;
import java.util.List;
import java.util.Map;
import java.util.stream.Stream;
import mumbai.gossip.RecordedLog;
import mumbai.gossip.config.Plain;
import mumbai.gossip.wire.Keyring;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class KeyFileTest {
    private static final int KEY_DIGITS = 64;
    private static final String OLD = Keyring.generate() + "\n";
    private static final String NEW = Keyring.generate() + "\n";

    @TempDir
    private Path folder;

    private Path path;
    private KeyFile file;

    @BeforeEach
    void readTheFile() throws IOException {
        path = folder.resolve("keys");
        Files.writeString(path, OLD);
        file = new KeyFile(path, Plain.REFUSE);
    }

    private static String id(String line) {
        return line.strip().substring(line.indexOf('#') + 2);
    }

    private void assertKeysAfterCheck(String... lines) {
        file.check();
        List<String> ids = Stream.of(lines).map(KeyFileTest::id).toList();
        assertEquals(ids, file.keyring().ids());
    }

    @Test
    void aChangedFileIsUsedWhenTwoReadsWereEqual() throws IOException {
        Files.writeString(path, NEW + OLD);
        assertKeysAfterCheck(OLD);
        assertKeysAfterCheck(NEW, OLD);
    }

    @Test
    void aKeyThatWasAppendedToACommentIsAWarning() throws IOException {
        for (String end : List.of(NEW.strip(), "# keys", "# 1", "#" + OLD.substring(0, KEY_DIGITS))) {
            Files.writeString(path, OLD + end + NEW);
            try (RecordedLog log = new RecordedLog(KeyFile.class)) {
                file.check();
                file.check();
                assertTrue(log.contains("line 2 has a key in its comment"), end);
                assertFalse(log.contains(NEW.substring(0, KEY_DIGITS)));
            }
        }

        try (RecordedLog log = new RecordedLog(KeyFile.class)) {
            new KeyFile(Files.writeString(path, NEW + "# " + OLD), Plain.REFUSE);
            assertFalse(log.contains("has a key in its comment"));

            new KeyFile(Files.writeString(path, OLD.strip() + NEW), Plain.REFUSE);
            assertTrue(log.contains("line 1 has a key in its comment"));
        }
    }

    @Test
    void aHalfWrittenFileIsNeverUsedEvenIfItIsValid() throws IOException {
        Files.writeString(path, NEW);
        assertKeysAfterCheck(OLD);

        Files.writeString(path, NEW + OLD.substring(0, 30));
        assertKeysAfterCheck(OLD);

        Files.writeString(path, NEW + OLD);
        assertKeysAfterCheck(OLD);
        assertKeysAfterCheck(NEW, OLD);
    }

    @Test
    void anInvalidOrMissingFileNeverReplacesWorkingKeys() throws IOException {
        for (String invalid : List.of("", NEW.substring(1), NEW + NEW)) {
            Files.writeString(path, invalid);
            assertKeysAfterCheck(OLD);
            assertKeysAfterCheck(OLD);
        }

        Files.delete(path);
        assertKeysAfterCheck(OLD);

        Files.writeString(path, NEW);
        assertKeysAfterCheck(OLD);
        assertKeysAfterCheck(NEW);
    }

    @Test
    void aNameThatIsAKeyIsNotRepeated() {
        String key = OLD.substring(0, KEY_DIGITS);
        Exception error = assertThrows(IllegalArgumentException.class, () -> new KeyFile(Path.of(key), Plain.REFUSE));
        assertTrue(error.getMessage().startsWith("the key file's path looks like a key"));
        assertNull(error.getCause());
    }

    @Test
    void aPipeIsRefusedByName() throws Exception {
        Path pipe = folder.resolve("pipe");
        assumeTrue(Files.isExecutable(Path.of("/usr/bin/mkfifo")));
        Process mkfifo = new ProcessBuilder("/usr/bin/mkfifo", pipe.toString()).start();
        assertEquals(0, mkfifo.waitFor());

        Exception error = assertThrows(IllegalArgumentException.class, () -> new KeyFile(pipe, Plain.REFUSE));
        assertTrue(error.getMessage().startsWith(pipe + " is not a regular file"));
    }

    @Test
    void aRunningNodeWarnsOnceWhenAllUsersGetAccess() throws IOException {
        assumeTrue(path.getFileSystem().supportedFileAttributeViews().contains("posix"));
        Files.setPosixFilePermissions(path, PosixFilePermissions.fromString("rw-------"));
        file.check();

        Files.setPosixFilePermissions(path, PosixFilePermissions.fromString("rw-r--r--"));
        try (RecordedLog log = new RecordedLog(KeyFile.class)) {
            file.check();
            assertTrue(log.contains("every user"));
        }

        try (RecordedLog log = new RecordedLog(KeyFile.class)) {
            file.check();
            assertFalse(log.contains("every user"));
        }
    }

    @Test
    void datagramsUnderTheOldKeyAreNotReportedForTheMinuteOfTheChange() throws IOException {
        try (RecordedLog log = new RecordedLog(KeyFile.class)) {
            file.reportOtherSeals(Map.of(id(OLD), 5L));

            Files.writeString(path, NEW + OLD);
            file.check();
            file.check();
            file.reportOtherSeals(Map.of(id(OLD), 9L));
            assertFalse(log.contains("accepted"));

            file.reportOtherSeals(Map.of(id(OLD), 12L));
            assertTrue(log.contains(": 3 with key "));
        }
    }

    @Test
    void theLogSaysHowManyPlainDatagramsWereAcceptedSinceTheLastReport() {
        try (RecordedLog log = new RecordedLog(KeyFile.class)) {
            file.reportOtherSeals(Map.of(id(OLD), 9L));
            assertFalse(log.contains("accepted"));

            file.reportOtherSeals(Map.of(Keyring.PLAIN, 7L));
            file.reportOtherSeals(Map.of(Keyring.PLAIN, 12L));
            assertTrue(log.contains("accepted 5 plaintext datagrams"));
        }
    }
}
