"""The changes that a node makes in its state directory, and a dry run of them for `validate`."""

from __future__ import annotations

import contextlib
import errno
import os

_NO_LINKS = getattr(os, "O_NOFOLLOW", 0)


class Disk:
    """Changes files. The methods raise OSError."""

    def describe(self, done: str, planned: str) -> str:
        """Chooses the words for a change."""
        return done

    def make_directory(self, path: str) -> None:
        """Creates a directory and its parents, unless they exist."""
        os.makedirs(path, exist_ok=True)

    def open_lock(self, path: str) -> int:
        """Returns the descriptor of a lock file, without creating any file through a link."""
        if os.path.islink(path):
            os.unlink(path)
        return os.open(path, os.O_CREAT | os.O_RDWR | _NO_LINKS, 0o666)

    def open_lock_for_reading(self, path: str) -> int:
        """Returns the descriptor of a lock file that cannot be written, or -1."""
        try:
            return os.open(path, os.O_RDONLY | _NO_LINKS)
        except OSError:
            return -1

    def touch(self, path: str) -> None:
        """Sets the time of a file."""
        os.utime(path)

    def rename(self, path: str, target: str) -> None:
        """Renames a file within its directory."""
        os.replace(path, target)

    def replace(self, path: str, temporary: str, data: bytes) -> None:
        """Replaces a file atomically and durably."""
        # Unlink rather than open whatever has the temporary name, because it may be a link to another file.
        with contextlib.suppress(OSError):
            os.unlink(temporary)
        with open(temporary, "xb") as file:
            file.write(data)
            file.flush()
            os.fsync(file.fileno())
        os.replace(temporary, path)
        # Windows and some network file systems cannot flush a directory, and the file has been replaced either way.
        with contextlib.suppress(OSError):
            directory = os.open(os.path.dirname(path) or ".", os.O_RDONLY)
            try:
                os.fsync(directory)
            finally:
                os.close(directory)


class DryRun(Disk):
    """Raises the errors that the changes would raise, but changes and locks nothing."""

    def describe(self, done: str, planned: str) -> str:
        """Says that the change has not been made."""
        return planned

    def make_directory(self, path: str) -> None:
        """Checks that the directory exists or can be created."""
        if not os.path.isdir(path):
            if not path or os.path.lexists(path):
                raise _error(errno.EEXIST if path else errno.ENOENT)
            _check_creation(path)

    def open_lock(self, path: str) -> int:
        """Checks that the lock file can be written."""
        if os.path.islink(path) or not os.path.exists(path):
            _check_creation(path)
        else:
            os.close(os.open(path, os.O_RDWR))
        return -1

    def open_lock_for_reading(self, path: str) -> int:
        """Leaves the lock to a running node."""
        return -1

    def touch(self, path: str) -> None:
        """Keeps the time, which says when a node last ran."""

    def rename(self, path: str, target: str) -> None:
        """Checks that a file can get this name."""
        _check_creation(target)
        if _is_directory(target):
            raise _error(errno.EISDIR)

    def replace(self, path: str, temporary: str, data: bytes) -> None:
        """Checks that the file can be written, and that the disk is not full."""
        if _is_directory(temporary):
            raise _error(errno.EEXIST)
        self.rename(temporary, path)
        if os.name == "posix":
            disk = os.statvfs(_existing_parent(path))
            # Some file systems report no size, and some keep blocks for root.
            if disk.f_blocks and not (disk.f_bfree if os.geteuid() == 0 else disk.f_bavail):
                raise _error(errno.ENOSPC)


def _error(number: int) -> OSError:
    return OSError(number, os.strerror(number))


def _is_directory(path: str) -> bool:
    return os.path.isdir(path) and not os.path.islink(path)


def _existing_parent(path: str) -> str:
    parent = os.path.dirname(path)
    return parent if parent == path or os.path.lexists(parent) else _existing_parent(parent)


def _check_creation(path: str) -> None:
    """Raises what creating this path and its missing parents would raise."""
    with contextlib.suppress(FileNotFoundError):
        os.lstat(path)
    parent = _existing_parent(path)
    # This fails for a dangling link.
    os.stat(parent)
    if os.name == "posix" and os.statvfs(parent).f_flag & os.ST_RDONLY:
        raise _error(errno.EROFS)
    if not os.access(parent, os.W_OK | os.X_OK, effective_ids=os.access in os.supports_effective_ids):
        raise _error(errno.EACCES)
