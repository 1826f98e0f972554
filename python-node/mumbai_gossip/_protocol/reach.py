"""Warnings about what keeps nodes apart: lossy networks, a full member list, a full store."""

from __future__ import annotations

# How many `gossipInterval` a node waits for others to accept it, and for their entries.
_PATIENCE = 30
# Milliseconds between two warnings about this node, and between two about others.
_PAUSE = 60_000
# The same for a member list or a store that stays full.
_LONG_PAUSE = 600_000


class Reach:
    """Whether others accept this node, and what to tell its operator."""

    def __init__(self, address: str, gossip_interval: int, mono: int) -> None:
        self._address = address
        self._patience = _PATIENCE * gossip_interval
        self._alone = self._accepted = mono
        """When this node last had no live member, and when a member last accepted it."""
        self._own_due = self._other_due = self._full_due = self._store_due = 0
        self._warnings: list[str] = []

    def accepted(self, mono: int) -> None:
        """Notes that a member has accepted this node."""
        self._accepted = mono

    def postpone(self, pause: int) -> None:
        """Notes that this node was paused."""
        self._alone += pause
        self._accepted += pause

    def misplaced(self, node_id: str, address: str, source: str, mono: int) -> None:
        """Notes that the entries of a member are ignored.

        It uses an earlier release, and sends from another address than its own.
        """
        if mono >= self._other_due:
            self._other_due = mono + _PAUSE
            self._warnings.append(
                f"ignored the entries of {node_id}, because they come from {source} and not from {address}: "
                "update that node"
            )

    def refused(self, node_id: str, address: str, max_members: int, mono: int) -> None:
        """Notes that a node answered for which there is no room (MGP1-LIV-007)."""
        if mono >= self._full_due:
            self._full_due = mono + _LONG_PAUSE
            self._warnings.append(
                f"the member list is full with {max_members} members, so {node_id} at {address} was refused: "
                "start all nodes with a larger --max-members"
            )

    def full(self, max_entries: int, mono: int) -> None:
        """Notes that no new key fits into the store (MGP1-STO-011)."""
        if mono >= self._store_due:
            self._store_due = mono + _LONG_PAUSE
            self._warnings.append(
                f"the store is full with {max_entries} entries, so new keys are refused: delete some, "
                "or start all nodes with a larger --max-entries"
            )

    def check(self, has_members: bool, is_synchronized: bool, mono: int) -> None:
        """Looks for what keeps this node out of its cluster."""
        if not has_members:
            self._alone = self._accepted = mono
        is_ignored = mono - self._accepted >= self._patience
        lacks_entries = not is_synchronized and mono - self._alone >= self._patience
        if mono < self._own_due or not (is_ignored or lacks_entries):
            return
        self._own_due = mono + _PAUSE
        self._warnings.append(
            f"the other nodes ignore this one, because they cannot reach it at {self._address}: "
            "check --advertise, port mappings and firewalls; if they can, update them or raise their --max-members"
            if is_ignored
            else "the entries of the cluster do not arrive: the network may lose large datagrams; "
            "start all nodes with --max-packet-size 1150"
        )

    def take(self) -> list[str]:
        """The warnings since the last call."""
        warnings, self._warnings = self._warnings, []
        return warnings
