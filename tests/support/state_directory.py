"""A node process with a state directory, and the files that such a directory can hold."""

import json
import os
import re
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from support import NODE, PATIENCE, built, wait_until


@dataclass(frozen=True)
class Link:
    """A symbolic link."""

    target: str


@dataclass(frozen=True)
class Directory:
    """A directory in place of a file, which not even root can read or replace."""


@dataclass(frozen=True)
class Aged:
    """An empty file that was last changed some time ago."""

    hours: int


type File = str | bytes | Link | Directory | Aged


def write_files(directory: Path, files: Mapping[str, File]) -> None:
    for name, file in files.items():
        path = directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        match file:
            case str():
                path.write_text(file, "utf-8", newline="")
            case bytes():
                path.write_bytes(file)
            case Link(target):
                path.symlink_to(target)
            case Directory():
                path.mkdir()
            case Aged(hours):
                path.touch()
                changed = time.time() - hours * 3600
                os.utime(path, (changed, changed))


def has_file(path: Path, file: File) -> bool:
    match file:
        case str() | bytes():
            return path.read_bytes() == (file.encode() if isinstance(file, str) else file)
        case Link(target):
            return path.readlink() == Path(target)
        case Directory():
            return path.is_dir()
        case Aged(hours):
            return round((time.time() - path.stat().st_mtime) / 3600) == hours


class Node:
    """Runs a node on `directory`, in the working directory `scratch`, which also gets its output."""

    def __init__(self, command: Sequence[str], directory: Path, scratch: Path, flags: Sequence[str] = ()) -> None:
        self.directory = directory
        self.scratch = scratch
        outputs = Path(tempfile.mkdtemp(dir=scratch))
        self._output = outputs / "output"
        self._log = outputs / "log"

        arguments = [*command, "run", "--id=a", "--log=warn", f"--state-dir={directory}", *flags]
        with self._output.open("w") as output, self._log.open("w") as log:
            # Without a umask, only the node itself can make its files private.
            self.process = subprocess.Popen(arguments, stdout=output, stderr=log, cwd=scratch, umask=0)

    def has_started(self) -> bool:
        """Waits until the node listens or has exited."""
        wait_until("the node starts or exits", lambda: self.address or self.process.poll() is not None)
        return self.address is not None

    @property
    def address(self) -> str | None:
        found = re.search(r"listening on (\S+)\n", self._output.read_text())
        return found[1] if found else None

    def log(self) -> str:
        return self._log.read_text()

    def stop(self) -> int:
        """Stops the node unless it has exited, and returns its exit status."""
        self.process.terminate()
        return self.process.wait(PATIENCE)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def wait_for_snapshot(self, text: str) -> None:
        wait_until(f"the snapshot has {text}", lambda: text in (self.directory / "state.json").read_text())

    @contextmanager
    def fault(self, calls: str) -> Iterator[None]:
        """Makes calls hang or fail, as `faulty_disk.c` describes."""
        file = self.scratch / "fault"
        file.write_text(calls)
        yield
        file.unlink()


def saved_entries(directory: Path) -> dict[str, object]:
    """Returns the values that the next start would restore."""
    if any(directory.glob("journal.*")):
        # A Rust node takes the least time to replay the journals into a snapshot.
        leftovers = shutil.ignore_patterns("state.json.new")
        directory = shutil.copytree(directory, directory.with_name("copy"), symlinks=True, ignore=leftovers)
        state = json.loads((directory / "state.json").read_text())
        # The copy must not join the original's peers.
        (directory / "state.json").write_text(json.dumps(state | {"members": []}))
        reader = Node([built(NODE)], directory, directory.parent)
        assert reader.has_started(), reader.log()
        reader.stop()

    entries = json.loads((directory / "state.json").read_text())["entries"]
    return {key: entry["value"] for key, entry in entries.items() if not entry.get("deleted")}
