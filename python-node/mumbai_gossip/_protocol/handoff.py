"""The rounds in which a leaving or flushing node repeats its writes (chapter 16)."""

from collections import deque

from .._time import NEVER, Millis, Mono
from .._wire.entry import Entry

_MAX_WRITES = 1_000
# A probe may have no room for more entries, so one answer does not prove that they all arrived.
_WRITES_PER_PROBE = 10


class PendingWrites:
    """The last writes, which MGP1-REC-010 repeats even if a peer has confirmed them."""

    def __init__(self) -> None:
        # Oldest first.
        self.entries: deque[Entry] = deque(maxlen=_MAX_WRITES)
        # The time of the last write, until a member answers a later GOSSIP.
        self._unacknowledged: Mono | None = None

    def record(self, entry: Entry, mono: Mono) -> None:
        """Records a local write."""
        self.entries.append(entry)
        self._unacknowledged = mono

    def acknowledge(self, probe_sent: Mono) -> None:
        """Records that a member has merged the entries of a GOSSIP sent at `probe_sent`."""
        if self._unacknowledged is not None and self._unacknowledged <= probe_sent:
            self._unacknowledged = None

    def clear(self) -> None:
        """Records that a member has the same digests as this node, and therefore all its writes."""
        self.entries.clear()
        self._unacknowledged = None

    @property
    def is_unacknowledged(self) -> bool:
        """Whether no member has answered a GOSSIP that was sent after the last write."""
        return self._unacknowledged is not None

    @property
    def rounds_needed(self) -> int:
        """How many rounds of a handoff members must answer."""
        return 2 if len(self.entries) > _WRITES_PER_PROBE else min(1, len(self.entries))


class Handoff:
    """The rounds of a stop or a flush. Each broadcasts the pending writes, then probes (MGP1-REC-010)."""

    def __init__(self, pause: Millis, first_round: Mono) -> None:
        """`pause` is the time between two rounds."""
        self._pause = pause
        # How many rounds members have yet to answer.
        self.rounds_needed = 0
        # When the next round begins, or None while a round's entries are being broadcast.
        self._next_round: Mono | None = first_round
        # When the probes of the unanswered rounds were sent.
        self._probed: list[Mono] = []

    @property
    def is_running(self) -> bool:
        """Whether members have yet to answer a round that MGP1-REC-010 asks for."""
        return self.rounds_needed > 0

    @property
    def next_round(self) -> Mono:
        """The earliest time of the next round, unless a round is under way."""
        return NEVER if self._next_round is None else self._next_round

    def begin_round(self, mono: Mono) -> bool:
        """Returns whether a round begins now. The caller then broadcasts the pending writes."""
        if self._next_round is None or mono < self._next_round:
            return False
        self._next_round = None
        return True

    def end_round(self, mono: Mono) -> bool:
        """Returns whether a round ends now, with probes. Call it when the broadcast queue is empty."""
        if self._next_round is not None:
            return False
        self._next_round = mono + self._pause
        self._probed.append(mono)
        return True

    def answered(self, probe_sent: Mono) -> bool:
        """Records the answer to a GOSSIP sent at `probe_sent`. Returns whether it is a round's first answer."""
        if probe_sent not in self._probed:
            return False
        self._probed.remove(probe_sent)
        self.rounds_needed -= 1
        return True
