"""A stopping node's search for a *successor*: a peer that shows that it holds what this node holds."""

from __future__ import annotations

from collections import Counter

from .._time import NEVER, Mono
from .._wire.entry import Entry
from .._wire.message import Message
from .comparison import Comparison, Peer
from .store import Store

# Requests are retried after this long without any response, so a slow peer gets fewer of them.
_RETRY_MS = 50
# The search is exhausted when the best peer has stalled this often.
_MAX_STALLS = 2
# If a large cluster stops at once, a node does not try every member.
_MAX_STOPPING = 16


class SuccessorSearch:
    """Compares the store with one peer at a time."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._comparison: Comparison | None = None
        self._retry_at = NEVER
        self._stopping: set[str] = set()
        self._stalls: Counter[Peer] = Counter()
        # Whether a peer has lacked an entry, and no comparison has been completed since.
        self.has_found_missing = False

    @property
    def confirmed_until(self) -> Mono | None:
        """If there is a successor, it holds the entries from before this time."""
        return self._comparison.began if self._comparison and self._comparison.is_complete else None

    @property
    def is_running(self) -> bool:
        """Whether there is no successor yet, and a peer is still likely to become one."""
        comparison = self._comparison
        return comparison is not None and not comparison.is_complete and self._stalls[comparison.peer] < _MAX_STALLS

    def wake(self, mono: Mono) -> Mono:
        """Returns the time of the next retry."""
        return self._retry_at if self._retry_at > mono else NEVER

    def advance(self, peers: list[Peer], mono: Mono, *, has_missing_writes: bool) -> Comparison | None:
        """Returns the comparison with the best peer. It is None without peers."""
        if self._comparison is not None and mono >= self._retry_at:
            self._retry_at = mono + _RETRY_MS
            if not self._comparison.is_complete:
                self._stalls[self._comparison.peer] += self._comparison.retry()
            elif has_missing_writes:
                self._comparison = None
        best = min(peers, key=self._rank, default=None)
        if best is None:
            self._comparison = None
        elif self._comparison is None or self._comparison.peer != best:
            self._comparison = Comparison(self._store, best, mono)
            self._retry_at = mono + _RETRY_MS
        return self._comparison

    def abandon(self) -> None:
        """Ends the current comparison."""
        self._comparison = None

    def _rank(self, peer: Peer) -> tuple[int, int, Peer]:
        """Stopping peers come after all others have stalled. An older peer is less likely to be loading its store."""
        stalls = self._stalls[peer]
        return stalls + (_MAX_STALLS if peer.address in self._stopping else 0), stalls, peer

    def on_request(self, request: Message) -> bool:
        """Takes a request for the empty prefix. Returns whether to show its sender that this node is stopping.

        A sender without digests is stopping too or has an empty store, so it is the last choice. It may
        rely on this node for entries that have just arrived, so the comparison starts again.
        """
        if request.address in self._stopping:
            return bool(request.digests) and not self._is_compared(request)
        if request.digests or len(self._stopping) >= _MAX_STOPPING:
            return False
        self._stopping.add(request.address)
        self._comparison = None
        return True

    def on_response(self, response: Message, mono: Mono) -> list[Entry]:
        """Takes a response whose entries have been merged, and returns the entries to send to its sender."""
        if self._comparison is None or not self._is_compared(response):
            return []
        self._retry_at = mono + _RETRY_MS
        missing = self._comparison.on_response(response)
        self.has_found_missing = (self.has_found_missing or bool(missing)) and not self._comparison.is_complete
        return missing

    def _is_compared(self, m: Message) -> bool:
        return self._comparison is not None and self._comparison.peer == Peer(m.updated, m.address)
