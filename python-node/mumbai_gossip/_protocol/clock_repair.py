"""Recovery from wrong wall clocks (chapter 16, "Slow clocks" and "Fast clocks").

Every node skips entries dated after its *horizon*, which is its wall clock plus `maxFutureSkew`.
"""

from collections.abc import Iterable
from enum import Enum, auto

from .._time import Mono, Wall
from .._wire.entry import Entry
from .._wire.message import Message
from .lifecycle import Run


class ClockRepair(Enum):
    """Whether the store holds future-dated entries, as it does after a fast clock is corrected."""

    IDLE = auto()
    # The entries are rewritten after the next exchange, which first brings what peers wrote since.
    AWAITING_EXCHANGE = auto()


class BlindWrites:
    """The writes of an encrypted node that no peer's clock has vouched for.

    With a wrong clock, such a node hears from nobody (MGP1-SEA-008), so it cannot refuse a write. It dates these
    writes again when its clock steps, or they would lose against older values.
    """

    def __init__(self, *, is_encrypted: bool) -> None:
        self._is_encrypted = is_encrypted
        # When each key was written since the start or the last step. None once a peer has agreed
        # with the clock.
        self._written: dict[str, Mono] | None = {} if is_encrypted else None

    def record(self, key: str, written: Mono) -> None:
        """Records a write or deletion of the application."""
        if self._written is not None:
            self._written[key] = written

    def forget(self, key: str) -> None:
        """Forgets an entry that the store has replaced or dropped."""
        if self._written:
            self._written.pop(key, None)

    def on_agreement(self) -> None:
        """Records that a peer's clock is close to this node's."""
        self._written = None

    def on_step(self) -> dict[str, Mono]:
        """Records a step of the wall clock, and returns the writes to date again."""
        written = self._written or {}
        self._written = {} if self._is_encrypted else None
        return written


class Repair(Enum):
    """What to do with a future-dated entry."""

    REWRITE = auto()
    FORGET = auto()


def is_clock_slow(response: Message, horizon: Wall, latest_member_clock: Wall, *, skipped_future: bool) -> bool:
    """Returns whether a finished exchange is incomplete because this node's clock may be slow.

    The partner's clock may be ahead (MGP1-REC-006). If the partner's clock is slow as well, only
    skipped entries and the clocks of other members reveal the problem (MGP1-REC-011).
    """
    return response.timestamp > horizon or (skipped_future and max(response.updated, latest_member_clock) > horizon)


def is_clock_right(run: Run, mono: Mono, horizon: Wall, latest_member_clock: Wall) -> bool:
    """Returns whether the wall clock is behind neither a member's nor its own start (MGP1-REC-012)."""
    return max(run.updated + (mono - run.started), latest_member_clock) <= horizon


def repairs(entries: Iterable[Entry], horizon: Wall, node_id: str, *, is_right: bool) -> list[tuple[Repair, Entry]]:
    """Decides what to do with each future-dated entry.

    A node always rewrites its own entries (MGP1-REC-007). It touches other writers' entries only if
    its clock is right, because a slow clock makes every entry look future-dated (MGP1-REC-012).
    Its own registrations are renewed elsewhere (MGP1-STO-017).
    """
    found = []
    for entry in entries:
        if entry.timestamp <= horizon:
            continue

        is_own = entry.source_node == node_id
        if not entry.registered and (is_own or is_right):
            found.append((Repair.REWRITE, entry))
        elif is_right and not is_own:
            found.append((Repair.FORGET, entry))
    return found
