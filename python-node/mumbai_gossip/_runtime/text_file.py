"""Reads the small files that configure a node."""

import errno
import os

_MAX_BYTES = 1 << 20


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
