"""Small files as people save them: with or without a byte-order mark."""

from __future__ import annotations

import codecs
import errno
import os

_MAX_BYTES = 1 << 20
_MARKS = {codecs.BOM_UTF8: "utf-8", codecs.BOM_UTF16_LE: "utf-16-le", codecs.BOM_UTF16_BE: "utf-16-be"}


def read(path: str) -> bytes:
    """The bytes of a file; raises OSError, also for one that is too large."""
    with open(path, "rb") as file:
        data = file.read(_MAX_BYTES + 1)
    if len(data) > _MAX_BYTES:
        raise OSError(errno.EFBIG, "the file is more than 1 MB; check the path")
    return data


def is_transient_error(path: str, why: OSError) -> bool:
    """Whether an error from `read` is a problem on this host, rather than a wrong path."""
    return os.path.isfile(path) and why.errno != errno.EFBIG


def has_mark(data: bytes) -> bool:
    """Whether a text begins with a byte-order mark."""
    return data.startswith(tuple(_MARKS))


def decode(data: bytes) -> str:
    """The text in UTF-8, or in UTF-16 with a mark; raises UnicodeError."""
    for mark, encoding in _MARKS.items():
        if data.startswith(mark):
            return data[len(mark) :].decode(encoding)
    return data.decode()
