"""Nodes as child processes: this package, and other nodes that the environment names."""

import os
import re
import shlex
import subprocess
import sys
import threading
from typing import IO

from support import NODE

COMMAND = [sys.executable, "-m", "mumbai_gossip"]
ADAPTER = [sys.executable, str(NODE / "adapter.py")]
ENVIRONMENT = {**os.environ, "PYTHONPATH": str(NODE)}
OTHERS = {
    name: shlex.split(os.environ[variable])
    for name, variable in (("rust", "MUMBAI_GOSSIP_RUST"), ("java", "MUMBAI_GOSSIP_JAVA"))
    if variable in os.environ
}


def run(*arguments: str, lines: str = "", command: list[str] = COMMAND) -> subprocess.CompletedProcess[str]:
    """Runs a command to its end."""
    return subprocess.run(
        [*command, *arguments], input=lines, capture_output=True, text=True, timeout=60, env=ENVIRONMENT, check=False
    )


class NodeProcess:
    """A running node. `address` comes from its first line of output."""

    def __init__(self, node_id: str, *arguments: str, command: list[str] = COMMAND, id_flag: bool = True) -> None:
        self.process = subprocess.Popen(
            [*command, "run", *(["--id", node_id] if id_flag else []), *arguments],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
            env=ENVIRONMENT,
        )

        line = _of(self.process.stdout).readline()
        match = re.fullmatch(rf"mumbai-gossip {re.escape(node_id)} listening on (\S+)\n", line)
        if match is None:
            raise AssertionError(f"first line {line!r}, then {_of(self.process.stderr).read()}")
        self.address = match[1]

    def read_log(self, until: str) -> list[str]:
        """The lines of the log up to the first one that contains a text."""
        # At the deadline, the log ends with the process.
        deadline = threading.Timer(20, self.process.kill)
        deadline.start()

        lines: list[str] = []
        for line in _of(self.process.stderr):
            lines.append(line)
            if until in line:
                deadline.cancel()
                return lines
        raise AssertionError(f"{until!r} is not in {lines}")

    def end(self, number: int) -> tuple[int, str]:
        """Sends a signal; returns the exit status and the log."""
        self.process.send_signal(number)
        _, log = self.process.communicate(timeout=20)
        return self.process.returncode, log

    def close(self) -> None:
        """Ends the process if it still runs."""
        if self.process.poll() is None:
            self.process.kill()
        self.process.communicate(timeout=20)


def _of(stream: IO[str] | None) -> IO[str]:
    assert stream is not None
    return stream
