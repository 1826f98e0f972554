"""The two formats that were published before version 1 (chapter 9)."""

import zlib
from math import isfinite
from typing import Any

from .._time import Wall
from ..errors import Rejected
from .entry import Entry
from .identifiers import is_id, is_integer
from .json_text import Object, canonical
from .message import TYPES, Message, Skip, read_items

# Dialect -> the names of type, senderId, localData and pingId.
_NAMES = {
    "v0-java": ("type", "senderId", "localData", "pingId"),
    "v0-python": ("message_type", "sender_id", "local_state", "ping_id"),
}


def read_legacy(text: Object, skipped: list[Skip]) -> Message:
    """Reads a message without `protocolVersion`; raises Rejected."""
    dialect = next((dialect for dialect, names in _NAMES.items() if names[0] in text), None)
    if dialect is None:
        raise Rejected("legacy.invalid")

    type_name, sender_name, entries_name, ping_name = _NAMES[dialect]
    kind, sender, data = text.get(type_name), text.get(sender_name), text.get("data")
    if dialect == "v0-python" and type(kind) is str and kind.isascii():
        kind = kind.upper()
    timestamp = _milliseconds(dialect, text.get("timestamp"))
    if kind not in TYPES or not is_id(sender) or not is_integer(timestamp) or type(data) is not dict:
        raise Rejected("legacy.invalid")

    def entry(key: str, item: Any) -> Entry:
        if type(item) is dict:
            stamp = _milliseconds(dialect, item.get("timestamp"))
            item = {"value": item.get("value"), "timestamp": stamp, "sourceNode": "v0"}
        return Entry(key, item)

    ping_id, section = data.get(ping_name), data.get(entries_name)
    message = Message(kind, sender, "", Wall(0), Wall(timestamp), dialect=dialect)
    if kind == "PING":
        if not is_id(ping_id, 36):
            raise Rejected("legacy.invalid")
        return message._replace(ping_id=ping_id)
    if kind == "GOSSIP":
        if section is not None and type(section) is not dict:
            raise Rejected("legacy.invalid")
        return message._replace(entries=(read_items(section, entry, skipped) or {}).values())
    return message


def _milliseconds(dialect: str, value: Any) -> Any:
    """Converts a time to that of version 1. An invalid time gives an invalid result."""
    if dialect == "v0-java":
        return value
    if type(value) not in (int, float) or not isfinite(value * 1000.0):
        return None
    return round(value * 1000.0)


def legacy_pong(ping: Message, sender_id: str, token: str, timestamp: int) -> bytes:
    """The answer to a PING in its dialect (MGP1-LEG-005)."""
    if ping.dialect == "v0-java":
        pong = {"type": "PONG", "senderId": sender_id, "messageId": token, "timestamp": timestamp}
        return canonical({**pong, "data": {"pingId": ping.ping_id}}).encode()

    pong = {"message_type": "pong", "sender_id": sender_id, "message_id": token, "timestamp": timestamp / 1000}
    return zlib.compress(canonical({**pong, "data": {"ping_id": ping.ping_id}}).encode())
