"""The events that a node reports. Member states are `ALIVE`, `SUSPECT` and `DEAD`."""

from collections.abc import Callable
from typing import Any, NamedTuple


class MemberChanged(NamedTuple):
    """A member's state has changed. `before` is None for a new member, `after` for a removed one."""

    id: str
    address: str
    before: str | None
    after: str | None


class Restarted(NamedTuple):
    """A member restarted or changed its metadata."""

    id: str
    address: str


class EntryChanged(NamedTuple):
    """A key was written or deleted, by this node or by a peer.

    A registration also changes when its writer joins or leaves.

    Attributes:
        key: The key.
        before: The previous value. None means either JSON `null` or no entry.
        after: The new value, or None if the key is gone.
        deleted: Whether the key is gone.
    """

    key: str
    before: Any
    after: Any
    deleted: bool


class IdConflict(NamedTuple):
    """The node at `address` has this node's id."""

    address: str


class ClockSkew(NamedTuple):
    """A member's clock is `difference` milliseconds ahead of this node's, or behind if negative."""

    id: str
    address: str
    difference: int


class Synchronized(NamedTuple):
    """This node has finished its initial sync, or has no seeds. Reported once after each start."""

    def __bool__(self) -> bool:
        # An empty tuple is falsy, but `if event:` should be true for every event.
        return True


class SeedsSilent(NamedTuple):
    """The seeds at `addresses` have never answered, or have been silent for a long time."""

    addresses: tuple[str, ...]


class Missed(NamedTuple):
    """The consumer was too slow, so `events` events were dropped at this point."""

    events: int


# Not a `type` statement, so that applications can pass `Event` to `isinstance`.
Event = MemberChanged | Restarted | EntryChanged | IdConflict | ClockSkew | Synchronized | SeedsSilent | Missed
type Report = Callable[[Event], None]
