"""Keeps writes that arrive during a handoff from prolonging it."""

from __future__ import annotations

from enum import Enum, auto

from .._time import NEVER, Mono

# For how long a handoff still takes on new writes.
_WINDOW_MS = 1_000
# By how much the broadcast queue may grow during a handoff. A round adds up to 1,000 entries.
_MAX_GROWTH = 1_500


class Delivery(Enum):
    """How a local write reaches the peers. During a handoff, it only moves down this list."""

    # The node waits for a peer to acknowledge the write.
    CONFIRMED = auto()
    # The write is broadcast, but the node does not wait for an answer.
    UNCONFIRMED = auto()
    # The write is only stored, because writes have arrived faster than the node can send them.
    UNSENT = auto()


class LateWrites:
    """Decides how each write is delivered. All writes are confirmed until `limit` is called."""

    def __init__(self) -> None:
        self._delivery = Delivery.CONFIRMED
        self._window_end = NEVER
        self._max_queued: int | None = None
        self._has_late_write = False

    def limit(self, mono: Mono, queued: int) -> None:
        """Notes that a handoff begins, with `queued` entries waiting for their broadcast."""
        self._window_end = mono + _WINDOW_MS
        self._max_queued = queued + _MAX_GROWTH

    def admit(self, mono: Mono, queued: int) -> Delivery:
        """Returns how a write is delivered now."""
        self._has_late_write = self._max_queued is not None
        if self._max_queued is not None and queued >= self._max_queued:
            self._delivery = Delivery.UNSENT
        elif mono >= self._window_end and self._delivery is Delivery.CONFIRMED:
            self._delivery = Delivery.UNCONFIRMED
        return self._delivery

    def expects_more(self, mono: Mono) -> bool:
        """Returns whether a write has arrived during the handoff, and there is still time for another."""
        return self._has_late_write and mono < self._window_end
