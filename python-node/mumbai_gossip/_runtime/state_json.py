"""The format of `state.json`."""

import codecs
import json
import math
import re
from collections.abc import Iterable, Iterator
from itertools import batched
from typing import Any, NamedTuple

from .._protocol.machine import Snapshot
from .._wire.entry import Entry
from .._wire.identifiers import is_address, is_integer
from .._wire.json_text import NOT_JSON, canonical, parse
from ..errors import Refused, Rejected
from ..parameters import ConfigError

# The field `journal` needs no new version, so release 0.2.0 can open the file.
_VERSION = 1
# How the file begins in UTF-16, which Windows PowerShell writes. Other zero bytes can come from a crash of the host.
_UTF_16 = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE, b"{\0", b"\0{")
# A value cannot be too deep for a message unless it has more brackets than this.
_MAX_VALUE_DEPTH = 28
# Encoding so many entries takes a few milliseconds, after which other threads can run.
_ENTRIES_PER_PART = 1_000

# What precedes a value in an object, or else the end of that object. The group is the quoted name.
_SPACE = r"[ \t\n\r]*+"
_NAME = rf'{_SPACE}("[^"\\]*+(?:\\.[^"\\]*+)*+"){_SPACE}:{_SPACE}'
_FIRST_NAME = re.compile(rf"{_SPACE}\{{(?:{_NAME}|{_SPACE}\}})").match
_NEXT_NAME = re.compile(rf"{_SPACE}(?:,{_NAME}|\}})").match


class Damaged(Exception):
    """Nothing in the file can be used. The message says why."""


class _Repeating:
    """An object in which names repeat. It is not a JSON value, so an entry with it is invalid."""


def _object(pairs: list[tuple[str, Any]]) -> dict[str, Any] | _Repeating:
    members = dict(pairs)
    return members if len(members) == len(pairs) else _Repeating()


def _integer(token: str) -> float:
    # Python refuses to convert very long integers, which would make the whole file unreadable.
    return int(token) if len(token) <= 64 else math.inf


_DECODER = json.JSONDecoder(object_pairs_hook=_object, parse_int=_integer)


def parse_fields(data: bytes) -> dict[str, Any]:
    """The fields of a line, in which single values may break the rules of chapter 3; empty if it is not an object."""
    try:
        found = _DECODER.decode(data.decode("utf-8-sig"))
    except ValueError, RecursionError:
        return {}
    return found if type(found) is dict else {}


class _Entries(NamedTuple):
    """The entries of a file."""

    valid: list[Entry]
    # The keys of the invalid entries, with the reasons.
    skipped: list[tuple[Any, str]]


class _Reader:
    """Reads a file one entry at a time, because the objects of all entries would take five times its size."""

    def __init__(self, data: bytes) -> None:
        self._text = data.decode("utf-8-sig")
        self._position = 0

    def fields(self) -> dict[str, Any]:
        """Works like `parse_fields`, but an object in `entries` becomes `_Entries`. Raises ValueError."""
        found: dict[str, Any] = {}
        for name in self._names():
            if name in found:
                raise ValueError("a field is repeated")
            if name == "entries" and self._text.startswith("{", self._position):
                found[name] = valid_entries((key, self._value()) for key in self._names())
            else:
                found[name] = self._value()

        if self._text[self._position :].strip(" \t\n\r"):
            raise ValueError("text follows the object")
        return found

    def _names(self) -> Iterator[str]:
        """Reads an object. The caller reads the value after each name."""
        match = _FIRST_NAME(self._text, self._position)
        while match is not None:
            self._position = match.end()
            if match[1] is None:
                return
            yield _DECODER.raw_decode(match[1])[0]
            match = _NEXT_NAME(self._text, self._position)
        raise ValueError("an object is malformed")

    def _value(self) -> Any:
        value, self._position = _DECODER.raw_decode(self._text, self._position)
        return value


