"""Whether this node wrote with a clock that was fast (MGP1-REC-007)."""

from __future__ import annotations

from .entry import Entry


class OwnWrites:
    """The greatest timestamp of the entries of this node."""

    def __init__(self, node_id: str, max_future_skew: int) -> None:
        self._node_id = node_id
        self._max_future_skew = max_future_skew
        self._latest = 0
        self.are_skipped = False
        """Whether others skip some of them, because the wall clock was ahead."""

    def add(self, entry: Entry) -> None:
        """Notes an entry of the store."""
        if entry.source_node == self._node_id and not entry.registered:
            self._latest = max(self._latest, entry.timestamp)

    def check(self, wall: int) -> bool:
        """Compares them with the wall clock; returns whether others skip some from now on."""
        before, self.are_skipped = self.are_skipped, self._latest > wall + self._max_future_skew
        return self.are_skipped and not before

    def forget(self) -> None:
        """Forgets their timestamps, before those that others skip are written again."""
        self._latest = 0
