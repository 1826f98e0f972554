"""Whether others have what this node wrote, and how it gives that to them (chapter 16)."""

from __future__ import annotations

from collections import deque

from .._wire.entry import Entry

_MAX_WRITES = 1_000
# A probe may have no room for more, so its answer does not show that they all arrived.
_IN_A_PROBE = 10


class Handover:
    """The last writes of a node. In each round before it leaves, it broadcasts them and probes."""

    def __init__(self, pause: int) -> None:
        """`pause` is the time between two rounds."""
        self._pause = pause
        self._writes: deque[Entry] = deque(maxlen=_MAX_WRITES)
        """Those that no member is known to hold, the oldest first."""
        self._unconfirmed: int | None = None
        self._needed = 0
        """Rounds that members have yet to answer."""
        self._due: int | None = 0
        """When the next round begins; None while the entries of one wait for their broadcast."""
        self._probed: list[int] = []
        """When the probes of the unanswered rounds were sent."""

    def wrote(self, entry: Entry, mono: int) -> None:
        """Notes a write."""
        self._writes.append(entry)
        self._unconfirmed = mono

    def arrived(self) -> None:
        """Notes that a member has the digests of this node, and so all of its writes."""
        self._writes.clear()
        self._unconfirmed, self._needed = None, 0

    def answered(self, sent: int) -> None:
        """Notes that a member has used the entries of a GOSSIP of that time (MGP1-REC-002)."""
        if self._unconfirmed is not None and self._unconfirmed <= sent:
            self._unconfirmed = None
        if sent in self._probed:
            self._probed.remove(sent)
            self._needed -= 1

    @property
    def is_unconfirmed(self) -> bool:
        """Whether no member has answered a GOSSIP since the last write."""
        return self._unconfirmed is not None

    def begin(self) -> None:
        """Begins the handover, unless others have all writes (MGP1-REC-010)."""
        self._needed = 2 if len(self._writes) > _IN_A_PROBE else min(1, len(self._writes))

    def end(self) -> None:
        """Gives up the handover."""
        self._needed = 0

    @property
    def is_running(self) -> bool:
        """Whether a member has yet to answer a round."""
        return self._needed > 0

    def begin_round(self, mono: int) -> list[Entry]:
        """The entries to broadcast, if a round begins now."""
        if not self.is_running or self._due is None or mono < self._due:
            return []
        self._due = None
        return list(self._writes)

    def end_round(self, mono: int) -> bool:
        """Notes that no entry waits for its broadcast; returns whether a round ends now."""
        if not self.is_running or self._due is not None:
            return False
        self._due = mono + self._pause
        self._probed.append(mono)
        return True
