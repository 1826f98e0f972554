"""Decodes datagrams without a cluster, a clock or state (chapter 10)."""

import re
from collections.abc import Iterable
from typing import BinaryIO

from .._wire.json_text import Object, canonical, parse, utf16
from .._wire.legacy import read_legacy
from .._wire.message import Skip, inflate, meaning, read
from ..errors import Rejected
from .output import writing

_HEX = re.compile(rb"(?:[0-9a-fA-F]{2})*").fullmatch


def describe(datagram: bytes, legacy: bool = False) -> Object:
    """The meaning of a datagram with what was skipped, or the reason of its rejection."""
    skipped: list[Skip] = []
    try:
        text = parse(inflate(datagram))
        is_old = legacy and "protocolVersion" not in text
        message = read_legacy(text, skipped) if is_old else read(text, skipped)
    except Rejected as why:
        return verdict(why.reason, ())
    return {"message": meaning(message), **verdict(None, skipped)}


def verdict(reason: str | None, skipped: Iterable[Skip]) -> Object:
    """`verdict` with `reason` or `skipped`: entries first, both kinds in canonical order."""
    if reason is not None:
        return {"reason": reason, "verdict": "rejected"}
    order = sorted(skipped, key=lambda skip: (skip.reason == "heartbeat.invalid", utf16(skip.name)))
    return {"skipped": [skip._asdict() for skip in order], "verdict": "accepted"}


def decode_lines(lines: BinaryIO, output: BinaryIO, legacy: bool) -> None:
    """Writes one line of canonical JSON for each line of hexadecimal digits."""
    for number, line in enumerate(lines, 1):
        digits = line.rstrip(b"\r\n")
        if _HEX(digits):
            result = describe(bytes.fromhex(digits.decode()), legacy)
        else:
            result = {"error": f"line {number} is not hexadecimal"}
        with writing(output):
            output.write(canonical(result).encode() + b"\n")
