#!/usr/bin/env python3
"""Lists the releases and says where their binaries are. Run it to build the releases.

Each release is built once, from the history of the repository, into ~/.cache/mumbai-compatibility or the directory in COMPAT_CACHE.
"""

from __future__ import annotations

import fcntl
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple

# Oldest first. To add a release, add its commit here.
COMMITS = (
    "217b640e8a2a814a1bad42373f82d950b6d4df47",
    "a2bc8c207edf5663b2125d292bbfb14b3a310c57",
)

ROOT = Path(__file__).resolve().parent.parent
TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
CACHE = Path(os.environ.get("COMPAT_CACHE") or Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "mumbai-compatibility").absolute()


def git(*arguments: str) -> str:
    return subprocess.run(["git", *arguments], cwd=ROOT, check=True, capture_output=True, text=True).stdout


class Release(NamedTuple):
    """The binaries of one version, and the directory of its Python package."""

    name: str
    rust: Path
    suite: Path
    jar: Path
    python: Path

    def read(self, path: str) -> str:
        """Returns the text that a file of the repository had in the release."""
        return git("show", f"{self.name}:{path}")


def _cached(commit: str) -> Release:
    directory = CACHE / commit[:7]
    return Release(commit[:7], *(directory / name for name in ("mumbai-gossip", "mumbai-conformance", "mumbai-gossip.jar", "python-node")))


NEW = Release(
    "new", TARGET / "debug/mumbai-gossip", TARGET / "debug/mumbai-conformance", ROOT / "java-node/target/mumbai-gossip.jar", ROOT / "python-node"
)
RELEASES = tuple(map(_cached, COMMITS))
FIRST = RELEASES[0]


def build(release: Release) -> None:
    directory = release.rust.parent
    print(f"building release {release.name} into {directory}; this takes some minutes, once", file=sys.stderr, flush=True)
    directory.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=CACHE) as temporary:
        source = Path(temporary)
        archive = subprocess.run(["git", "archive", release.name], cwd=ROOT, check=True, stdout=subprocess.PIPE).stdout
        subprocess.run(["tar", "-x"], cwd=source, check=True, input=archive)
        subprocess.run(["cargo", "build", "--quiet", "--target-dir", "target", "-p", "mumbai-gossip", "-p", "conformance"], cwd=source, check=True)
        subprocess.run(["mvn", "--quiet", "--batch-mode", "package", "-DskipTests"], cwd=source / "java-node", check=True)
        for path in ("target/debug/mumbai-gossip", "target/debug/mumbai-conformance", "java-node/target/mumbai-gossip.jar"):
            shutil.copy(source / path, directory)
        shutil.copytree(source / "python-node", release.python, dirs_exist_ok=True)


def provide_releases() -> None:
    """Builds the releases that are not in the cache. If several processes call this, one builds and the rest wait."""
    for commit in COMMITS:
        if subprocess.run(["git", "cat-file", "-e", commit], cwd=ROOT, capture_output=True, check=False).returncode:
            sys.exit(f"release {commit[:7]} is not in this clone: run `git fetch --unshallow`")
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        for release in RELEASES:
            complete = release.rust.with_name("complete")
            if not complete.exists():
                build(release)
                complete.touch()


if __name__ == "__main__":
    provide_releases()
