package mumbai.gossip.runtime;

import java.time.Duration;
import java.util.concurrent.TimeUnit;

/**
 * How far a state directory has fallen behind its node.
 *
 * <p>An entry is <em>unsaved</em> from the moment that it is stored until a synced journal or a snapshot has it. Nothing
 * here touches the disk, so the answers arrive even while the disk hangs. All times are by {@link System#nanoTime}.
 */
final class Backlog {
    /** Twice the time within which a healthy disk saves an entry. */
    private static final long SLOW_AGE_NANOS = TimeUnit.SECONDS.toNanos(2);

    private boolean hasUnsaved;
    /** When the first of the unsaved entries was stored. */
    private long oldest;
    /** When the last of the unsaved entries was stored. */
    private long newest;
    /** When the first save failed that no snapshot has made up for, or null. */
    private Long failingSince;

    private long failedSaves;

    /** Records entries that have just entered the journal's queue, or were dropped from it. */
    synchronized void onStored() {
        newest = System.nanoTime();
        if (!hasUnsaved) {
            hasUnsaved = true;
            oldest = newest;
        }
    }

    /** Records that the disk has every entry that was stored before {@code began}. */
    synchronized void onSynced(long began) {
        if (newest - began < 0) {
            hasUnsaved = false;
        } else if (oldest - began < 0) {
            oldest = began;
        }
    }

    /** Records that a snapshot, which was taken after {@code began}, is saved. */
    synchronized void onSnapshot(long began) {
        onSynced(began);
        failingSince = null;
    }

    synchronized void onFailedSave() {
        failedSaves++;
        if (failingSince == null) {
            failingSince = System.nanoTime();
        }
    }

    synchronized long failedSaves() {
        return failedSaves;
    }

    /** Returns whether an entry has been unsaved for so long that the operator must know. */
    synchronized boolean isSlow() {
        return hasUnsaved && System.nanoTime() - oldest >= SLOW_AGE_NANOS;
    }

    /**
     * Returns the age of the oldest unsaved entry. A failed snapshot counts as unsaved too, because the journal grows
     * without a limit until a snapshot succeeds.
     */
    synchronized Duration unsavedAge() {
        long now = System.nanoTime();
        long ofEntries = hasUnsaved ? now - oldest : 0;
        long ofSnapshots = failingSince == null ? 0 : now - failingSince;
        return Duration.ofNanos(Math.max(ofEntries, ofSnapshots));
    }
}
