"""The local writes that no peer is known to hold.

The answers of MGP1-REC-010 show only that a broadcast probably arrived. Two kinds of messages
*confirm* that a peer holds a write. A peer that finds an entry new relays it to its neighbors, which
include the writer (MGP1-DIS-003). If that datagram is lost, equal digests in the peer's SYNC request
or a complete `Comparison` confirm the write instead.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from .._time import Mono
from .._wire.entry import Entry
from .._wire.message import Message
from .store import Store, path

# Writes that the store has dropped are not purged from a list that is shorter than this.
_MIN_PURGE = 1_000
# Digests below longer prefixes are ignored, because each comparison scans all writes.
_MAX_PREFIX = 1


class Write(NamedTuple):
    """An unconfirmed write."""

    entry: Entry
    written: Mono
    # The first digits of the key's path.
    digits: str


class UnconfirmedWrites:
    """The last write of each key, until a peer confirms it."""

    def __init__(self, store: Store) -> None:
        self._store = store
        # The store may have replaced or dropped a write since.
        self._writes: dict[str, Write] = {}
        # The length at which such writes are purged.
        self._purge_at = _MIN_PURGE

    def record(self, entry: Entry, mono: Mono) -> None:
        """Records a local write."""
        if len(self._writes) >= self._purge_at:
            self._writes = {write.entry.key: write for write in self.held()}
            self._purge_at = max(_MIN_PURGE, 2 * len(self._writes))
        self._writes[entry.key] = Write(entry, mono, path(entry.key)[: _MAX_PREFIX + 1])

    def __contains__(self, entry: Entry) -> bool:
        write = self._writes.get(entry.key)
        return write is not None and write.entry.text == entry.text

    def held(self) -> Iterator[Write]:
        """Returns the writes that the store still holds."""
        return (write for key, write in self._writes.items() if self._store.get(key) is write.entry)

    def received(self, entry: Entry) -> None:
        """Confirms a write that a peer has sent back."""
        if entry in self:
            del self._writes[entry.key]

    def on_request(self, request: Message) -> None:
        """Confirms the writes below each digit for which a peer's SYNC request has our digest."""
        prefix, theirs = request.prefix or "", request.digests or {}
        if self._writes and len(prefix) <= _MAX_PREFIX:
            equal = tuple(prefix + digit for digit, _ in self._store.digests(prefix).items() & theirs.items())
            self._writes = {key: write for key, write in self._writes.items() if not write.digits.startswith(equal)}

    def confirm_before(self, mono: Mono) -> None:
        """Confirms all earlier writes."""
        self._writes = {key: write for key, write in self._writes.items() if write.written >= mono}
