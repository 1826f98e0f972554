"""Entries that other members may not have yet (chapter 7)."""

from __future__ import annotations

from collections.abc import Callable
from itertools import chain, islice

from .._wire.entry import Entry

NEVER = 2**62

# More datagrams at once would overflow the buffers of receivers.
_DATAGRAMS_AT_ONCE = 4
_MAX_ENTRIES = 1_000


class Broadcast:
    """New entries wait for the next broadcast. Recent ones go into probes and answers."""

    def __init__(self, interval: int, recent_for: int) -> None:
        """`interval` is the minimum time between broadcasts; an entry is recent for `recent_for`."""
        self._interval = interval
        self._recent_for = recent_for
        self._new: dict[str, Entry] = {}
        self._recent: dict[str, tuple[int, Entry]] = {}
        # Entries that came by SYNC. A new node has many, which must not displace the others.
        self._loaded: dict[str, tuple[int, Entry]] = {}
        self._earliest = 0

    def add(self, entry: Entry, mono: int, *, is_new: bool) -> None:
        """Adds a recent entry. Only a new one is broadcast."""
        self._new.pop(entry.key, None)
        if is_new:
            self._new[entry.key] = entry
        self._recent.pop(entry.key, None)
        self._loaded.pop(entry.key, None)
        recent = self._recent if is_new else self._loaded
        recent[entry.key] = (mono, entry)
        if len(recent) > _MAX_ENTRIES:
            del recent[next(iter(recent))]

    def is_waiting(self, key: str) -> bool:
        """Whether the entry of a key waits for its broadcast."""
        return key in self._new

    @property
    def due(self) -> int:
        """The time of the next broadcast."""
        return self._earliest if self._new else NEVER

    def take(self, encode: Callable[[list[Entry]], bytes | None], mono: int) -> list[bytes]:
        """The datagrams of a broadcast, with as many entries in each as fit."""
        datagrams: list[bytes] = []
        entries = list(islice(self._new.values(), _MAX_ENTRIES))
        first, count = 0, 32
        while first < len(entries) and len(datagrams) < _DATAGRAMS_AT_ONCE:
            datagram = encode(entries[first : first + count])
            if datagram is None:
                count = count * 3 // 4
            else:
                datagrams.append(datagram)
                first += count
                count += count // 4 + 1
        for entry in entries[:first]:
            del self._new[entry.key]
        self._earliest = mono + self._interval
        return datagrams

    def drop_oldest(self) -> None:
        """Keeps only the newest entries. The first member loads the others by SYNC."""
        if len(self._new) > _MAX_ENTRIES:
            self._new = dict(list(self._new.items())[-_MAX_ENTRIES:])

    def recent(self, limit: int, mono: int) -> list[Entry]:
        """The newest recent entries, at most `limit`; last those that came by SYNC."""
        newest = islice(chain(reversed(self._recent.values()), reversed(self._loaded.values())), limit)
        return [entry for since, entry in newest if mono - since <= self._recent_for]

    def has_recent(self, mono: int) -> bool:
        """Whether an entry is recent that did not come by SYNC."""
        since, _ = next(reversed(self._recent.values()), (NEVER, None))
        return since <= mono <= since + self._recent_for

    def expire(self, mono: int) -> None:
        """Forgets entries that are no longer recent."""
        for recent in (self._recent, self._loaded):
            for key in [key for key, (since, _) in recent.items() if mono - since > self._recent_for]:
                del recent[key]
