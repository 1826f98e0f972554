package mumbai.gossip.runtime;

import java.io.BufferedReader;
import java.io.FileInputStream;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.UncheckedIOException;
import java.nio.ByteBuffer;
import java.nio.charset.CharacterCodingException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.LinkOption;
import java.nio.file.NoSuchFileException;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.LongStream;
import java.util.stream.Stream;
import mumbai.gossip.wire.CanonicalJson;
import mumbai.gossip.wire.Entry;
import mumbai.gossip.wire.RefusedException;

/**
 * The names and the format of the journals in a state directory. Each entry is a line feed followed
 * by {@code {"key":{...}}}, so a torn line never spoils the next.
 */
record JournalFiles(Path directory) {
    static final String PREFIX = "journal.";

    private static final System.Logger LOGGER = BackgroundLogger.awaited(StateFile.class);
    private static final Pattern NAME = Pattern.compile("journal\\.([1-9][0-9]{0,15})");

    Path path(long number) {
        return directory.resolve(PREFIX + number);
    }

    /** Returns the numbers of all journals, in ascending order. */
    List<Long> numbers() throws IOException {
        List<Long> numbers = new ArrayList<>();
        for (Path file : list()) {
            Matcher name = NAME.matcher(file.getFileName().toString());
            if (name.matches() && FileStatus.isRegularFile(file, LinkOption.NOFOLLOW_LINKS)) {
                numbers.add(Long.valueOf(name.group(1)));
            }
        }
        numbers.sort(null);
        return numbers;
    }

    /** Returns everything in the directory, sorted by name. */
    List<Path> list() throws IOException {
        try (Stream<Path> files = Files.list(directory)) {
            return files.sorted().toList();
        } catch (NoSuchFileException _) {
            return List.of();
        } catch (UncheckedIOException e) {
            throw e.getCause();
        }
    }

    /** Returns {@code first} and the numbers that follow it, for as long as their journals exist. */
    List<Long> numbersFrom(long first) throws IOException {
        return LongStream.iterate(first, numbers()::contains, number -> number + 1)
                .boxed()
                .toList();
    }

    static String lines(List<Entry> entries) {
        StringBuilder lines = new StringBuilder();
        for (Entry entry : entries) {
            lines.append("\n{").append(CanonicalJson.beforeValue(entry));
            lines.append(entry.valueText()).append("}}");
        }
        return lines.toString();
    }

    /**
     * Applies journals to the entries of a snapshot. The last line of a key wins whatever its
     * timestamp, because a write after a corrected clock has a smaller one.
     */
    void replay(List<Long> numbers, Map<String, Entry> entries) throws IOException {
        for (long number : numbers) {
            // Each line is decoded by itself, because a torn line can end within a character.
            try (BufferedReader in = new BufferedReader(
                    new InputStreamReader(new FileInputStream(path(number).toFile()), StandardCharsets.ISO_8859_1))) {
                replay(path(number), in, entries);
            } catch (IOException e) {
                throw TextFile.unreadable(path(number), e);
            }
        }
    }

    private static void replay(Path file, BufferedReader in, Map<String, Entry> entries) throws IOException {
        long number = 0;
        List<Long> invalid = new ArrayList<>();
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            number++;
            // A crash of the host can leave zero bytes after a complete line.
            if (!apply(line.trim(), entries)) {
                invalid.add(number);
            }
        }

        // A torn last line is the normal result of a crash.
        invalid.remove(Long.valueOf(number));
        if (!invalid.isEmpty()) {
            LOGGER.log(
                    System.Logger.Level.WARNING,
                    file + " has invalid lines: skipping " + invalid.size() + ", starting with line "
                            + invalid.getFirst());
        }
    }

    /** Returns false if the line is invalid. */
    private static boolean apply(String line, Map<String, Entry> entries) {
        if (line.isEmpty()) {
            return true;
        }

        try {
            ByteBuffer bytes = StandardCharsets.ISO_8859_1.encode(line);
            Entry entry = Entry.parse(
                    StandardCharsets.UTF_8.newDecoder().decode(bytes).toString());
            if (entry.registered()) {
                entries.remove(entry.key());
            } else {
                entries.put(entry.key(), entry);
            }
            return true;
        } catch (CharacterCodingException | RefusedException _) {
            return false;
        }
    }
}
