"""Tombstones that have expired, but still win against older entries (chapter 21)."""

from collections import OrderedDict
from collections.abc import Iterator

from .._wire.entry import Entry

# As many as a full store has keys by default.
_MAX_ARCHIVED = 65_536


class Archive:
    """The last tombstones that have expired, of keys that the store does not hold. They are in no digest."""

    def __init__(self) -> None:
        # In the order in which they were archived.
        self._tombstones: OrderedDict[str, Entry] = OrderedDict()
        # Grows with each change.
        self.revision = 0

    def __iter__(self) -> Iterator[Entry]:
        return iter(self._tombstones.values())

    def get(self, key: str) -> Entry | None:
        """Returns the archived tombstone of a key."""
        return self._tombstones.get(key)

    def add(self, tombstone: Entry) -> None:
        """Archives a tombstone. A full archive forgets the tombstone that it has had the longest."""
        self._tombstones[tombstone.key] = tombstone
        if len(self._tombstones) > _MAX_ARCHIVED:
            self._tombstones.popitem(last=False)
        self.revision += 1

    def discard(self, key: str) -> None:
        """Forgets the tombstone of a key that has a new entry."""
        if self._tombstones.pop(key, None) is not None:
            self.revision += 1
