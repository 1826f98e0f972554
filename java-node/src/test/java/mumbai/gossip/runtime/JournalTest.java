package mumbai.gossip.runtime;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.FileInputStream;
import java.io.IOException;
import java.io.RandomAccessFile;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.function.Supplier;
import java.util.stream.Collectors;
import mumbai.gossip.protocol.Snapshot;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.RefusedException;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import tools.jackson.databind.node.StringNode;

/** The journals of a state directory, whose snapshot names journal 8 at first. */
class JournalTest {
    private static final String EMPTY = """
            {"cluster":"","entries":{},"journal":8,"members":[],"updated":5,"version":1}""";

    private final Map<String, Entry> store = new TreeMap<>();
    private final Supplier<Snapshot> source = () -> new Snapshot(5, List.of(), List.copyOf(store.values()));

    @TempDir
    private Path folder;

    private StateFile file;

    @BeforeEach
    void start() throws IOException {
        Files.writeString(folder.resolve("state.json"), EMPTY);
        file = new StateFile(folder, "");
        file.read(() -> true);
        file.saver().save(source);
    }

    @AfterEach
    void close() {
        file.close();
    }

    private void write(String key, String value) throws Exception {
        enqueue(key, value);
        file.saver().appendQueued();
    }

    private static Entry entry(String key, String value) throws RefusedException {
        return Entry.of(key, new StringNode(value), 6, "a", /* deleted= */ false, /* registered= */ false);
    }

    private void enqueue(String key, String value) throws RefusedException {
        Entry entry = entry(key, value);
        store.put(key, entry);
        file.saver().queue().add(List.of(entry));
    }

    private static String line(String key, String value, int timestamp) {
        return "\n{\"%s\":{\"sourceNode\":\"a\",\"timestamp\":%d,\"value\":\"%s\"}}".formatted(key, timestamp, value);
    }

    private static Map<String, String> values(Snapshot snapshot) {
        return snapshot.entries().stream()
                .collect(Collectors.toMap(Entry::key, entry -> entry.value().stringValue()));
    }

    /** Returns what a new run loads after a crash, which is also what `validate` sees. */
    private Map<String, String> afterCrash() throws IOException {
        Snapshot inspected = StateFile.inspect(folder, "", Long.MAX_VALUE, () -> true);
        file.close();
        file = new StateFile(folder, "");
        assertEquals(inspected, file.read(() -> true));
        return values(inspected);
    }

    private Path journal(long number) {
        return new JournalFiles(folder).path(number);
    }

    private List<Long> journals() throws IOException {
        return new JournalFiles(folder).numbers();
    }

    @Test
    void aWriteSurvivesACrashEvenFromAnInterruptedThreadAndASnapshotReplacesItsJournal() throws Exception {
        Thread.currentThread().interrupt();
        write("é", "ü");
        assertTrue(Thread.interrupted());
        assertEquals(line("é", "ü", 6), Files.readString(journal(8)));
        assertEquals(Map.of("é", "ü"), afterCrash());

        file.saver().save(source);
        assertEquals(List.of(), journals());
        assertTrue(Files.readString(folder.resolve("state.json")).contains("\"journal\":9,"));
    }

    @Test
    void aRunningNodeNeitherDeletesNorReachesAJournalThatIsNotItsOwn() throws Exception {
        write("k", "first");
        Files.writeString(journal(10), line("k", "theirs", 9));
        file.saver().save(source);
        write("k", "second");

        assertEquals(line("k", "theirs", 9), Files.readString(journal(10)));
        assertEquals(Map.of("k", "second"), afterCrash());
    }

    @Test
    void aLargeStoreIsRewrittenOnlyOnceItsJournalIsAsLarge() throws Exception {
        // A snapshot of this size is otherwise due after two minutes.
        int count = 22_000;
        for (int i = 0; i < count; i++) {
            write("k" + i, "x".repeat(500));
        }
        file.saver().saveIfDue(source);

        write("k0", "small");
        file.saver().saveIfDue(source);
        assertEquals(List.of(9L), journals());
        assertTrue(file.saver().queue().backlog.unsavedAge().isPositive());
        file.saver().syncBacklog();
        assertTrue(file.saver().queue().backlog.unsavedAge().isZero());

        for (int i = 0; i < count; i++) {
            write("k" + i, "y".repeat(500));
        }
        file.saver().saveIfDue(source);
        assertEquals(List.of(), journals());
    }

