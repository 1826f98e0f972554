"""The releases, with their source trees and binaries. `python -m support.releases` builds them.

Each release is built once from the git history, into ~/.cache/mumbai-compatibility or the directory in COMPAT_CACHE.
"""

from __future__ import annotations

import fcntl
import os
import re
import shutil
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

from support import JAR, NODE, ROOT, SUITE

# Oldest first. To add a release, add its commit here.
COMMITS = (
    "217b640e8a2a814a1bad42373f82d950b6d4df47",
    "a2bc8c207edf5663b2125d292bbfb14b3a310c57",
    "a638fadb82ac8918290b327d59ad6a5fe3db65b5",
    "eda15fc403eb61758deb896ef8bda3f3f435ba08",
)

_USER_CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
CACHE = Path(os.environ.get("COMPAT_CACHE") or _USER_CACHE / "mumbai-compatibility").absolute()


@dataclass(frozen=True)
class Version:
    """A release or the checkout."""

    name: str
    source: Path
    node: Path
    suite: Path
    jar: Path

    def __str__(self) -> str:
        return self.name

    def read(self, path: str) -> str:
        """Returns the text of a file in the source tree."""
        return (self.source / path).read_text()

    def code_blocks(self, path: str, language: str) -> list[str]:
        """Returns the code blocks in one language from a page of the manual."""
        return re.findall(rf"^```{language}\n(.*?)^```", self.read(path), re.MULTILINE | re.DOTALL)

    def command(self, language: str) -> list[str]:
        """Returns the command line of a reference node."""
        return {
            "rust": [str(self.node)],
            "java": [*java(), "-jar", str(self.jar)],
            "python": [*self.python(), "-m", "mumbai_gossip"],
        }[language]

    def python(self) -> list[str]:
        """Returns the command line of an interpreter that imports this version of the Python library."""
        return ["env", f"PYTHONPATH={self.source / 'python-node'}", sys.executable]


def java() -> list[str]:
    """Returns the command line of a JVM that starts quickly."""
    return ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]


def _cached(commit: str) -> Version:
    source = CACHE / commit
    jar = source / "java-node/target/mumbai-gossip.jar"
    return Version(commit[:7], source, source / "bin" / NODE.name, source / "bin" / SUITE.name, jar)


CHECKOUT = Version("checkout", ROOT, NODE, SUITE, JAR)
RELEASES = tuple(map(_cached, COMMITS))
FIRST = RELEASES[0]


def _build(release: Version, target: Path) -> None:
    print(f"building release {release} in {release.source}; this takes a few minutes", file=sys.stderr, flush=True)
    archive = subprocess.run(["git", "archive", release.name], cwd=ROOT, stdout=subprocess.PIPE, check=False)
    if archive.returncode:
        sys.exit(f"release {release} is not in this clone; run `git fetch --unshallow`")
    shutil.rmtree(release.source, ignore_errors=True)
    release.node.parent.mkdir(parents=True)
    # The releases share one target directory, so their files must be newer than the previous build.
    subprocess.run(["tar", "--extract", "--touch"], cwd=release.source, input=archive.stdout, check=True)
    cargo = ["cargo", "build", "--quiet", "--target-dir", str(target), "-p", "mumbai-gossip", "-p", "conformance"]
    subprocess.run(cargo, cwd=release.source, check=True)
    for binary in (release.node, release.suite):
        shutil.copy(target / "debug" / binary.name, binary)
    # This also compiles the release's tests, which later run against the checkout.
    maven = ["mvn", "--quiet", "--batch-mode", "package", "-DskipTests"]
    subprocess.run(maven, cwd=release.source / "java-node", check=True)


def build_missing() -> None:
    """Builds the releases that are not in the cache. If several processes call this, one builds and the rest wait."""
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / "lock").open("w") as lock, tempfile.TemporaryDirectory(dir=CACHE) as target:
        fcntl.flock(lock, fcntl.LOCK_EX)
        for release in RELEASES:
            complete = release.source / "bin/complete"
            if not complete.exists():
                _build(release, Path(target))
                complete.touch()


if __name__ == "__main__":
    build_missing()
