"""The file from which a node continues after a restart.

A state directory holds these files:

- `state.json` is the last snapshot. Each write goes to `state.json.new` first, and replaces it atomically.
- `state.json.invalid`, `state.json.invalid.2` and so on keep files that were damaged in whole or in part.
- `lock` keeps other nodes out.
"""

import contextlib
import errno
import itertools
import os
import time
from collections.abc import Callable, Iterator

from .._protocol.machine import Snapshot
from ..parameters import ConfigError
from . import state_json
from .literal_path import shell_advice
from .state_lock import FILE_MODE, DirectoryInUse, StateLock, create_directories

_DISK_FULL = (errno.ENOSPC, errno.EDQUOT)
_TOUCH_INTERVAL_SECONDS = 60


def _read(path: str) -> bytes | None:
    """None if there is no file."""
    try:
        with open(path, "rb") as file:
            return file.read()
    except FileNotFoundError:
        return None
    except OSError as why:
        raise OSError(f"cannot read {path}: {why.strerror}; check its owner and mode") from why


def _replace(path: str, temporary: str, data: bytes) -> None:
    """Replaces a file atomically and durably. Raises OSError."""
    # Unlink rather than open whatever has the temporary name, because it may be a link to another file.
    with contextlib.suppress(OSError):
        os.unlink(temporary)
    try:
        with open(temporary, "xb", opener=lambda name, flags: os.open(name, flags, FILE_MODE)) as file:
            file.write(data)
            file.flush()
            os.fsync(file.fileno())
        os.replace(temporary, path)
    except OSError:
        # A partial file would keep a full disk full.
        with contextlib.suppress(OSError):
            os.unlink(temporary)
        raise

    # Windows and some network file systems cannot flush a directory, and the file has been replaced either way.
    with contextlib.suppress(OSError):
        directory = os.open(os.path.dirname(path) or ".", os.O_RDONLY)
        try:
            os.fsync(directory)
        finally:
            os.close(directory)


def _warn_if_unexpanded(directory: str, warn: Callable[[str], None]) -> None:
    if advice := shell_advice(directory):
        warn(f"the state directory is literally {directory}{advice}")


def _free_name_for_copy(path: str) -> str:
    names = (f"{path}.invalid" if number == 1 else f"{path}.invalid.{number}" for number in itertools.count(1))
    return next(name for name in names if not os.path.lexists(name))


def _check_recovery(path: str, cause: str, has_other_seed: Callable[[], bool]) -> None:
    """Raises ConfigError if a node that starts without its damaged file would be ready with an empty store."""
    try:
        can_recover = has_other_seed()
    except OSError as why:
        # The name may resolve at the next attempt, so this is no error of the settings.
        raise OSError(f"{path} is damaged: {cause}; recovering from peers needs a seed, but {why}") from why
    if not can_recover:
        raise ConfigError(
            f"{path} is damaged: {cause}; restore it from a backup, add a seed to recover from peers, "
            "or remove it to start with an empty store"
        )


def _check_age(away: float, snapshot: Snapshot, retention: int, warn: Callable[[str], None]) -> None:
    if 1000 * away > retention and not all(entry.deleted for entry in snapshot.entries):
        warn(
            f"this node was down for {away / 3600:.0f} hours, so it may serve keys that were deleted in the meantime "
            "until a peer has synced with it; if no peer remembers a deletion, delete that key again"
        )


@contextlib.contextmanager
def _naming_directory(directory: str) -> Iterator[None]:
    try:
        yield
    except DirectoryInUse as why:
        raise OSError(f"{directory}: {why.strerror}") from why
    except FileExistsError as why:
        raise ConfigError(f"{directory} is not a directory; use another state directory") from why
    except OSError as why:
        raise OSError(f"cannot use {directory}: {why.strerror}; check that the state directory is writable") from why


def _is_writable(directory: str) -> bool:
    """Checks an absolute directory, or else its nearest existing parent."""
    existing = directory
    while not os.path.lexists(existing) and existing != os.path.dirname(existing):
        existing = os.path.dirname(existing)

    if not os.path.isdir(existing):
        # A file is in the way, so this creates nothing and raises the error of a start.
        with _naming_directory(directory):
            create_directories(directory)
    return os.access(existing, os.W_OK | os.X_OK, effective_ids=os.access in os.supports_effective_ids)


def inspect(
    directory: str, cluster: str, retention: int, has_other_seed: Callable[[], bool], warn: Callable[[str], None]
) -> Snapshot | None:
    """The state with which a node would start. Neither changes nor locks the directory."""
    _warn_if_unexpanded(directory, warn)
    path = os.path.join(directory, "state.json")
    lock = os.path.join(directory, "lock")
    is_writable = _is_writable(directory)
    unwritable = f"cannot write to {directory}; check that the state directory and its files are writable"
    if not is_writable or (os.path.exists(lock) and not os.access(lock, os.W_OK)):
        if not os.path.isfile(path):
            raise OSError(unwritable)
        warn(unwritable)

    if (data := _read(path)) is None:
        return None
    try:
        snapshot, damage = state_json.decode(path, data, cluster)
        _check_age(StateLock(directory).downtime(), snapshot, retention, warn)
    except state_json.Damaged as cause:
        _check_recovery(path, str(cause), has_other_seed)
        snapshot, damage = None, f"is damaged, so the node would recover from its peers: {cause}"

    if damage:
        # A node does not start unless it can keep an invalid file under another name.
        if data and not is_writable:
            raise OSError(unwritable)
        warn(f"{path} {damage}")
    return snapshot


