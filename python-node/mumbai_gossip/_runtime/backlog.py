"""How far a state directory has fallen behind its node.

An entry is *unsaved* from the moment that it is stored until a synced journal or a snapshot has it. Nothing here
touches the disk, so the answers arrive even while the disk hangs. All times are by the monotonic clock.
"""

import math
import threading
import time

# Twice the time within which a healthy disk saves an entry.
_SLOW_AGE_SECONDS = 2.0


class Backlog:
    """The unsaved entries and the failed saves of one run. Any thread may use it."""

    def __init__(self) -> None:
        self.failed_saves = 0
        # The times between which the unsaved entries were stored. Without any, the oldest time is infinite.
        self._oldest = math.inf
        self._newest = -math.inf
        # When the first save failed that no snapshot has made up for.
        self._failing_since = math.inf
        # Reentrant, because a signal handler may write while its thread is in here.
        self._lock = threading.RLock()

    def on_stored(self) -> None:
        """Records entries that have just entered the journal's queue, or were dropped from it."""
        with self._lock:
            self._newest = time.monotonic()
            self._oldest = min(self._oldest, self._newest)

    def on_synced(self, began: float) -> None:
        """Records that the disk has every entry that was stored before `began`."""
        with self._lock:
            self._oldest = math.inf if self._newest < began else max(self._oldest, began)

    def on_snapshot(self, began: float) -> None:
        """Records that a snapshot, which was taken after `began`, is saved."""
        self.on_synced(began)
        self._failing_since = math.inf

    def on_failed_save(self) -> None:
        """Records that a save has failed."""
        self.failed_saves += 1
        self._failing_since = min(self._failing_since, time.monotonic())

    def is_empty(self) -> bool:
        """Returns whether every entry is saved."""
        return self._oldest == math.inf

    def is_slow(self) -> bool:
        """Returns whether an entry has been unsaved for so long that the operator must know."""
        return time.monotonic() - self._oldest >= _SLOW_AGE_SECONDS

    def unsaved_age(self) -> float:
        """Returns the age of the oldest unsaved entry, in seconds.

        A failed snapshot counts as unsaved too, because the journal grows without a limit until a snapshot succeeds.
        """
        return max(0, time.monotonic() - min(self._oldest, self._failing_since))
