"""The file `lock`, which keeps other nodes out of a state directory.

Its modification time shows when a node last ran. The system releases the lock when the process exits.
"""

import contextlib
import errno
import os
import stat
import struct
import sys
import time

from .disk import FILE_MODE, NO_LINKS, create_directories, find

try:
    import fcntl
except ImportError:  # Windows
    fcntl = None  # type: ignore[assignment]

# Python lacks this constant of Linux if it was built against an old C library.
_F_OFD_SETLK = 37
# This is room for `struct flock` on any processor. Its first field is the type, and zeros select the whole file.
_LOCK_REQUEST = struct.Struct("h62x")


class DirectoryInUse(OSError):
    """Another node holds the lock."""

    def __init__(self) -> None:
        super().__init__(
            errno.EWOULDBLOCK,
            "state directory is locked by another node; stop that node to take over its entries, "
            "or give each node its own directory, which starts empty",
        )


class StateLock:
    """The lock of one directory. It is not held before `acquire`."""

    def __init__(self, directory: str) -> None:
        self._directory = directory
        self._path = os.path.join(directory, "lock")
        self._descriptor = -1
        # The node that has taken the directory may exit, but its state must not be overwritten even
        # then.
        self._is_given_up = False

    def downtime(self) -> float:
        """Returns the seconds since a node last ran in the directory. Raises OSError."""
        status = find(self._path)
        if status is None or stat.S_ISLNK(status.st_mode):
            return 0
        return time.time() - status.st_mtime

    def touch(self) -> None:
        """Records that the node is still running."""
        # A failure only makes the next run expect missed deletions.
        with contextlib.suppress(OSError):
            os.utime(self._path)

    def acquire(self) -> None:
        """Creates the directory and the lock file if they are missing, and takes the lock. Raises OSError.

        Does nothing if this node holds the lock, unless the lock file has been removed since.
        """
        if self._is_given_up:
            raise DirectoryInUse
        if self.is_held():
            return

        self.release()
        create_directories(self._directory)
        if os.path.islink(self._path):
            os.unlink(self._path)
        self._lock(os.open(self._path, os.O_CREAT | os.O_RDWR | NO_LINKS, FILE_MODE), is_writable=True)

    def acquire_without_writing(self) -> None:
        """Takes the lock in a directory that cannot be written, if it has a lock file. Raises DirectoryInUse."""
        try:
            descriptor = os.open(self._path, os.O_RDONLY | NO_LINKS)
        except OSError:
            return
        self._lock(descriptor, is_writable=False)

    def release(self) -> None:
        """Lets other nodes use the directory."""
        descriptor, self._descriptor = self._descriptor, -1
        if descriptor >= 0:
            os.close(descriptor)

    def is_lost(self) -> bool:
        """Whether another node has made a new lock file. Raises OSError."""
        return find(self._path) is not None and not self.is_held()

    def is_held(self) -> bool:
        """Whether this node has locked the file that is in the directory now. Raises OSError."""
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
            if sys.platform == "linux":
                _add_record_lock(descriptor, fcntl.F_WRLCK if is_writable else fcntl.F_RDLCK)
        except OSError as why:
            # Other errors mean that the file system has no locks.
            if why.errno in (errno.EWOULDBLOCK, errno.EACCES):
                self.release()
                self._is_given_up = True
                raise DirectoryInUse from why


def _add_record_lock(descriptor: int, kind: int) -> None:
    """Excludes Java's `fcntl` lock, which conflicts with `flock` everywhere but on Linux.

    Unlike an ordinary `fcntl` lock, this kind survives if the process opens and closes the file again.
    """
    request = _LOCK_REQUEST.pack(kind)
    try:
        fcntl.fcntl(descriptor, _F_OFD_SETLK, request)
    except BlockingIOError, PermissionError:
        # On SMB, the conflict can be with this node's own `flock`. There, either lock excludes both
        # kinds.
        fcntl.flock(descriptor, fcntl.LOCK_UN)
        fcntl.fcntl(descriptor, _F_OFD_SETLK, request)
