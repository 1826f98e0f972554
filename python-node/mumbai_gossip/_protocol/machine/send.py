"""PROBE of chapter 1, and the sending of all other messages."""

from collections.abc import Iterable
from functools import partial
from typing import Any

from ..._wire.entry import Entry
from ..._wire.identifiers import host_of
from ..lifecycle import Left
from .state import State


def probe(node: State, address: str) -> bool:
    """Probes an address unless it belongs to a version 0 member (MGP1-LEG-006)."""
    if node.members.is_legacy(address):
        return False
    return probe_v1(node, address)


def probe_all(node: State, addresses: Iterable[str]) -> None:
    """Calls `probe` for each address."""
    for address in addresses:
        probe(node, address)


def broadcast_targets(node: State) -> list[str]:
    """Returns the members that get a broadcast. A handoff includes a member that can confirm this node's writes."""
    targets = node.members.broadcast_targets()
    if node.handoff is None or any(map(node.can_confirm_writes, targets)):
        return targets

    # Such a member is outside the targets only if there are more than the neighbors, so the last target is random.
    if seniors := list(filter(node.can_confirm_writes, node.members.live())):
        targets[-1] = node.random.choice(seniors)
    return targets


def probe_candidates(node: State) -> None:
    """Probes the candidates whose turn it is (MGP1-LIV-015)."""
    node.candidates.probe(partial(probe, node), node.now.mono)


def probe_v1(node: State, address: str) -> bool:
    """Probes an address if the rate limits of chapter 7 allow it, and returns whether they did."""
    is_trusted = address in node.seeds or node.members.has_host(host_of(address))
    if address == node.config.address or not node.probes.allow(address, is_trusted, node.now.mono):
        return False
    send_probe(node, address)
    return True


def send_probe(node: State, address: str) -> None:
    """Sends a GOSSIP to a live member, and a PING to any other address."""
    ping_id = node.probes.open(address, node.now.mono)
    if node.members.is_live(address):
        send_filled(node, address, "GOSSIP", node.members.heartbeats(node.now.mono), ping_id=ping_id)
    else:
        send(node, address, "PING", ping_id=ping_id)


def send_filled(node: State, to: str, type: str, heartbeats: dict[str, int], **data: Any) -> None:
    """Sends a message with as many heartbeats and recent entries as fit, the newest first."""
    ages = list(heartbeats.items())
    recent = node.broadcast.recent(node.limits.packet_size // 4, node.now.mono)
    # With encryption, entries follow in a message of their own (MGP1-SEA-002).
    entries = list(recent) if node.config.keyring is None else []

    while True:
        leases = node.leases_for(entries)
        datagram = encode(node, type, heartbeats=dict(ages), entries=entries or None, leases=leases, **data)
        if datagram is not None:
            break
        # Entries may take a third of the space, and one entry is about as long as four heartbeats.
        if len(entries) * 8 > len(ages):
            del entries[len(entries) * 3 // 4 :]
        else:
            del ages[len(ages) * 3 // 4 :]

    if recent and not entries and node.config.keyring is None:
        # A small entry may fit even though the newest entry does not (MGP1-DIS-002).
        smallest = [min(recent, key=lambda entry: len(entry.text.encode()))]
        leases = node.leases_for(smallest)
        datagram = encode(node, type, heartbeats=dict(ages), entries=smallest, leases=leases, **data) or datagram
    push(node, to, datagram)

    if not recent or node.config.keyring is None:
        return
    # `admit_entries` uses up the rate limit, which applies only to the entries that follow an answer.
    if type == "GOSSIP" or node.members.admit_entries(to, node.now.mono):
        _send_entries(node, to, recent)


def _send_entries(node: State, to: str, entries: list[Entry]) -> None:
    """Sends a GOSSIP with as many of the entries as fit."""
    while True:
        datagram = encode(node, "GOSSIP", entries=entries, leases=node.leases_for(entries))
        if datagram is not None:
            break
        del entries[len(entries) * 3 // 4 :]
    push(node, to, datagram)


def send(node: State, to: str, type: str, **data: Any) -> None:
    """Sends a message if it fits into a datagram."""
    datagram = encode(node, type, **data)
    if datagram is not None:
        push(node, to, datagram)


def encode(node: State, type: str, **data: Any) -> bytes | None:
    """Returns the datagram of a message dated now, or None if the message is too long."""
    return node.outbox.encode(node.now.wall, type, **data)


def push(node: State, to: str, datagram: bytes) -> None:
    """Sends a datagram, unless the node has left (MGP1-LIV-019)."""
    if not isinstance(node.shutdown, Left):
        node.outbox.push(to, datagram)
