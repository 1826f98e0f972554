"""The file `lock`, which keeps other nodes out of a state directory.

Its modification time shows when a node last ran. The system releases the lock when the process exits.
"""

import contextlib
import errno
import os
import struct
import sys
import time

try:
    import fcntl
except ImportError:  # Windows
    fcntl = None  # type: ignore[assignment]

# The store can hold secrets, so only the node's user may read what the node creates.
FILE_MODE = 0o600
_DIRECTORY_MODE = 0o700
_NO_LINKS = getattr(os, "O_NOFOLLOW", 0)
# Python lacks this constant of Linux if it was built against an old C library.
_F_OFD_SETLK = 37
# This is room for `struct flock` on any processor. Its first field is the type, and zeros select the whole file.
_LOCK_REQUEST = struct.Struct("h62x")


class DirectoryInUse(OSError):
    """Another node holds the lock."""


class StateLock:
    """The lock of one directory. It is not held before `acquire`."""

    def __init__(self, directory: str) -> None:
        self._directory = directory
        self._path = os.path.join(directory, "lock")
        self._descriptor = -1

    def downtime(self) -> float:
        """Returns the seconds since a node last ran in the directory."""
        if not os.path.exists(self._path) or os.path.islink(self._path):
            return 0
        return time.time() - os.path.getmtime(self._path)

    def touch(self) -> None:
        """Records that the node is still running."""
        # A failure only affects the warning about a long downtime.
        with contextlib.suppress(OSError):
            os.utime(self._path)

    def acquire(self) -> None:
        """Creates the directory and the lock file if they are missing, and takes the lock. Raises OSError.

        Does nothing if this node holds the lock, unless the lock file has been removed since.
        """
        if self._is_held():
            return

        self.release()
        create_directories(self._directory)
        if os.path.islink(self._path):
            os.unlink(self._path)
        self._lock(os.open(self._path, os.O_CREAT | os.O_RDWR | _NO_LINKS, FILE_MODE), is_writable=True)

    def acquire_without_writing(self) -> None:
        """Takes the lock in a directory that cannot be written, if it has a lock file. Raises DirectoryInUse."""
        try:
            descriptor = os.open(self._path, os.O_RDONLY | _NO_LINKS)
        except OSError:
            return
        self._lock(descriptor, is_writable=False)

    def release(self) -> None:
        """Lets other nodes use the directory."""
        descriptor, self._descriptor = self._descriptor, -1
        if descriptor >= 0:
            os.close(descriptor)

    def _is_held(self) -> bool:
        try:
            return self._descriptor >= 0 and os.path.samestat(os.fstat(self._descriptor), os.stat(self._path))
        except FileNotFoundError:
            return False

    def _lock(self, descriptor: int, *, is_writable: bool) -> None:
        self._descriptor = descriptor
        if fcntl is None:
            return

        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            # Java takes an `fcntl` lock, which conflicts with `flock` everywhere but on Linux. Unlike an ordinary
            # `fcntl` lock, this kind survives if the process opens and closes the file again.
            if sys.platform == "linux":
                kind = fcntl.F_WRLCK if is_writable else fcntl.F_RDLCK
                fcntl.fcntl(descriptor, _F_OFD_SETLK, _LOCK_REQUEST.pack(kind))
        except OSError as why:
            # Other errors mean that the file system has no locks.
            if why.errno in (errno.EWOULDBLOCK, errno.EACCES):
                self.release()
                raise DirectoryInUse(
                    why.errno, "state directory is locked by another node; give each node its own"
                ) from why


def create_directories(directory: str) -> None:
    """Works like `os.makedirs`, which would give the private mode only to the last directory."""
    parent = os.path.dirname(directory)
    if parent not in ("", directory) and not os.path.exists(parent):
        create_directories(parent)
    os.makedirs(directory, _DIRECTORY_MODE, exist_ok=True)
