"""Finds out which entries would outlive this node.

A *witness* of an entry is a run of a peer that has shown that it holds the entry. The entry is
*confirmed* while one of its witnesses is a staying live member. A peer shows an entry by:

- sending it, as every peer does that finds it new (MGP1-DIS-003);
- answering a probe that carried it (MGP1-LIV-002);
- sending a SYNC request with this node's digest for its digit;
- leaving its digit out of a SYNC response, although the peer has entries there.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum, auto
from functools import lru_cache
from itertools import count, islice
from typing import NamedTuple

from .._time import Mono, Wall
from .._wire.entry import Entry
from .._wire.message import Message
from .members import Members
from .store import HEX, Store, path

# The number of unconfirmed entries that a probe tries to carry.
_SAMPLE = 32
# The number of witnesses that are kept for an entry. With several, a departure rarely leaves none.
_MAX_HOLDERS = 4
# Every possible `_Unconfirmed.prefix`, in the order of the store.
_PREFIXES = [first + second for first in HEX for second in HEX]


class Doubt(Enum):
    """Why an entry is unconfirmed."""

    # No peer has shown this local write yet.
    WRITTEN = auto()
    # The entry's witnesses are gone, or the entry is from a previous run. Peers probably hold it.
    ORPHANED = auto()
    # The entry was orphaned, and a peer's store differs below its digit.
    MISSING = auto()
    # A peer has received the entry, but skips it as future-dated. Waiting does not help.
    SKIPPED = auto()


@dataclass(slots=True)
class _Unconfirmed:
    entry: Entry
    doubt: Doubt
    since: Mono
    # The first two digits of the entry's path. A whole store can be unconfirmed, and hashing it would stall the node.
    prefix: str

    def digits(self, length: int) -> str:
        """Returns the first digits of the entry's path."""
        known = self.prefix if length <= len(self.prefix) else path(self.entry.key)
        return known[:length]


class _Comparison(NamedTuple):
    """An exchange that finds out whether a peer holds the entries that were unconfirmed at `asked`."""

    asked: Mono
    # The `timestamp` of the peer's answer. Older responses do not count.
    answered: Wall
    # The keys that the peer had shown by then. A response may be older than what the peer shows later.
    shown: set[str]


