"""Detects that the network is keeping this node out of its cluster."""

from .._time import Millis, Mono
from ..parameters import Parameters
from .warnings import WarningKind

# How long a node waits for peers to accept it, and for its initial sync to progress, before it warns.
_PATIENCE_INTERVALS = 30
# Later than the start of a new cluster, so that an ordinary start logs no warning.
_FIRST_SEED_REPORT_MS = 10_000
_SEED_REPORT_PAUSE_MS = 60_000
# Silent seeds matter less once the node is in a cluster.
_JOINED_SEED_REPORT_PAUSE_MS = 3_600_000


class Reachability:
    """The timers behind the warnings about this node's connectivity."""

    def __init__(self, limits: Parameters, mono: Mono) -> None:
        self._patience = _PATIENCE_INTERVALS * limits.gossip_interval
        # When a SYNC message last brought new entries. Reset while the node is alone.
        self._last_progress = mono
        # When a peer last treated this node as a member. Reset while the node is alone.
        self._last_accepted = mono
        self._next_seed_report = mono + _FIRST_SEED_REPORT_MS

    def accepted(self, mono: Mono) -> None:
        """Records that a peer has treated this node as a member."""
        self._last_accepted = mono

    def progressed(self, mono: Mono) -> None:
        """Records that a SYNC message has brought new entries.

        A broadcast does not count, because it is often small enough for a network that drops large datagrams.
        """
        self._last_progress = mono

    def postpone(self, pause: Millis) -> None:
        """Discounts the time for which this node was paused."""
        self._last_progress += pause
        self._last_accepted += pause

    def check(self, mono: Mono, *, is_alone: bool, is_synchronized: bool) -> WarningKind | None:
        """Returns the problem that has lasted too long, if there is one."""
        if is_alone:
            self._last_progress = self._last_accepted = mono
        if mono - self._last_accepted >= self._patience:
            return WarningKind.UNREACHABLE
        if not is_synchronized and mono - self._last_progress >= self._patience:
            return WarningKind.SYNC_STALLED
        return None

    def expect_seeds(self, mono: Mono) -> None:
        """Schedules a first report for the seeds of a node that had none."""
        self._next_seed_report = mono + _FIRST_SEED_REPORT_MS

    def take_seed_report(self, mono: Mono, *, has_joined: bool) -> bool:
        """Returns whether a report of silent seeds is due, and if so schedules the next report."""
        if mono < self._next_seed_report:
            return False
        self._next_seed_report = mono + (_JOINED_SEED_REPORT_PAUSE_MS if has_joined else _SEED_REPORT_PAUSE_MS)
        return True
