"""Entries that belong to their writer (chapter 6)."""

from collections.abc import Iterator

from .._time import NEVER, Millis, Mono, Wall
from .._wire.entry import Entry
from .store import ByAge, Store


class Registrations:
    """The registrations of this run, and received entries that carry this node's id."""

    def __init__(self, node_id: str, refresh: Millis) -> None:
        """`refresh` is the age in milliseconds at which a registration is written again."""
        self._node_id = node_id
        self._refresh = refresh
        # The registrations that this run has written, by key.
        self._own: dict[str, Entry] = {}
        # The own registrations that no received entry has replaced, so that a tick looks only at the oldest.
        self._intact = ByAge()
        # An upper bound of their timestamps.
        self._latest = Wall(0)
        # The keys of received entries with this node's id, written by a previous run or another node.
        # Each has the time of its arrival.
        self._received: dict[str, Mono] = {}

    def wrote(self, entry: Entry) -> None:
        """Notes a local write."""
        self._received.pop(entry.key, None)
        self._intact.discard(entry)
        if entry.registered:
            self._own[entry.key] = entry
            self._intact.add(entry)
            self._latest = max(self._latest, entry.timestamp)
        else:
            self._own.pop(entry.key, None)

    def received(self, entry: Entry, mono: Mono) -> None:
        """Notes a received entry that won. Another node may take over a registration."""
        self._intact.discard(entry)
        if entry.source_node == self._node_id:
            self._received.setdefault(entry.key, mono)
        else:
            self._received.pop(entry.key, None)
            self._own.pop(entry.key, None)

    def has_waited_since(self, mono: Mono) -> bool:
        """Returns whether a received entry with this node's id has waited for its repair since `mono`."""
        return next(iter(self._received.values()), NEVER) <= mono

    def ending(self) -> list[str]:
        """Returns the keys of the registrations that end with this node."""
        return list(self._own)

    def intact(self) -> list[Entry]:
        """Returns the registrations of this run that no received entry has replaced."""
        return [entry for key, entry in self._own.items() if key not in self._received]

    def due(
        self, store: Store, wall: Wall, horizon: Wall, *, holds_id: bool, is_inheriting: bool
    ) -> Iterator[tuple[str, Entry | None]]:
        """Yields each key to repair, with the registration to write again or None to delete it."""
        # Undo what a previous run or another node wrote with this node's id.
        if holds_id:
            for key in tuple(self._received):
                held = store.get(key)
                if key in self._own:
                    yield key, self._own[key]
                elif held is not None and held.registered:
                    if is_inheriting:
                        continue
                    yield key, None
                self._received.pop(key, None)

        # Renew old registrations before they expire.
        while self._intact and wall - self._intact.oldest()[0] > self._refresh:
            entry = self._own[self._intact.oldest()[1]]
            self._intact.discard(entry)
            yield entry.key, entry

        # Rewrite future-dated registrations, which remain after a fast clock is corrected.
        if self._latest > horizon:
            self._latest = horizon
            yield from [(entry.key, entry) for entry in self.intact() if entry.timestamp > horizon]
