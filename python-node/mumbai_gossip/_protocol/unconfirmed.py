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

from .._time import Mono, Wall
from .._wire.entry import Entry
from .._wire.message import Message
from .store import Store, path

# Once peers have sent back more writes than this, a write that stays away was probably lost.
_MIN_RELAYED = 10
# Writes that the store has dropped are not purged from a list that is shorter than this.
_MIN_PURGE = 1_000
# Digests below longer prefixes are ignored, because each comparison scans all writes.
_MAX_PREFIX = 1
# With more peers than this, the node forgets what they hold. That only delays confirmations.
_MAX_PEERS = 64


class Write(NamedTuple):
    """An unconfirmed write."""

    entry: Entry
    written: Mono
    # The first digits of the key's path.
    digits: str


class _Peer(NamedTuple):
    """One run of a peer. A restart changes `updated`, and may empty the peer's store."""

    address: str
    updated: Wall


class _Comparison(NamedTuple):
    """An exchange that finds out whether a peer holds the writes until `asked`."""

    peer: _Peer
    asked: Mono
    # A copy from before the request, because a response may be older than what the peer shows later.
    occupied: frozenset[str]


class UnconfirmedWrites:
    """The last write of each key, until a peer confirms it."""

    def __init__(self, store: Store) -> None:
        self._store = store
        # The store may have replaced or dropped a write since.
        self._writes: dict[str, Write] = {}
        # The length at which such writes are purged.
        self._purge_at = _MIN_PURGE
        self._relayed = 0
        # The prefixes below which each peer has shown an entry.
        self._occupied: dict[_Peer, set[str]] = {}
        self._comparison: _Comparison | None = None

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

    def received(self, entry: Entry, m: Message) -> None:
        """Confirms a write that a peer has sent back in the message `m`."""
        if entry in self:
            digits = self._writes.pop(entry.key).digits
            self._occupied_at(m).update((digits[0], digits))
            self._relayed += 1

    def on_request(self, request: Message, mono: Mono) -> None:
        """Confirms the writes below each digit for which a peer's SYNC request has our digest."""
        prefix, theirs = request.prefix or "", request.digests or {}
        if len(prefix) > _MAX_PREFIX:
            return
        self._occupied_at(request).update(prefix + digit for digit in theirs)
        if self._writes:
            equal = self._store.digests(prefix).items() & theirs.items()
            self._confirm_below(tuple(prefix + digit for digit, _ in equal), mono)

    def begin_comparison(self, answer: Message, asked: Mono) -> None:
        """Lets the SYNC responses of a peer confirm the writes until `asked`.

        The peer has answered a probe from that time, so its responses from now on are to later requests.
        """
        self._comparison = _Comparison(_sender(answer), asked, frozenset(self._occupied_at(answer)))

    def on_response(self, response: Message) -> None:
        """Confirms the writes below each digit that a response of the comparison leaves out.

        A peer leaves a digit out if it has the same entries there, but also if it has none. So the digit
        counts only if the peer has shown an entry there. Entries can expire, so this node must still
        hold another entry there too.
        """
        prefix, comparison = response.prefix or "", self._comparison
        if len(prefix) > _MAX_PREFIX or comparison is None or comparison.peer != _sender(response):
            return
        length = len(prefix) + 1
        differing = {prefix + digit for digit in response.more or ""}
        differing.update(path(entry.key)[:length] for entry in response.entries or ())
        counts = Counter(write.digits[:length] for write in self._writes.values() if write.digits.startswith(prefix))
        equal = comparison.occupied.intersection(counts) - differing
        confirmed = (below for below in equal if self._store.count(below) > counts[below])
        self._confirm_below(tuple(confirmed), comparison.asked)

    def _occupied_at(self, m: Message) -> set[str]:
        peer = _sender(m)
        if peer not in self._occupied and len(self._occupied) >= _MAX_PEERS:
            self._occupied.clear()
        return self._occupied.setdefault(peer, set())

    def _confirm_below(self, prefixes: tuple[str, ...], until: Mono) -> None:
        if prefixes:
            self._writes = {
                key: write
                for key, write in self._writes.items()
                if write.written > until or not write.digits.startswith(prefixes)
            }


def _sender(m: Message) -> _Peer:
    return _Peer(m.address, m.updated)
