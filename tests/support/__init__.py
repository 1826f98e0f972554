"""What the system tests share: the binaries under test, ports, waiting, and the reasons to skip a test."""

import os
import random
import shlex
import shutil
import socket
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import pytest

from support.privileges import need_privileges

ROOT = Path(__file__).resolve().parents[2]
TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
NODE = TARGET / "debug/mumbai-gossip"
SUITE = TARGET / "debug/mumbai-conformance"
JAR = ROOT / "java-node/target/mumbai-gossip.jar"
LANGUAGES = ("rust", "java", "python")

# Seconds to wait for an event. It is generous, so that a busy machine makes a test slower but not wrong.
PATIENCE = 40.0
# Seconds after which a command counts as hung. Some commands compile first.
COMMAND_TIMEOUT = 900.0

_BUILD_COMMANDS = {
    NODE: "cargo build -p mumbai-gossip",
    SUITE: "cargo build -p conformance",
    JAR: "mvn -f java-node/pom.xml package -DskipTests",
}


def require(*programs: str) -> None:
    """Skips the test unless all of these programs are on PATH."""
    if missing := [program for program in programs if shutil.which(program) is None]:
        pytest.skip(f"not installed: {', '.join(missing)}")


def require_root() -> None:
    """Skips the test unless it runs as root."""
    need_privileges()
    if os.geteuid() != 0:
        pytest.skip("needs root")


def built(artifact: Path) -> str:
    """Returns the path of NODE, SUITE or JAR, and fails the test if it has not been built."""
    if not artifact.exists():
        pytest.fail(f"{artifact} does not exist; run `{_BUILD_COMMANDS[artifact]}` first", pytrace=False)
    return str(artifact)


def node_commands() -> dict[str, list[str]]:
    """Returns the command line of each reference node, by language."""
    java = f"{os.environ['JAVA_HOME']}/bin/java" if os.environ.get("JAVA_HOME") else "java"
    require(java)
    return {
        "rust": [built(NODE)],
        "java": [java, "-XX:TieredStopAtLevel=1", "-jar", built(JAR)],
        "python": ["env", f"PYTHONPATH={ROOT / 'python-node'}", sys.executable, "-m", "mumbai_gossip"],
    }


def run(
    *command: object, status: int | None = 0, cwd: Path | None = None, **variables: str
) -> subprocess.CompletedProcess[str]:
    """Runs a command with extra environment variables, and fails the test unless it exits with the given status.

    Pass `status=None` to accept any status.
    """
    result = subprocess.run(
        list(map(str, command)), cwd=cwd, env=os.environ | variables, stdin=subprocess.DEVNULL,
        capture_output=True, text=True, timeout=COMMAND_TIMEOUT, check=False,
    )  # fmt: skip
    if status is not None and result.returncode != status:
        output = f"{result.stdout[-4000:]}\n{result.stderr[-4000:]}"
        raise AssertionError(f"{shlex.join(result.args)} exited with {result.returncode}, not {status}:\n{output}")
    return result


def copy_sources(destination: Path) -> Path:
    """Copies the working tree with its uncommitted changes, but without the files that git ignores."""
    names = run("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", cwd=ROOT).stdout
    for name in names.split("\0"):
        if (ROOT / name).is_file():
            (destination / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, destination / name, follow_symlinks=False)
    return destination


# These ports lie below the suite's range, because the suite could otherwise take the port of a
# node that a test has just stopped.
TEST_PORTS = range(10_000, 20_000)
# Each pytest worker has its own ports, because a port looks free until its node has started.
_WORKER = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
_WORKER_COUNT = int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))
_OWN_PORTS = TEST_PORTS[_WORKER::_WORKER_COUNT]
_PORTS = iter(random.sample(_OWN_PORTS, len(_OWN_PORTS)))


def free_port() -> int:
    """Returns a port that is free for both TCP and UDP, and that this process has not handed out before.

    The port is below the ephemeral range, because a client could otherwise take it while an agent is restarting.
    """
    for port in _PORTS:
        with socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp, suppress(OSError):
            for probe in (tcp, udp):
                probe.bind(("127.0.0.1", port))
            return port
    raise AssertionError(f"no free port between {TEST_PORTS[0]} and {TEST_PORTS[-1]}")


def get(url: str) -> str:
    """Returns the body of a successful GET request."""
    with urllib.request.urlopen(url, timeout=3) as response:
        text: str = response.read().decode()
        return text


def wait_until(what: str, condition: Callable[[], object], patience: float = PATIENCE) -> None:
    """Polls until the condition is true. Connection errors and incomplete responses count as "not yet"."""
    deadline = time.monotonic() + patience
    while time.monotonic() < deadline:
        with suppress(OSError, ValueError):
            if condition():
                return
        time.sleep(0.05)
    raise AssertionError(f"not within {patience:.0f} s: {what}")
