"""Typed results: what a node knows about members and entries."""

from __future__ import annotations

import copy
from typing import Any, NamedTuple

from .._protocol.members import Member
from .._wire.entry import Entry
from .._wire.json_text import Object


class MemberStatus(NamedTuple):
    """A member. `silence` is the time since its last sign of life, in seconds."""

    id: str
    address: str
    state: str
    """`ALIVE`, `SUSPECT` or `DEAD`."""
    metadata: Object
    silence: float


class EntryStatus(NamedTuple):
    """An entry. `timestamp` is the time of the write, in milliseconds since 1970."""

    value: Any
    timestamp: int
    source_node: str
    """The id of the writer."""
    registered: bool
    """Whether the entry disappears with its writer."""


def member_status(member: Member, mono: int) -> MemberStatus:
    """The status of a member at a monotonic time."""
    metadata, silence = copy.deepcopy(member.metadata), (mono - int(member.heard)) / 1000
    return MemberStatus(member.id, member.address, member.state or "", metadata, silence)


def entry_status(entry: Entry) -> EntryStatus:
    """The status of an entry, with a copy of its value."""
    return EntryStatus(entry.value, int(entry.timestamp), entry.source_node, entry.registered)
