"""What a node reports about members and entries."""

import copy
import time
from dataclasses import dataclass
from typing import Any, NamedTuple

from .._protocol.members import Member
from .._wire.entry import Entry
from .._wire.json_text import Object


class MemberStatus(NamedTuple):
    """A member of the cluster. Use `_asdict()` to serialize it as a JSON object.

    Attributes:
        id: The member's node id.
        address: The member's address, as `host:port`.
        state: `ALIVE`, `SUSPECT` or `DEAD`.
        metadata: The metadata that the member was started with.
        silence: Seconds since the member was last heard from.
    """

    id: str
    address: str
    state: str
    metadata: Object
    silence: float


class EntryStatus(NamedTuple):
    """A value and its origin. Use `_asdict()` to serialize it as a JSON object.

    Attributes:
        value: A copy of the value.
        timestamp: The time of the write, in Unix milliseconds.
        source_node: The writer's node id.
        registered: Whether the entry is a registration, which disappears with its writer.
    """

    value: Any
    timestamp: int
    source_node: str
    registered: bool


@dataclass(frozen=True, kw_only=True)
class EntryUpdate:
    """The value of a key has changed.

    Attributes:
        key: The key.
        entry: The entry that readers see now, including its writer, or None if the key is gone.
    """

    key: str
    entry: EntryStatus | None


def member_status(member: Member, mono: int) -> MemberStatus:
    """Returns the status of a member at a monotonic time."""
    silence = (mono - int(member.heard)) / 1000
    return MemberStatus(member.id, member.address, member.state or "", copy.deepcopy(member.metadata), silence)


def entry_status(entry: Entry) -> EntryStatus:
    """Returns the status of an entry, with a copy of its value."""
    return EntryStatus(entry.value, int(entry.timestamp), entry.source_node, entry.registered)


def member_fields(member: Member, mono: int) -> dict[str, Any]:
    """Returns a member as `get_cluster_status` shows it."""
    status = member_status(member, mono)
    return {
        "address": status.address,
        "state": status.state.lower(),
        "last_seen": time.time() - status.silence,
        "last_seen_ago": status.silence,
        "metadata": status.metadata,
    }


def entry_fields(entry: Entry) -> dict[str, Any]:
    """Returns an entry as `get_cluster_status` shows it."""
    return {
        "value": entry.value,
        "timestamp": entry.timestamp,
        "version": f"{entry.digest:016x}",
        "sourceNode": entry.source_node,
    }
