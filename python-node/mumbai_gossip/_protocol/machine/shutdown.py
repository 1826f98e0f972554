"""A clean stop: end the registrations, hand off the last writes, then leave (chapter 16)."""

from __future__ import annotations

from ..._time import NEVER
from ..broadcast import Source
from ..handoff import Handoff, Stakes
from ..lifecycle import Accepted, HandingOff, Left, Running
from ..warnings import WarningKind
from . import send, write
from .state import State


def end_registrations(node: State) -> None:
    """Deletes the registrations that end with this node. With a lease, they all outlive it."""
    if node.config.lease > 0:
        return
    for key in node.registrations.ending():
        held = node.store.get(key)
        if held is not None and held.registered:
            write.write_at(node, held.timestamp, key, None, deleted=True, stakes=Stakes.CLEANUP)


def confirm_entries(node: State) -> None:
    """Begins the handoff (MGP1-REC-010)."""
    if isinstance(node.shutdown, Running):
        node.shutdown = HandingOff(Handoff(node.half_interval))
    if node.handoff is not None:
        node.handoff.rounds_needed = node.pending_writes.rounds_needed


def begin_handoff_round(node: State) -> None:
    """Queues the pending writes for a broadcast, if a round is due."""
    if node.handoff is not None and node.handoff.begin_round(node.now.mono):
        for entry in node.pending_writes.entries:
            if node.store.get(entry.key) is entry and not node.broadcast.is_waiting(entry.key):
                node.broadcast.add(entry, node.now.mono, Source.GOSSIP)


def end_handoff_round(node: State) -> None:
    """Probes members once a round's broadcast is out. Their answers acknowledge the round."""
    if node.handoff is None or node.broadcast.due != NEVER:
        return
    if node.handoff.end_round(node.now.mono) and not node.members.is_alone():
        send.probe_all(node, node.members.broadcast_targets())


def has_unsent_entries(node: State) -> bool:
    """Returns whether waiting could still deliver an entry that the peers lack (MGP1-REC-002)."""
    is_queued = node.broadcast.due != NEVER
    if (is_queued or node.pending_writes.is_unacknowledged) and node.members.has_staying_live_member():
        return True
    if node.handoff is not None and node.handoff.is_running and node.members.may_hear_from_any():
        return True
    has_recent = is_queued or node.broadcast.has_recent(node.now.mono)
    return has_recent and _is_joining(node) and not node.members.have_all_departed()


def _is_joining(node: State) -> bool:
    """Returns whether peers may still be ignoring this node's entries.

    They do so until they have accepted the node. Its next GOSSIP then repeats the entries.
    """
    if isinstance(node.join, Accepted):
        return node.has_seeds and node.now.mono - node.join.since < 2 * node.limits.gossip_interval
    return node.has_seeds and not node.has_joined


def _may_lose_writes(node: State) -> bool:
    """Returns whether leaving now deserves a warning.

    A handoff that only DEAD members could answer does not, if a peer has acknowledged the writes before.
    """
    return node.pending_writes.has_data_at_risk or (has_unsent_entries(node) and node.members.has_staying_live_member())


def leave(node: State) -> None:
    """Sends the leave message to all live members (MGP1-LIV-019), and warns if writes may be lost."""
    if _may_lose_writes(node):
        node.warnings.warn(WarningKind.UNACKNOWLEDGED_WRITES, node.now.mono)
    for address in node.members.live():
        send.send(node, address, "MEMBERSHIP")
    node.shutdown = Left()
