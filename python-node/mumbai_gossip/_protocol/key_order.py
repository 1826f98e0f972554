"""Finds the entries whose keys start with a prefix, without visiting the others."""

from bisect import bisect_left
from collections.abc import Iterable
from itertools import filterfalse
from operator import attrgetter

from .._wire.entry import Entry

_KEY = attrgetter("key")


class KeyOrder:
    """A store's entries without its tombstones, ordered by key. The store itself is ordered by hash."""

    def __init__(self, store: Iterable[Entry]) -> None:
        self._entries = sorted(filterfalse(attrgetter("deleted"), store), key=_KEY)

    def with_prefix(self, prefix: str) -> list[Entry]:
        """Returns the entries whose keys start with `prefix`."""
        start = bisect_left(self._entries, prefix, key=_KEY)
        end = bisect_left(self._entries, True, start, key=lambda entry: not entry.key.startswith(prefix))
        return self._entries[start:end]

    def entry_replaced(self, before: Entry | None, after: Entry | None) -> None:
        """Applies a change of the store."""
        removed = [] if before is None or before.deleted else [before]
        added = [] if after is None or after.deleted else [after]
        if changed := removed + added:
            start = bisect_left(self._entries, changed[0].key, key=_KEY)
            self._entries[start : start + len(removed)] = added
