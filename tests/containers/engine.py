"""A Podman installation of one test's own, with its own storage, networks and firewall rules."""

import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from support import ROOT, SUITE, run, wait_until
from support.namespaces import run_isolated

# Seconds to wait for an event. A busy machine can take many seconds to start one container.
PATIENCE = 120.0

# crun refuses hybrid cgroups, Podman's default limits can exceed the host's, and systemd is out of reach.
_CONTAINERS_CONF = """
[containers]
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
log_driver = "k8s-file"
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
[network]
network_backend = "netavark"
network_config_dir = "/var/lib/containers/networks"
"""


class Engine:
    """Runs commands in a directory, inside namespaces that have no route to any other network."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def shell(self, script: str, status: int | None = 0) -> str:
        """Runs a script that stops at its first error, and returns its standard output and standard error."""
        result = run("bash", "-e", "-c", script, status=status, cwd=self.directory)
        return result.stdout + result.stderr

    def start(self, command: str, log: str) -> subprocess.Popen[bytes]:
        """Starts a command in the background. The command ends with the namespaces at the latest."""
        with (self.directory / log).open("ab") as file:
            return subprocess.Popen(
                ["env", "--default-signal=INT", "bash", "-c", f"exec {command}"],
                cwd=self.directory, stdin=subprocess.DEVNULL, stdout=file, stderr=file,
            )  # fmt: skip

    def succeeds(self, command: str) -> bool:
        """Returns whether a command exits with status 0."""
        return run("bash", "-c", command, status=None, cwd=self.directory).returncode == 0

    def wait_until(self, what: str, command: str) -> None:
        """Repeats a command until it succeeds."""
        wait_until(what, lambda: self.succeeds(command) or time.sleep(0.5), PATIENCE)

    def build(self, tag: str, context: Path) -> None:
        """Builds an image from a directory with a Containerfile."""
        run("podman", "build", "--pull-never", "--layers=false", "--tag", tag, context)

    def running(self) -> list[str]:
        """Returns the command of each running container."""
        return run("podman", "ps", "--no-trunc", "--format", "{{.Command}}").stdout.splitlines()

    def serve_docker_clients(self) -> None:
        """Offers Docker's API at the socket in DOCKER_HOST."""
        self.start(f"podman system service --time 0 {os.environ['DOCKER_HOST']}", "service.log")
        self.wait_until("Podman serves its API", f"podman --url {os.environ['DOCKER_HOST']} version")


def manual(page: str, words: str) -> str:
    """Returns the one shell block of a page that contains these words."""
    blocks = re.findall(r"```sh\n(.*?)```", (ROOT / page).read_text(), re.DOTALL)
    [block] = [block for block in blocks if words in block]
    return str(block).strip()


def with_engine(scenario: Callable[..., None], *arguments: object) -> None:
    """Calls a module-level function with an engine and the other arguments."""
    with tempfile.TemporaryDirectory() as directory:
        run_isolated(_as_first_process, scenario, arguments, Path(directory))


def _as_first_process(scenario: Callable[..., None], arguments: tuple[object, ...], directory: Path) -> None:
    # Podman's monitors are orphans, which the first process of the namespace has to reap.
    child = os.fork()
    while child:
        process, status = os.wait()
        if process == child:
            sys.exit(os.waitstatus_to_exitcode(status))
    _isolate_podman(directory)
    try:
        scenario(Engine(directory), *arguments)
    finally:
        # The namespaces would end the containers too, but would leave their cgroups behind.
        run("podman", "rm", "--all", "--force", "--time", "0", status=None)
        for log in sorted(directory.glob("*.log")):
            print(f"--- {log.name}\n{log.read_text(errors='replace')[-2000:]}")


def _isolate_podman(directory: Path) -> None:
    (directory / "storage").mkdir()
    Path("/var/lib/containers").mkdir(exist_ok=True)
    run("mount", "--bind", directory / "storage", "/var/lib/containers")
    # Podman keeps its locks there.
    run("mount", "-t", "tmpfs", "tmpfs", "/dev/shm")
    (directory / "containers.conf").write_text(_CONTAINERS_CONF)
    for name in ("CONTAINER_HOST", "CONTAINER_CONNECTION", "CONTAINERS_STORAGE_CONF", "DOCKER_CONTEXT"):
        os.environ.pop(name, None)
    os.environ.update(
        CONTAINERS_CONF=str(directory / "containers.conf"),
        DOCKER_HOST="unix:///run/podman.sock",
        NO_COLOR="1",
        PATH=f"{SUITE.parent}{os.pathsep}{os.environ['PATH']}",
        XDG_CACHE_HOME=str(directory / "cache"),
    )
