"""The exceptions of this package. `ConfigError` is in `parameters`."""

from __future__ import annotations

_ADVICE = {
    "entry.key": "a key must be a string of 1 to 256 bytes",
    "entry.size": "the key, value and node id must fit into 585 bytes, or 567 in a registration; "
    "store a reference instead",
    "entry.capacity": "the store is full; delete keys, or raise max_entries on all nodes",
    "entry.unknown": "there is no such key",
}
_MAX_KEY_SHOWN = 300


class GossipError(Exception):
    """The base class of this package's exceptions."""


class Rejected(GossipError):
    """A datagram violates the rule `reason` of chapter 10. Applications never see this exception."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.reason = reason


class Refused(GossipError):
    """A write or deletion was refused, and nothing changed.

    Attributes:
        reason: `entry.key`, `entry.shape` (not JSON), `entry.size`, `entry.capacity` (the store is
            full) or `entry.unknown` (there is no key to delete).
        advice: What is wrong and what to do, for people.
        key: The key of the write or deletion.
    """

    key: str | None = None

    def __init__(self, reason: str, advice: str = "") -> None:
        super().__init__(*filter(None, (reason, advice)))
        self.reason = reason
        self.advice = advice or _ADVICE.get(reason, "")

    def __str__(self) -> str:
        if self.key is None:
            return f"{self.reason}: {self.advice}" if self.advice else self.reason
        action = "delete" if self.reason == "entry.unknown" else "store"
        return f"cannot {action} {self.key[:_MAX_KEY_SHOWN]!r}: {self.advice or self.reason}"


class StartError(GossipError):
    """A problem on this host, such as a busy port, kept the node from starting.

    Attributes:
        errno: The operating system's error number, such as `errno.EADDRINUSE`, if there is one.
            `__cause__` is the original `OSError`.
    """

    errno: int | None = None


class StopError(GossipError):
    """Writes were lost in a stop. The node has stopped, and has released its port and its state directory."""


class NodeStopped(GossipError, RuntimeError):
    """The call needs a running node. Nothing changed."""
