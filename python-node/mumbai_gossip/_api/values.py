"""Converts an application's values to plain JSON, or explains why that would lose something."""

import json
import time
from math import isfinite
from typing import Any

from .._wire.entry import Entry
from .._wire.identifiers import MAX_INTEGER, is_id
from .._wire.json_text import canonical, changed_integer, quote
from ..errors import Refused

_MAX_DEPTH = 28
_MAX_KEY_BYTES = 256
# The room for the key, the value and the node id together.
_MAX_ENTRY_BYTES = 585
_MAX_REGISTRATION_BYTES = 567
# Copying stops after this many items and characters, so that a huge value is refused quickly.
_COPY_BUDGET = 20_000


class _Copier:
    """Copies one value as `json.dumps` would read it, including subclasses such as enums."""

    def __init__(self) -> None:
        self._budget = _COPY_BUDGET

    def copy(self, value: object, depth: int = 0) -> Any:
        self._budget -= 1 + (len(value) if isinstance(value, str) else 0)
        if self._budget < 0:
            raise Refused("entry.size", f"the value is more than {_COPY_BUDGET} bytes; store a reference instead")

        if value is None or isinstance(value, bool):
            return value
        if isinstance(value, str):
            return _string(value)
        if isinstance(value, int):
            return _integer(value)
        if isinstance(value, float):
            return _float(value)

        if not isinstance(value, (dict, list, tuple)):
            raise _not_json(f"{type(value).__name__} is not JSON serializable")
        if depth == _MAX_DEPTH:
            raise _not_json(f"the value contains itself, or is nested more than {_MAX_DEPTH} levels deep")
        if isinstance(value, dict):
            return self._copy_fields(value, depth)
        return [self.copy(item, depth + 1) for item in value]

    def _copy_fields(self, value: dict[object, object], depth: int) -> dict[str, Any]:
        fields: dict[str, Any] = {}
        for key, item in value.items():
            name = self.copy(_field_name(key))
            if name in fields:
                raise _not_json(f"two keys of a dict both become the string {name!r}")
            fields[name] = self.copy(item, depth + 1)
        return fields


def _not_json(advice: str) -> Refused:
    return Refused("entry.shape", advice)


def _string(value: str) -> str:
    text = str.__str__(value)
    try:
        text.encode()
    except UnicodeEncodeError as why:
        raise _not_json("a str with a surrogate cannot be encoded as UTF-8") from why
    return text


def _integer(value: int) -> int:
    number = int.__int__(value)
    try:
        is_exact = changed_integer(number) is None
    except OverflowError as why:
        raise _not_json("an int is too large for a JSON number; store it as a string") from why
    if not is_exact:
        raise _not_json(f"the int {number} has more digits than a JSON number keeps; store it as a string")
    return number


def _float(value: float) -> float:
    number = float.__float__(value)
    if not isfinite(number):
        raise _not_json(f"the float {number} is not JSON serializable")
    # JSON prints a large double with too few digits for an int, but Python reads that text as an int.
    if abs(number) > MAX_INTEGER and (read := json.loads(canonical(number))) != number:
        raise _not_json(f"the float {number} would read back as the unequal int {read}; store it as a string")
    return number


def _field_name(key: object) -> str:
    if isinstance(key, str):
        return key
    if key is not None and not isinstance(key, (int, float)):
        raise _not_json(f"{type(key).__name__} is not JSON serializable as a dict key")
    try:
        return json.dumps(key, allow_nan=False)
    except ValueError as why:
        raise _not_json(f"a dict key of type {type(key).__name__} is out of range") from why


def plain_json(value: object) -> Any:
    """Returns a copy of a value that consists only of JSON's own types. Raises Refused."""
    return _Copier().copy(value)


def checked_entry(key: str, value: object, node_id: str, *, registered: bool) -> Entry:
    """Returns the entry that writing a value now would create. Raises Refused, which names the key."""
    if not isinstance(key, str):
        raise Refused("entry.key", f"a key must be a str, not {type(key).__name__}")
    try:
        return _entry(_string(key), plain_json(value), node_id, registered=registered)
    except Refused as why:
        why.key = str.__str__(key)
        raise


def _entry(key: str, value: Any, node_id: str, *, registered: bool) -> Entry:
    key_size = len(key.encode())
    if not 1 <= key_size <= _MAX_KEY_BYTES:
        raise Refused("entry.key", f"the key is {key_size} bytes, but must be 1 to {_MAX_KEY_BYTES}")

    # An invalid node id is reported by `start`, and is not the fault of this write.
    source = node_id if is_id(node_id) else "invalid"
    item = {"value": value, "timestamp": time.time_ns() // 1_000_000, "sourceNode": source}
    try:
        return Entry(key, {**item, "registered": registered})
    except Refused as why:
        if why.reason != "entry.size":
            raise

    size = len(f"{quote(key)[1:-1]}{canonical(value)}{source}".encode())
    limit = _MAX_REGISTRATION_BYTES if registered else _MAX_ENTRY_BYTES
    raise Refused("entry.size", f"the entry is {size} bytes, but the limit is {limit}; store a reference instead")