    @Test
    void failingSnapshotsLoseNothingAndShareOneJournal() throws Exception {
        Path obstacle = Files.createDirectory(folder.resolve("state.json.new"));
        for (String value : List.of("1", "2", "3")) {
            write("k", value + "x".repeat(100));
            assertThrows(IOException.class, () -> file.saver().saveIfDue(source));
        }
        write("k", "last");
        assertEquals(List.of(8L, 9L), journals());
        assertEquals(Map.of("k", "last"), values(StateFile.inspect(folder, "", Long.MAX_VALUE, () -> true)));

        // The journal misses this write, so its lines must not be replayed over the next snapshot.
        Files.delete(folder.resolve("lock"));
        Files.createFile(folder.resolve("lock"));
        write("k", "missed");
        Files.delete(obstacle);
        file.saver().saveIfDue(source);
        assertEquals(Map.of("k", "missed"), afterCrash());
    }

    @Test
    void aSnapshotRepairsAnOverflowOfTheQueue() throws Exception {
        enqueue("k", "queued");
        file.saver().queue().add(Collections.nCopies(JournalQueue.MAX_QUEUED_ENTRIES, store.get("k")));
        enqueue("k", "dropped");
        assertFalse(file.saver().isComplete());
        file.saver().syncBacklog();
        assertTrue(file.saver().queue().backlog.unsavedAge().isPositive());

        file.saver().saveIfDue(source);
        assertTrue(file.saver().isComplete());
        assertEquals(Map.of("k", "dropped"), afterCrash());
    }

    @Test
    void anEntryThatIsStoredBetweenTheSwitchAndTheSnapshotIsNotUndoneByAnEarlierLine() throws Exception {
        file.saver().save(() -> {
            assertDoesNotThrow(() -> write("k", "appended"));
            assertDoesNotThrow(() -> enqueue("k", "queued"));
            return source.get();
        });
        assertEquals(Map.of("k", "queued"), afterCrash());
    }

    @Test
    void aFailedSnapshotIsRetriedOnlyAfterAPauseForTheBytesThatItWrote() throws Exception {
        // The pause for a snapshot of this size lasts two minutes.
        for (int i = 0; i < 22_000; i++) {
            enqueue("k" + i, "x".repeat(500));
        }
        Files.delete(folder.resolve("state.json"));
        Files.createDirectories(folder.resolve("state.json/obstacle"));
        assertThrows(IOException.class, () -> file.saver().saveIfDue(source));

        file.saver().saveIfDue(source);
        assertEquals(1, file.saver().queue().backlog.failedSaves());
        assertThrows(IOException.class, () -> file.saver().save(source), "a stop does not pause");
    }

    @ParameterizedTest
    @ValueSource(strings = {"state.json", "journal.9", "lock"})
    void aRemovedFileMakesASnapshotDue(String name) throws Exception {
        for (int i = 0; i < 2_000; i++) {
            write("k" + i, "x".repeat(500));
        }
        file.saver().save(source);
        write("late", "1");

        Files.delete(folder.resolve(name));
        file.saver().saveIfDue(source);
        assertTrue(Files.readString(folder.resolve("state.json")).contains("late"));
        assertTrue(Files.exists(folder.resolve("lock")));
    }

    @Test
    @Timeout(60)
    void anAppendGetsTheSpaceThatAFailingSnapshotFrees() throws Exception {
        // A named pipe stands in for the disk, and refuses a write while it has no reader.
        Path pipe = journal(8);
        assertEquals(0, new ProcessBuilder("mkfifo", pipe.toString()).start().waitFor());
        file.close();
        JournalQueue queue = new JournalQueue();

        try (StateLock lock = new StateLock(folder, () -> false);
                Journal journal = new Journal(folder, lock, queue)) {
            journal.continueAt(8);
            try (var _ = new RandomAccessFile(pipe.toFile(), "rw")) {
                queue.add(List.of(entry("first", "1")));
                journal.appendQueued();
            }

            queue.add(List.of(entry("second", "2")));
            Thread appender = new Thread(journal::appendQueued);
            FileInputStream reader;
            synchronized (journal.snapshotSpace) {
                appender.start();
                while (appender.isAlive() && appender.getState() != Thread.State.BLOCKED) {
                    Thread.sleep(1);
                }
                assertTrue(appender.isAlive(), "the append has given up");
                reader = new FileInputStream(pipe.toFile());
            }

            try (reader) {
                appender.join();
                byte[] lines = new byte[reader.available()];
                reader.readNBytes(lines, 0, lines.length);
                assertTrue(new String(lines, StandardCharsets.UTF_8).endsWith(line("second", "2", 6)));
            }
        }
    }
}
