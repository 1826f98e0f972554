"""Leases: whose registrations readers see, and for how long without their writer (chapter 18)."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from .._time import Millis, Mono, Wall
from .._wire.entry import Entry
from .._wire.message import Lease, Message
from .config import Config
from .lifecycle import Run

# The `visible_from` that hides no registration.
ALL = Wall(0)


@dataclass(slots=True)
class _Writer:
    """What the last answer from a member's address said about the member's registrations."""

    id: str
    updated: Wall
    lease: Millis
    # The least `timestamp` of the writer's registrations that readers see.
    visible_from: Wall
    is_live: bool = True


@dataclass(slots=True)
class _Remainder:
    """The part of a lease that is left after its writer has gone."""

    until: Mono
    visible_from: Wall


class Leases:
    """Owns all lease state. `Members` reports each change of a member to it."""

    def __init__(self, config: Config, run: Run) -> None:
        self._node_id = config.node_id
        self._limits = config.parameters
        self._updated = run.updated
        # Until then, this node keeps its previous run's registrations, so that they can be renewed.
        self._inherited_until = run.started + config.lease
        # By address, because two members can share an id while a node moves to a new address.
        self._writers: dict[str, _Writer] = {}
        # By node id.
        self._remainders: dict[str, _Remainder] = {}
        # The cached result of `visible_from`, or None after a change.
        self._visible_from: dict[str, Wall] | None = None

    def visible_from(self) -> dict[str, Wall]:
        """Maps each visible writer's id to the least `timestamp` that readers see (MGP1-STO-014).

        The result is the same object until something changes, and is never modified.
        """
        if self._visible_from is None:
            visible = {node_id: remainder.visible_from for node_id, remainder in self._remainders.items()}
            for writer in self._live_writers():
                visible[writer.id] = min(visible.get(writer.id, writer.visible_from), writer.visible_from)
            visible[self._node_id] = ALL
            self._visible_from = visible
        return self._visible_from

    def is_inheriting(self, mono: Mono) -> bool:
        """Returns whether this node still keeps its previous run's registrations (MGP1-STO-015)."""
        return mono < self._inherited_until

    def _live_writers(self) -> list[_Writer]:
        return [writer for writer in self._writers.values() if writer.is_live]

    # Changes of members

    def member_listed(self, answer: Message) -> None:
        """Records a member's answer."""
        writer = _Writer(answer.sender_id, answer.updated, answer.lease, self._visible_from_after(answer))
        if self._remainders.pop(writer.id, None) is not None:
            self._visible_from = None
        self._put(answer.address, writer)

    def _visible_from_after(self, answer: Message) -> Wall:
        """Keeps a previous run's registrations visible only while its lease lasts (MGP1-LEA-002)."""
        if answer.lease == 0:
            return ALL
        before = self._writers.get(answer.address)
        if before is not None and before.id == answer.sender_id:
            is_leased = before.is_live and before.lease > 0
            if before.updated == answer.updated or is_leased:
                return before.visible_from
        remainder = self._remainders.get(answer.sender_id)
        return answer.updated if remainder is None else remainder.visible_from

    def legacy_member_listed(self, address: str, node_id: str) -> None:
        """Records a message from a version 0 member, which has no lease."""
        self._put(address, _Writer(node_id, Wall(0), 0, ALL))

    def _put(self, address: str, writer: _Writer) -> None:
        if self._writers.get(address) != writer:
            self._writers[address] = writer
            self._visible_from = None

    def member_died(self, address: str, mono: Mono) -> None:
        """Keeps a DEAD member's registrations visible for its lease (MGP1-LEA-001)."""
        writer = self._writers[address]
        writer.is_live = False
        self._visible_from = None
        if writer.lease > 0 and self._has_room():
            self._remainders[writer.id] = self._remainder(writer.lease, writer.visible_from, mono)

    def member_removed(self, address: str) -> None:
        """Forgets a DEAD member. The remainder of its lease stays."""
        del self._writers[address]

    # Any host can answer a probe and claim any lease, so remainders are limited in number and length.

    def _has_room(self) -> bool:
        return len(self._remainders) < self._limits.max_members

    def _remainder(self, lease: Millis, visible_from: Wall, mono: Mono) -> _Remainder:
        return _Remainder(mono + min(lease, self._limits.tombstone_retention), visible_from)

    # Time

    def expire(self, mono: Mono) -> None:
        """Hides the registrations whose lease has expired."""
        for node_id in [node_id for node_id, remainder in self._remainders.items() if remainder.until <= mono]:
            del self._remainders[node_id]
            self._visible_from = None

    def postpone(self, pause: Millis) -> None:
        """Extends all leases by the time for which this node was paused (MGP1-LIV-013)."""
        for remainder in self._remainders.values():
            remainder.until += pause
        self._inherited_until += pause

    # The `leases` field

    def describe(self, entries: Iterable[Entry], mono: Mono, *, is_synchronized: bool) -> dict[str, Lease]:
        """Builds the `leases` field of a message with these entries (MGP1-LEA-004).

        A node names itself only once it is synchronized, because until then its peers may still tell
        it that they hide its previous run's registrations.
        """
        ids = {entry.source_node for entry in entries if entry.registered}
        if not ids:
            return {}
        leases = {node_id: Lease(it.until - mono, it.visible_from) for node_id, it in self._remainders.items()}
        leases |= {writer.id: Lease(writer.lease, writer.visible_from) for writer in self._live_writers()}
        if is_synchronized and self.is_inheriting(mono):
            leases[self._node_id] = Lease(self._inherited_until - mono, ALL)
        return {node_id: lease for node_id, lease in leases.items() if node_id in ids and lease.remaining > 0}

    def adopt(self, leases: dict[str, Lease], mono: Mono) -> None:
        """Makes a new node show the same registrations as the peer that it loads (MGP1-LEA-005)."""
        live = {writer.id: writer for writer in self._live_writers()}
        for node_id, lease in leases.items():
            if node_id == self._node_id:
                if lease.visible_from == self._updated:
                    # Peers already hide the previous run's registrations, so stop keeping them.
                    self._inherited_until = min(self._inherited_until, mono)
            elif node_id in live:
                live[node_id].visible_from = min(live[node_id].visible_from, lease.visible_from)
            elif self._has_room():
                self._remainders.setdefault(node_id, self._remainder(lease.remaining, lease.visible_from, mono))
        self._visible_from = None


def registration_time(wall: Wall, updated: Wall, max_future_skew: Millis) -> Wall:
    """Returns the time at which to write a registration (MGP1-LEA-003).

    Peers hide a registration that is dated before its writer's start, `updated`.
    """
    return updated if wall < updated <= wall + max_future_skew else wall