class Witnesses:
    """The witnesses of the entries in a store."""

    def __init__(self, store: Store) -> None:
        self._store = store
        # A number for each address and `updated`, because a restart may empty a peer's store.
        self._peers: defaultdict[tuple[str, Wall], int] = defaultdict(count().__next__)
        # The digests of each peer's last request for the empty prefix.
        self._digests: dict[int, dict[str, str]] = {}
        self._holders: dict[str, tuple[int, ...]] = {}
        self._unconfirmed: dict[str, _Unconfirmed] = {}
        # The entries in the probes of the handoff, by `pingId`.
        self.carried: dict[str, list[Entry]] = {}
        self._comparisons: dict[int, _Comparison] = {}

    def doubt(self, entry: Entry, doubt: Doubt, mono: Mono) -> None:
        """Marks an entry as unconfirmed, unless the store has dropped it."""
        if self._store.get(entry.key) is entry:
            self._unconfirmed[entry.key] = _Unconfirmed(entry, doubt, mono, path(entry.key)[:2])

    def forget(self, key: str) -> None:
        """Forgets an entry that the store has replaced or dropped."""
        self._holders.pop(key, None)
        self._unconfirmed.pop(key, None)

    def is_unconfirmed(self, key: str) -> bool:
        """Returns whether the entry of a key needs a witness."""
        return key in self._unconfirmed

    def unconfirmed(self, *doubts: Doubt) -> Iterator[Entry]:
        """Returns the entries that are unconfirmed for one of these reasons."""
        return (item.entry for item in self._unconfirmed.values() if item.doubt in doubts)

    def awaited(self) -> Iterator[Entry]:
        """Returns the entries that a peer may still confirm."""
        return self.unconfirmed(Doubt.WRITTEN, Doubt.ORPHANED, Doubt.MISSING)

    def sample(self) -> list[Entry]:
        """Returns a few unconfirmed entries from as many digits as possible.

        Once a peer has shown one entry below a digit, a comparison can confirm the rest.
        """
        awaited = [item for item in self._unconfirmed.values() if item.doubt is not Doubt.SKIPPED]
        chosen: dict[str, Entry] = {}
        length = 0
        while len(chosen) < min(_SAMPLE, len(awaited)):
            length += 1
            by_prefix = {item.digits(length): item.entry for item in awaited}
            chosen.update((entry.key, entry) for entry in by_prefix.values())
        return list(islice(chosen.values(), _SAMPLE))

    def review(self, members: Members, mono: Mono) -> None:
        """Forgets the peers that have left, died or restarted, and finds the entries that this orphans."""
        gone = [run for run in self._peers if not members.is_staying(*run)]
        if not gone:
            return
        for run in gone:
            peer = self._peers.pop(run)
            self._digests.pop(peer, None)
            self._comparisons.pop(peer, None)
        staying = set(self._peers.values())
        # Each digit gets its new witness first, so that the entries are visited once, however many peers there are.
        witnesses: dict[str, int] = {}
        for peer, digests in self._digests.items():
            for digit in self._equal_digits("", digests):
                witnesses.setdefault(digit, peer)
        for prefix in _PREFIXES:
            witness = witnesses.get(prefix[0])
            for entry in self._store.below(prefix):
                holders = self._holders.get(entry.key)
                is_orphaned = holders is not None and staying.isdisjoint(holders)
                if witness is not None and (is_orphaned or entry.key in self._unconfirmed):
                    self._confirm(entry.key, witness)
                elif is_orphaned and entry.key not in self._unconfirmed:
                    self._unconfirmed[entry.key] = _Unconfirmed(entry, Doubt.ORPHANED, mono, prefix)

    def on_message(self, m: Message) -> None:
        """Confirms what a verified sender shows in a message whose entries have been merged."""
        if not m.entries and m.prefix is None:
            return
        peer = self._peers[m.address, m.updated]
        for entry in m.entries or ():
            held = self._store.get(entry.key)
            if held is not None and held.text == entry.text:
                self._confirm(held.key, peer)
        if m.prefix is not None and m.digests is not None:
            self._confirm_equal(m.prefix, m.digests, peer)
            if not m.prefix:
                self._digests[peer] = m.digests
        elif m.prefix is not None:
            self._on_response(m.prefix, m, peer)

    def on_answer(self, answer: Message, mono: Mono) -> None:
        """Confirms the entries of the probe that a peer has answered with `heartbeats`."""
        for entry in self.carried.pop(answer.ping_id or "", ()):
            if self._store.get(entry.key) is entry and not self._store.is_ahead(entry, answer.timestamp):
                self._confirm(entry.key, self._peers[answer.address, answer.updated])
            elif self.is_unconfirmed(entry.key):
                self.doubt(entry, Doubt.SKIPPED, mono)

    def begin_comparison(self, answer: Message, asked: Mono) -> None:
        """Lets the SYNC responses of a peer confirm entries.

        The peer has answered a probe from the time `asked`, so its responses from now on are to later requests,
        unless the probe overtook a request. docs/guarantees.md describes that risk.
        """
        peer = self._peers[answer.address, answer.updated]
        shown = {key for key, holders in self._holders.items() if peer in holders}
        self._comparisons[peer] = _Comparison(asked, answer.timestamp, shown)

    def _on_response(self, prefix: str, response: Message, peer: int) -> None:
        """Confirms the entries below each digit that a response of the comparison leaves out.

        A peer leaves a digit out if it has the same entries there, but also if it has none. So the digit
        counts only if the peer has shown an entry there.
        """
        comparison = self._comparisons.get(peer)
        if comparison is None or response.timestamp < comparison.answered:
            return
        differing = {*(response.more or ""), *(path(entry.key)[len(prefix)] for entry in response.entries or ())}
        for digit in HEX:
            keys = [entry.key for entry in self._store.below(prefix + digit)]
            is_equal = digit not in differing and not comparison.shown.isdisjoint(keys)
            for item in filter(None, map(self._unconfirmed.get, keys)):
                if is_equal and item.since <= comparison.asked:
                    self._confirm(item.entry.key, peer)
                elif digit in differing and item.doubt is Doubt.ORPHANED:
                    item.doubt = Doubt.MISSING

    def _equal_digits(self, prefix: str, theirs: dict[str, str]) -> set[str]:
        return {digit for digit, _ in self._store.digests(prefix).items() & theirs.items()}

    def _confirm_equal(self, prefix: str, theirs: dict[str, str], peer: int) -> None:
        """Confirms the entries below each digit for which a peer has this node's digest."""
        if not self._unconfirmed:
            return
        equal = self._equal_digits(prefix, theirs)
        if not equal:
            return
        # A steady writer always has an unconfirmed entry, which must not cause a scan of the whole store.
        keys = [entry.key for entry in self._store.below(prefix)] if prefix else list(self._unconfirmed)
        for item in filter(None, map(self._unconfirmed.get, keys)):
            if item.digits(len(prefix) + 1)[-1] in equal:
                self._confirm(item.entry.key, peer)

    def _confirm(self, key: str, peer: int) -> None:
        self._holders[key] = _with_holder(self._holders.get(key, ()), peer)
        self._unconfirmed.pop(key, None)


# Most entries have the same witnesses, and so share one tuple.
@lru_cache(maxsize=1024)
def _with_holder(holders: tuple[int, ...], peer: int) -> tuple[int, ...]:
    return holders if peer in holders else (peer, *holders)[:_MAX_HOLDERS]