def _checked_fields(path: str, data: bytes, own_cluster: str) -> dict[str, Any]:
    """Raises Damaged, or ConfigError for the state of a later version or of another cluster."""
    try:
        found = _Reader(data).fields()
    except ValueError, RecursionError:
        found = {}
    version = found.get("version")
    cluster = found.get("cluster")
    updated = found.get("updated")
    if is_integer(version) and version > _VERSION:
        raise ConfigError(
            f"{path}: the file has format version {version}, but this node reads only version {_VERSION}; "
            "upgrade the node; a new state directory abandons the saved entries"
        )

    members = found.get("members")
    entries = found.get("entries")
    if (
        not is_integer(version)
        or version != _VERSION
        or type(cluster) is not str
        or not is_integer(updated)
        or type(members) is not list
        or not isinstance(entries, _Entries)
    ):
        raise Damaged(_describe_damage(data))

    if cluster != own_cluster:
        raise ConfigError(
            f"{path}: the state belongs to cluster `{cluster}`; start with that cluster name, or none if it is empty, "
            'or see "Rename a cluster" in the manual; a new state directory abandons the saved entries'
        )
    return found


def _describe_damage(data: bytes) -> str:
    if not data:
        return "the file is empty"
    if data.startswith(_UTF_16):
        return "the file is UTF-16; save it as UTF-8"
    try:
        _DECODER.decode(data.decode("utf-8-sig"))
    except (ValueError, RecursionError) as why:
        return str(why)
    return "it needs the fields version, cluster, updated, members and entries, each once and valid"


def valid_entries(items: Iterable[tuple[str, Any]]) -> _Entries:
    """Separates the valid entries from the invalid ones."""
    valid: dict[str, Entry] = {}
    skipped: list[tuple[Any, str]] = []
    for key, item in items:
        try:
            entry = Entry(key, item)
            # Nest the entry as deeply as a message does, because peers would reject a whole message
            # that is too deep.
            if entry.value_text.count("[") + entry.value_text.count("{") > _MAX_VALUE_DEPTH:
                parse(f'{{"":{{"":{{{entry.text}}}}}}}'.encode())
            if valid.setdefault(key, entry) is not entry:
                raise Rejected("json.duplicate")
        except (Refused, Rejected) as why:
            skipped.append((key, why.reason))
        except NOT_JSON:
            skipped.append((key, "entry.shape"))
    return _Entries(list(valid.values()), skipped)


class Decoded(NamedTuple):
    """The valid part of a file."""

    snapshot: Snapshot
    # The journal that follows the snapshot. Release 0.2.0 names none.
    journal: int | None
    # A description of the invalid parts, if there are any.
    skipped: str | None


def decode(path: str, data: bytes, cluster: str) -> Decoded:
    """Reads the content of the file. Raises Damaged or ConfigError."""
    fields = _checked_fields(path, data, cluster)
    entries, skipped = fields["entries"]
    if skipped and not entries:
        raise Damaged("none of its entries is valid")

    members = [member for member in fields["members"] if is_address(member)]
    skipped += [(member, "envelope.address") for member in fields["members"] if not is_address(member)]

    snapshot = Snapshot(fields["updated"], members, entries)
    named = fields.get("journal")
    journal = named if is_integer(named) and named > 0 else None
    if not skipped:
        return Decoded(snapshot, journal, None)

    name, reason = skipped[0]
    first = f"{json.dumps(name, default=str)[:80]} ({reason})"
    description = f"has invalid entries or members: skipping {len(skipped)}, starting with {first}"
    return Decoded(snapshot, journal, description)


def encode(snapshot: Snapshot, cluster: str, journal: int) -> Iterator[bytes]:
    """The content of the file, in parts."""
    yield f'{{"cluster":"{cluster}","entries":{{'.encode()
    separator = ""
    for entries in batched(snapshot.entries, _ENTRIES_PER_PART, strict=False):
        yield (separator + ",".join([entry.text for entry in entries])).encode()
        separator = ","

    others = canonical({"members": snapshot.members, "updated": snapshot.updated, "version": _VERSION})
    yield f'}},"journal":{journal},{others[1:]}\n'.encode()
