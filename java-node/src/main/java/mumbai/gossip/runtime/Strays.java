package mumbai.gossip.runtime;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import mumbai.gossip.protocol.Snapshot;
import mumbai.gossip.wire.Entry;

/**
 * The journals that a start has not replayed, as after a rollback, a restored backup or a failed first snapshot. One
 * that may hold the only copy of a write is <em>set aside</em> under a name that no node replays or deletes.
 */
final class Strays {
    private static final String SET_ASIDE = "set-aside-";
    private static final System.Logger LOGGER = BackgroundLogger.awaited(StateFile.class);

    private final JournalFiles files;
    /** The journals that have an entry which the restored state lacks or loses against, or that are unreadable. */
    private final List<Path> precious = new ArrayList<>();

    private final List<Long> obsolete = new ArrayList<>();

    /** Compares the journals other than {@code replayed} with the restored state, which may be null. */
    Strays(JournalFiles files, Collection<Long> replayed, Snapshot restored) throws IOException {
        this.files = files;
        for (long number : files.numbers()) {
            if (replayed.contains(number)) {
                continue;
            }

            if (mayHaveOnlyCopy(number, restored == null ? List.of() : restored.entries())) {
                precious.add(files.path(number));
            } else {
                obsolete.add(number);
            }
        }
    }

    private boolean mayHaveOnlyCopy(long number, List<Entry> restored) {
        Map<String, Entry> newer = new HashMap<>();
        try {
            files.replay(List.of(number), newer);
        } catch (IOException _) {
            return true;
        }

        for (Entry held : restored) {
            newer.computeIfPresent(held.key(), (_, line) -> line.beats(held) ? line : null);
        }
        return !newer.isEmpty();
    }

    /** Returns the journals that hold nothing newer than the restored state. */
    List<Long> obsolete() {
        return obsolete;
    }

    /** Renames the journals that may hold the only copy of a write. One that cannot be renamed stays in place. */
    void setAside() {
        precious.removeIf(Strays::rename);
    }

    private static boolean rename(Path journal) {
        Path first = journal.resolveSibling(SET_ASIDE + journal.getFileName());
        try {
            Files.move(journal, PrivateFiles.freeName(first));
            return true;
        } catch (IOException _) {
            return false;
        }
    }

    /** Warns about each journal that this or an earlier start has set aside, or that is still to be set aside. */
    void warn() throws IOException {
        List<Path> all = new ArrayList<>(precious);
        for (Path file : files.list()) {
            if (file.getFileName().toString().startsWith(SET_ASIDE + JournalFiles.PREFIX)) {
                all.add(file);
            }
        }

        for (Path journal : all) {
            LOGGER.log(
                    System.Logger.Level.WARNING,
                    journal + " may hold the only copy of some writes, which this node has not restored; "
                            + "each line is an entry in JSON, so repeat the writes that you still need, "
                            + "and then delete the file");
        }
    }
}