class StateFile:
    """`state.json` in a directory of this node. A crash leaves the last complete file."""

    def __init__(self, directory: str, cluster: str, warn: Callable[[str], None]) -> None:
        """Creates a missing directory, and keeps other nodes from using it until `close`.

        `warn` gets a line for each problem. Raises OSError, and ConfigError if the path is that of a file.
        """
        self._path = os.path.join(directory, "state.json")
        self._cluster = cluster
        self._warn = warn
        self._written: Snapshot | None = None
        self.failed_saves = 0
        # Whether `read` has found a damaged file, so that the node must sync with a peer.
        self.was_damaged = False
        # Whether the file is still damaged, and an empty store must not replace it, because the node has not synced.
        self._awaits_sync = False
        self._lock = StateLock(directory)

        _warn_if_unexpanded(directory, warn)
        with _naming_directory(directory):
            create_directories(directory)
            self._downtime = self._lock.downtime()
            try:
                self._lock.acquire()
            except OSError as why:
                if isinstance(why, DirectoryInUse) or not self._may_start_despite(why):
                    raise
                self._lock.acquire_without_writing()
        self._touch()

    def _may_start_despite(self, why: BaseException | None) -> bool:
        """An unwritable directory without a state is probably a wrong path, unless the disk is full."""
        return os.path.isfile(self._path) or (isinstance(why, OSError) and why.errno in _DISK_FULL)

    def _touch(self) -> None:
        self._touched = time.monotonic()
        self._lock.touch()

    def close(self) -> None:
        """Lets other nodes use the directory."""
        self._lock.release()

    def read(self, has_other_seed: Callable[[], bool]) -> Snapshot | None:
        """The last state; None if there is none. A damaged file is renamed if the node has a seed to recover from.

        Invalid entries and members are skipped, and a copy of their file is kept. Raises OSError if the file cannot be
        read. Raises ConfigError if it is damaged and there is no such seed, if it belongs to another cluster, or if it
        has a later format version.
        """
        data = _read(self._path)
        if data is None:
            return None

        try:
            snapshot, skipped = state_json.decode(self._path, data, self._cluster)
        except state_json.Damaged as cause:
            _check_recovery(self._path, str(cause), has_other_seed)
            self._set_aside(data, str(cause))
            self.was_damaged = True
            self._awaits_sync = True
            return None

        if skipped:
            self._keep_copy(data, skipped)
        return snapshot

    def _set_aside(self, data: bytes, cause: str) -> None:
        """Moves a damaged file's content to another name.

        An empty file takes its place, which counts as damaged too, so the next run also waits for a peer. At no moment
        is there no file.
        """
        if not data:
            self._warn(f"{self._path} is damaged; recovering from peers: {cause}")
            return

        copy = _free_name_for_copy(self._path)
        if not self._link_to(copy):
            self._write_copy(copy, data)
        # If this fails, the damaged file serves as well as an empty one.
        with contextlib.suppress(OSError):
            _replace(self._path, self._path + ".new", b"")
        self._warn(f"{self._path} is damaged; renamed it to {copy} and recovering from peers: {cause}")

    def _link_to(self, name: str) -> bool:
        """Tries to give the file a second, private name, which needs no room on the disk."""
        # A symbolic link may lead out of the directory.
        if os.path.islink(self._path):
            return False
        try:
            os.chmod(self._path, FILE_MODE)
            os.link(self._path, name)
        except OSError:
            return False
        return True

    def _write_copy(self, copy: str, data: bytes) -> None:
        try:
            _replace(copy, self._path + ".new", data)
        except OSError as why:
            raise OSError(f"cannot write {copy}: {why.strerror}") from why

    def _keep_copy(self, data: bytes, skipped: str) -> None:
        """Saves a copy of the file, because the next write loses its invalid parts."""
        copy = _free_name_for_copy(self._path)
        self._write_copy(copy, data)
        self._warn(f"{self._path} {skipped}; saved a copy of the file as {copy}")

    def mark_synced(self) -> None:
        """Lets later writes replace a damaged file even if the store is empty."""
        self._awaits_sync = False

    def check_age(self, snapshot: Snapshot, retention: int) -> None:
        """Warns if the node was down for longer than `retention`, in milliseconds, and may have deleted keys."""
        _check_age(self._downtime, snapshot, retention, self._warn)

    def write_first(self, snapshot: Snapshot) -> None:
        """Like `write`, but only warns if the node can usefully run without saving."""
        try:
            self.write(snapshot)
        except OSError as why:
            if not self._may_start_despite(why.__cause__):
                raise
            self._warn(f"{why}; starting anyway and retrying")

    def write(self, snapshot: Snapshot, *, even_if_unchanged: bool = False) -> None:
        """Replaces the file if the state changed; raises OSError."""
        if time.monotonic() - self._touched > _TOUCH_INTERVAL_SECONDS:
            self._touch()
        if snapshot == self._written and not even_if_unchanged:
            return
        if self._awaits_sync and not snapshot.entries:
            return

        data = state_json.encode(snapshot, self._cluster)
        try:
            # The directory may have been removed, and another node may have taken its place.
            self._lock.acquire()
            _replace(self._path, self._path + ".new", data)
        except OSError as why:
            self.failed_saves += 1
            raise OSError(f"cannot write {self._path}: {why.strerror}") from why
        self._written = snapshot
        self._awaits_sync = False
