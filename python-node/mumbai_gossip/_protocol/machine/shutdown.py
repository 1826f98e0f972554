"""A clean stop: end the registrations, hand off the last writes, then leave (chapter 16).

`Stop` has the policy, and this module carries it out.
"""

from __future__ import annotations

from ..._time import NEVER, Millis, Mono
from ..._wire.entry import Entry
from ..._wire.message import Message
from ..broadcast import Source
from ..handoff import Handoff
from ..lifecycle import Accepted, HandingOff, Left, Running
from ..stop import Awaiting, Stop
from ..warnings import WarningKind
from . import exchange, send, write
from .state import State


def stop(node: State, timeout: Millis) -> None:
    """Begins a clean stop, or shortens the stop that has begun."""
    if node.stop is None:
        end_registrations(node)
        confirm_entries(node)
        node.stop = Stop(node.now.mono)
    node.stop.limit(node.now.mono + timeout)


def leave_if_stopped(node: State) -> None:
    """Leaves if a stop has been requested and is over."""
    if node.stop is None or isinstance(node.shutdown, Left):
        return
    if has_unsent_entries(node):
        awaiting = Awaiting.HANDOFF
    elif not node.members.has_staying_live_member():
        awaiting = Awaiting.NOTHING
    else:
        awaiting = Awaiting.CONFIRMATION if _may_lose_writes(node) else Awaiting.WRITER
    if node.stop.is_over(node.now.mono, awaiting):
        leave(node)


def end_registrations(node: State) -> None:
    """Deletes the registrations that end with this node. With a lease, they all outlive it."""
    if node.config.lease > 0:
        return
    for key in node.registrations.ending():
        held = node.store.get(key)
        if held is not None and held.registered:
            write.write_at(node, held.timestamp, key, None, deleted=True, is_retraction=True)


def confirm_entries(node: State) -> None:
    """Begins the handoff (MGP1-REC-010)."""
    if isinstance(node.shutdown, Running):
        node.shutdown = HandingOff(Handoff(node.half_interval))
    if node.handoff is not None:
        node.handoff.rounds_needed = node.pending_writes.rounds_needed


def _needs_round(node: State) -> bool:
    return node.handoff is not None and (node.handoff.is_running or _has_missing_writes(node))


def _has_missing_writes(node: State) -> bool:
    """Returns whether there is evidence of packet loss: peers send writes back, but have not sent back all.

    A peer whose store is full never sends a write back, so the evidence does not count in overtime.
    """
    if node.stop is not None and node.stop.is_in_overtime(node.now.mono):
        return False
    return node.unconfirmed.are_relayed and _may_lose_writes(node)


def begin_handoff_round(node: State) -> None:
    """Queues the pending writes for a broadcast, if a round is due."""
    if node.handoff is None or not _needs_round(node) or node.members.is_alone():
        return
    if node.handoff.begin_round(node.now.mono):
        for entry in _writes_to_repeat(node, node.handoff):
            if node.store.get(entry.key) is entry and not node.broadcast.is_waiting(entry.key):
                node.broadcast.add(entry, node.now.mono, Source.GOSSIP)


def _writes_to_repeat(node: State, handoff: Handoff) -> list[Entry]:
    """Returns all unconfirmed writes, and the last writes while MGP1-REC-010 asks for them.

    Confirmed writes come last, because time can run out during the round.
    """
    last = list(node.pending_writes.entries) if handoff.is_running else []
    unconfirmed = [entry for entry, _, _ in node.unconfirmed.held()]
    return [entry for entry in last if entry in node.unconfirmed] + unconfirmed + last


def end_handoff_round(node: State) -> None:
    """Probes members once a round's broadcast is out. Their answers acknowledge the round."""
    if node.handoff is None or node.broadcast.due != NEVER:
        return
    if node.handoff.end_round(node.now.mono) and not node.members.is_alone():
        send.probe_all(node, node.members.broadcast_targets())


def on_answer(node: State, handoff: Handoff, answer: Message, probe_sent: Mono) -> None:
    """Counts an answer. If writes are missing after a round, an exchange finds out whether the member holds them."""
    if handoff.answered(probe_sent) and _has_missing_writes(node):
        node.unconfirmed.begin_comparison(answer, probe_sent)
        node.sync.restart_with(answer.address, node.now.mono)
        exchange.tick(node)


def has_unsent_entries(node: State) -> bool:
    """Returns whether waiting could still deliver an entry that the peers lack (MGP1-REC-002)."""
    is_queued = node.broadcast.due != NEVER
    if (is_queued or node.pending_writes.is_unacknowledged) and node.members.has_staying_live_member():
        return True
    if _needs_round(node) and node.members.may_hear_from_any():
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
    return any(node.unconfirmed.held())


def leave(node: State) -> None:
    """Sends the leave message to all live members (MGP1-LIV-019), and warns if writes may be lost."""
    if _may_lose_writes(node):
        node.warnings.warn(WarningKind.UNACKNOWLEDGED_WRITES, node.now.mono)
    for address in node.members.live():
        send.send(node, address, "MEMBERSHIP")
    node.shutdown = Left()
