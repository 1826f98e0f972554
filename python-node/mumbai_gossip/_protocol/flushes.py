"""Waits for peers to show this node's writes, while the node keeps running."""

from collections.abc import Iterable

from .._time import NEVER, Millis, Mono
from .._wire.entry import Entry


class Flush:
    """The writes that one caller waits for."""

    def __init__(self, entries: Iterable[Entry], overdue: Mono) -> None:
        # The entries that no peer has shown yet, by key.
        self.awaited = {entry.key: entry for entry in entries}
        # From then on, the node repeats them in rounds.
        self.overdue = overdue

    @property
    def is_done(self) -> bool:
        """Whether peers have shown all of the writes. Any thread may ask."""
        return not self.awaited


class Flushes:
    """The flushes that are still waiting."""

    def __init__(self, patience: Millis) -> None:
        """Peers usually relay a new entry back at once, so a flush needs rounds only after `patience`."""
        self._patience = patience
        # The oldest is first.
        self._waiting: list[Flush] = []

    def begin(self, entries: Iterable[Entry], mono: Mono) -> Flush:
        """Begins to wait for these entries."""
        flush = Flush(entries, mono + self._patience)
        if not flush.is_done:
            self._waiting.append(flush)
        return flush

    def end(self, flush: Flush) -> None:
        """Stops waiting for a flush, whether or not it is done."""
        self._waiting = [waiting for waiting in self._waiting if waiting is not flush]

    def on_shown(self, entry: Entry) -> None:
        """Records that a peer holds an entry. It need not be the latest, or a steady writer would starve a flush."""
        for flush in self._waiting:
            awaited = flush.awaited.get(entry.key)
            if awaited is not None and not awaited.beats(entry):
                del flush.awaited[entry.key]
                if flush.is_done:
                    self.end(flush)

    @property
    def overdue(self) -> Mono:
        """When the first flush needs rounds."""
        return self._waiting[0].overdue if self._waiting else NEVER
