"""Reads the small files that configure a node."""

import errno

_MAX_BYTES = 1 << 20
_WRONG_PATH = (errno.ENOENT, errno.ENOTDIR, errno.EISDIR, errno.ENAMETOOLONG, errno.EINVAL, errno.EFBIG)


def read(path: str) -> bytes:
    """The bytes of a file; raises OSError, also for one that is too large."""
    with open(path, "rb") as file:
        data = file.read(_MAX_BYTES + 1)
    if len(data) > _MAX_BYTES:
        raise OSError(errno.EFBIG, "the file is more than 1 MB; check the path")
    return data


def is_transient_error(why: OSError) -> bool:
    """Whether an error from `read` is a problem on this host, rather than a wrong path."""
    return why.errno not in _WRONG_PATH
