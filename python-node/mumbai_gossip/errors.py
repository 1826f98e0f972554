"""Rejected datagrams and refused entries, with the reasons of chapter 10."""

from __future__ import annotations

_ADVICE = {
    "entry.key": "a key must have 1 to 256 bytes",
    "entry.size": "key, value and the id of the node must fit into 585 bytes, or 567 in a registration; "
    "keep large data elsewhere, and write its address",
    "entry.capacity": "the store is full; delete keys, or raise --max-entries on all nodes",
}


class Rejected(Exception):
    """A datagram that breaks the rule `reason`. Nothing changed."""

    def __init__(self, reason: str) -> None:
        super().__init__(reason)
        self.reason = reason


class Refused(Exception):
    """An entry that breaks the rule `reason`, or does not fit into the store. Nothing changed."""

    key: str | None = None
    """The key, if `start` refused one of the entries that were written before."""

    def __init__(self, reason: str, advice: str = "") -> None:
        super().__init__(*filter(None, (reason, advice)))
        self.reason = reason
        self.advice = advice or _ADVICE.get(reason, "")

    def __str__(self) -> str:
        return f"{self.reason}: {self.advice}" if self.advice else self.reason
