"""The entries on their way to the journal, so that a stalled disk blocks only the thread that appends them."""

import contextlib
import errno
import math
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator
from typing import NamedTuple

from .._wire.entry import Entry
from .backlog import Backlog
from .journal import Journal
from .waits import Wait, Waiters, is_gevent_hub

# How long a local write waits for one append. A healthy disk never takes as long.
WRITE_PATIENCE_SECONDS = 1.0
# As many as a full store has by default. Beyond that, a snapshot is cheaper than the queue.
_MAX_QUEUED_ENTRIES = 65_536
# Keeps an error that repeats from taking all of the CPU time.
_ERROR_PAUSE_SECONDS = 0.01


class _Batch(NamedTuple):
    """The entries of one step."""

    # None marks where entries were dropped. With a flag instead, that gap could be blamed on the wrong journal.
    entries: list[Entry] | None
    # How many entries have entered the queue, up to and including these.
    added: int


class JournalQueue:
    """Entries that one thread appends in batches. Only `add` needs the node's lock.

    Create the queue just before that thread, because it needs locks of the same kind (see `CallQueue`).
    """

    def __init__(self, journal: Journal) -> None:
        self._journal = journal
        self.backlog = Backlog()
        self._batches: deque[_Batch] = deque()
        self._is_dropping = False
        # How many entries have entered the queue, and how many of those have been appended or have failed.
        self.added = 0
        self._handled = 0
        # When the current use of the file began.
        self._busy_since = math.inf
        self._is_closed = False

        self._new_lock = threading.Lock
        self._writers = Waiters()
        self._file_lock = self._new_lock()
        # Released to wake the appending thread.
        self._idle = self._new_lock()

    def add(self, entries: list[Entry]) -> None:
        """Queues entries. A full queue drops them, which counts as a failure of the journal."""
        if not entries:
            return

        is_full = self.added - self._handled >= _MAX_QUEUED_ENTRIES
        if not is_full:
            self.added += len(entries)
            self._batches.append(_Batch(entries, self.added))
        elif not self._is_dropping:
            self._batches.append(_Batch(None, self.added))
        self._is_dropping = is_full
        self.backlog.on_stored()
        self._wake()

    def _wake(self) -> None:
        if self._idle.locked():
            with contextlib.suppress(RuntimeError):
                self._idle.release()

    def has_handled(self, count: int) -> bool:
        """Returns whether there is nothing left to wait for of the first `count` entries."""
        return self._handled >= count or self._is_closed

    def deadline(self, patience: float) -> float:
        """Returns when the current append will have taken `patience`. So a stall costs that time only once."""
        return min(self._busy_since, time.monotonic()) + patience

    def wait(self, patience: float) -> None:
        """Waits until the entries so far survive a crash of the process, or an append has taken `patience`."""
        count = self.added
        if not self.has_handled(count) and not is_gevent_hub():
            wait = Wait(lambda: self.has_handled(count), lambda: self.deadline(patience))
            self._writers.block(wait, self._new_lock)

    def serve(self, on_appended: Callable[[], None], on_error: Callable[[], None]) -> None:
        """Appends entries until the queue is closed. No error ends this, because writes and datagrams wait."""
        while not self._is_closed:
            try:
                self.drain()
                on_appended()
                self._idle.acquire()
            except Exception:
                on_error()
                time.sleep(_ERROR_PAUSE_SECONDS)

    def drain(self) -> None:
        """Appends the queued entries."""
        with self.drained():
            pass

    @contextlib.contextmanager
    def drained(self) -> Iterator[None]:
        """Appends the queued entries, and keeps later ones out of the file until the block ends."""
        with self._file_lock:
            self._busy_since = time.monotonic()
            try:
                self._append_queued()
                yield
            finally:
                self._busy_since = math.inf

    def _append_queued(self) -> None:
        # Removed only afterward, because under gevent a signal handler can interrupt this thread, which then restarts.
        batches = self._batches.copy()
        if not batches:
            return

        try:
            self._journal.append([entry for batch in batches for entry in batch.entries or ()])
        except Exception as why:
            # Such as MemoryError. The next snapshot saves these entries.
            self._journal.failure = OSError(errno.EIO, str(why) or type(why).__name__)
        if any(batch.entries is None for batch in batches):
            self._journal.failure = OSError(errno.ETIMEDOUT, "the disk is too slow")

        self._handled = batches[-1].added
        for _ in batches:
            self._batches.popleft()
        self._writers.notify()

    def close(self) -> None:
        """Ends `serve` and all waits. Drain the queue first."""
        self.abandon()
        self._wake()

    def abandon(self) -> None:
        """Works like `close` in the child process after a fork, where waking a thread could deadlock."""
        self._is_closed = True
