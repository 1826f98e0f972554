"""Local writes, and the upkeep of this node's registrations (chapter 6)."""

from contextlib import suppress
from typing import Any

from ..._time import Clocks, Mono, Wall
from ..._wire.entry import local_entry
from ...errors import Refused
from ..broadcast import Source
from ..leases import registration_time
from ..lifecycle import Left
from ..warnings import WarningKind
from ..witnesses import Doubt
from .state import State

_SECOND_MS = 1_000
_HOUR_MS = 3_600_000


def write(node: State, key: str, value: Any, *, registered: bool) -> None:
    """Writes a value for the application. Raises Refused, and changes nothing in that case."""
    if not node.store.has_room(key):
        raise Refused("entry.capacity")
    write_at(node, node.now.wall, key, value, registered=registered)
    if not registered:
        _track(node, key, node.now.mono)


def delete(node: State, key: str) -> None:
    """Deletes a key for the application. Raises Refused if readers do not see the key."""
    if node.read(key) is None:
        raise Refused("entry.unknown")
    ends_registration = is_own_registration(node, key)
    write_at(node, node.now.wall, key, None, deleted=True)
    if not ends_registration:
        _track(node, key, node.now.mono)


def _track(node: State, key: str, written: Mono) -> None:
    """Records a write of the application, whose loss matters."""
    node.witnesses.track(key)
    if node.store.get(key) is not None:
        node.blind_writes.record(key, written)


def date_again(node: State) -> None:
    """Dates the blind writes by the wall clock, which has just stepped."""
    for key, written in node.blind_writes.on_step().items():
        if (entry := node.store.get(key)) is not None:
            # A longer timestamp may not fit into the entry, which then stays as it is.
            with suppress(Refused):
                write_at(node, node.now.wall - (node.now.mono - written), key, entry.value, deleted=entry.deleted)
                _track(node, key, written)


def is_own_registration(node: State, key: str) -> bool:
    """Returns whether a key is a registration of this node. Its deletion cannot be lost, because it ends anyway."""
    held = node.store.get(key)
    return held is not None and held.registered and held.source_node == node.config.node_id


def check_clock(node: State, now: Clocks) -> None:
    """Raises Refused if most peers would skip a write, or keep an older value instead."""
    error = node.members.clock_error(now)
    if error == 0:
        return

    size = abs(error)
    amount = f"{size // _HOUR_MS} hours" if size >= 2 * _HOUR_MS else f"{size // _SECOND_MS} seconds"
    reason, side = ("entry.future", "ahead of") if error > 0 else ("entry.expired", "behind")
    raise Refused(
        reason,
        f"this node's clock is {amount} {side} the clocks of most nodes, so the write would be lost; "
        "synchronize the clocks",
    )


def inherit(node: State, keys: set[str]) -> None:
    """Delivers the restored entries of these keys like new writes, but with their old timestamps."""
    for key in sorted(keys):
        if (entry := node.store.get(key)) is not None:
            node.witnesses.doubt(entry, Doubt.WRITTEN)
            node.witnesses.track(key)
            node.broadcast.add(entry, node.now.mono, Source.GOSSIP)
            node.pending_writes.record(entry, node.now.mono)


def write_at(
    node: State,
    wall: Wall,
    key: str,
    value: Any,
    *,
    deleted: bool = False,
    registered: bool = False,
    is_retraction: bool = False,
) -> None:
    """Writes an entry dated `wall`, or just after the held entry if that is later (MGP1-STO-008).

    A retraction deletes one of this node's registrations. It needs no confirmation, because peers
    hide the registration anyway once this node is gone.
    """
    timestamp = node.store.next_timestamp(key, wall)
    if registered:
        timestamp = max(timestamp, registration_time(wall, node.run.updated, node.limits.max_future_skew))
    entry = local_entry(
        key,
        value,
        timestamp=timestamp,
        source_node=node.config.node_id,
        deleted=deleted,
        registered=registered,
    )

    has_evicted = node.store.write(entry)
    if has_evicted:
        node.counters["entry.capacity"] += 1
    if isinstance(node.shutdown, Left):
        node.warnings.warn(WarningKind.WRITE_AFTER_LEAVE, node.now.mono)

    node.registrations.wrote(entry)
    if not is_retraction:
        node.witnesses.doubt(entry, Doubt.WRITTEN)

    node.broadcast.add(entry, node.now.mono, Source.GOSSIP)
    node.pending_writes.record(entry, node.now.mono)


def renew_registrations(node: State) -> None:
    """Writes this run's registrations again, with the same values."""
    for entry in node.registrations.intact():
        write_at(node, node.now.wall, entry.key, entry.value, registered=True)


def repair_registrations(node: State) -> None:
    """Renews this run's registrations and deletes a previous run's (MGP1-STO-015 to MGP1-STO-017)."""
    # Until the node has joined, it may not know that another node holds its id. It waits for that, but a repair
    # is due within a `gossipInterval`.
    must_decide = node.has_joined or node.registrations.has_waited_since(node.now.mono - node.half_interval)
    holds_id = must_decide and node.members.holds_own_id()
    is_inheriting = node.leases.is_inheriting(node.now.mono)

    due = node.registrations.due(
        node.store, node.now.wall, node.horizon, holds_id=holds_id, is_inheriting=is_inheriting
    )
    for key, entry in due:
        if entry is not None:
            write_at(node, node.now.wall, key, entry.value, registered=True)
        else:
            _retract_registration(node, key)


def _retract_registration(node: State, key: str) -> None:
    """Deletes a registration with a tombstone that is only one millisecond newer (MGP1-REC-005).

    A tombstone dated now would also delete whatever another node has registered since.
    """
    held = node.store.get(key)
    is_past = held is not None and not node.store.is_ahead(held, node.now.wall)
    write_at(node, held.timestamp if held and is_past else node.now.wall, key, None, deleted=True, is_retraction=True)
