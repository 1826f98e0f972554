"""The local writes that no peer is known to hold.

The answers of MGP1-REC-010 show only that a broadcast probably arrived. Two kinds of messages
*confirm* that a peer holds a write. A peer that finds an entry new relays it to its neighbors, which
include the writer (MGP1-DIS-003). If that datagram is lost, equal digests in an exchange confirm the
write instead.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from typing import NamedTuple

from .._time import Mono
from .._wire.entry import Entry
from .._wire.message import Message
from .store import Store, path

# Once peers have sent back more writes than this, a write that stays away was probably lost.
_MIN_RELAYED = 10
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
        self._relayed = 0

    def record(self, entry: Entry, mono: Mono) -> None:
        """Records a local write."""
        if len(self._writes) >= self._purge_at:
            self._writes = {write.entry.key: write for write in self.held()}
            self._purge_at = max(_MIN_PURGE, 2 * len(self._writes))
        self._writes[entry.key] = Write(entry, mono, path(entry.key)[: _MAX_PREFIX + 1])

    @property
    def are_relayed(self) -> bool:
        """Whether peers relay this node's writes, so that it is worth waiting for confirmations."""
        return self._relayed > _MIN_RELAYED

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
            self._relayed += 1

    def on_request(self, prefix: str, theirs: dict[str, str], mono: Mono) -> None:
        """Confirms the writes below each digit for which a peer's SYNC request has our digest."""
        if len(prefix) <= _MAX_PREFIX and self._writes:
            equal = self._store.digests(prefix).items() & theirs.items()
            self._confirm_below(tuple(prefix + digit for digit, _ in equal), mono)

    def on_response(self, response: Message, asked: Mono) -> None:
        """Confirms the writes below each digit that a SYNC response leaves out.

        The request must have been sent after `asked`, so that its digests covered all writes until then.

        A peer leaves a digit out if it has the same entries there, but also if it has none. So the
        digit counts only if it has another entry, which the peer can be expected to hold.
        """
        prefix = response.prefix or ""
        if len(prefix) > _MAX_PREFIX:
            return
        length = len(prefix) + 1
        differing = {prefix + digit for digit in response.more or ""}
        differing.update(path(entry.key)[:length] for entry in response.entries or ())
        counts = Counter(write.digits[:length] for write in self._writes.values() if write.digits.startswith(prefix))
        equal = (below for below in counts.keys() - differing if self._store.count(below) > counts[below])
        self._confirm_below(tuple(equal), asked)

    def _confirm_below(self, prefixes: tuple[str, ...], until: Mono) -> None:
        if prefixes:
            self._writes = {
                key: write
                for key, write in self._writes.items()
                if write.written > until or not write.digits.startswith(prefixes)
            }
