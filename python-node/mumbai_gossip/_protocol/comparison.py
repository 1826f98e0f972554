"""Finds out with SYNC requests whether one peer holds the entries that this node holds.

A response leaves out a digit if the peer has the requested digest there, but also if the peer has no
entries there (MGP1-SYN-003). So a request has a digit's digest only after a response has shown that the
peer has entries there. If the stores are equal, two requests are enough.
"""

from __future__ import annotations

from typing import NamedTuple

from .._time import Mono, Wall
from .._wire.entry import Entry
from .._wire.message import Message
from .store import Store, path

# The number of requests that can be outstanding at once.
_MAX_REQUESTS = 32
# After this many attempts without progress, the peer is probably down or skips the entries.
_MAX_ATTEMPTS = 10
_PATH_DIGITS = 64


class Peer(NamedTuple):
    """One run of a peer, ordered by its start. A restart may empty the peer's store."""

    updated: Wall
    address: str


class Comparison:
    """Covers the entries that the store held before `began`, unless they have been replaced since."""

    def __init__(self, store: Store, peer: Peer, began: Mono) -> None:
        self._store = store
        self.peer = peer
        self.began = began
        # The prefixes that the peer has yet to confirm, each with the entries that the peer is known to lack.
        self._open: dict[str, list[Entry]] = {digit: [] for digit in store.digests("")}
        # The prefixes below which the peer has entries, with the timestamp of the first response that showed it.
        self._occupied: dict[str, Wall] = {}
        self._requested: set[str] = set()
        # Both count since the last progress.
        self._retries = self._retransmissions = 0

    @property
    def is_complete(self) -> bool:
        """Whether the peer has confirmed everything."""
        return not self._open

    def retry(self) -> bool:
        """Makes all requests due again. Returns whether the peer has stalled."""
        self._requested.clear()
        self._retries += 1
        return self._retries % _MAX_ATTEMPTS == 0

    def requests(self) -> list[tuple[str, dict[str, str]]]:
        """Returns the prefix and the digests of each request that is due.

        The shorter prefixes are requested too, because one equal digest confirms everything below it.
        """
        wanted = sorted({part[:length] for part in self._open for length in range(len(part))})
        due = [prefix for prefix in wanted[:_MAX_REQUESTS] if prefix not in self._requested]
        self._requested.update(due)
        return [(prefix, self._digests(prefix)) for prefix in due]

    def _digests(self, prefix: str) -> dict[str, str]:
        return {digit: it for digit, it in self._store.digests(prefix).items() if prefix + digit in self._occupied}

    def on_response(self, response: Message) -> list[Entry]:
        """Takes a response whose entries have been merged, and returns the entries to retransmit."""
        prefix, entries = response.prefix or "", response.entries or ()
        more = {prefix + digit for digit in response.more or ""}
        named = more | {path(entry.key)[: len(prefix) + 1] for entry in entries}
        listed = {(entry.key, entry.text) for entry in entries}
        missing: list[Entry] = []
        for part in (prefix + digit for digit in "0123456789abcdef"):
            if part in self._occupied and part not in named:
                # A reordered response can date from when the peer had no entries there.
                if response.timestamp >= self._occupied[part]:
                    self._close(part)
            elif part in self._open:
                if part not in more:
                    missing += self._find_missing(part, listed)
                elif part not in self._occupied:
                    self._requested.discard(prefix)
                elif len(part) < _PATH_DIGITS:
                    self._close(part)
                    self._open.update({part + digit: [] for digit in self._store.digests(part)})
                if part in named:
                    self._occupied.setdefault(part, response.timestamp)
        self._retransmissions += bool(missing)
        return missing if self._retransmissions <= _MAX_ATTEMPTS else []

    def _find_missing(self, part: str, listed: set[tuple[str, str]]) -> list[Entry]:
        """Only the first call reads the store, because a busy cluster always has newer entries in flight."""
        known = self._open[part]
        held = (entry for entry in known or self._store.below(part) if self._store.get(entry.key) is entry)
        missing = self._open[part] = [entry for entry in held if (entry.key, entry.text) not in listed]
        if not missing:
            self._close(part)
        elif len(missing) != len(known):
            self._progressed()
        return missing

    def _close(self, prefix: str) -> None:
        for part in [part for part in self._open if part.startswith(prefix)]:
            del self._open[part]
            self._progressed()

    def _progressed(self) -> None:
        self._retries = self._retransmissions = 0
