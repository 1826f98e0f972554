"""Clusters of processes. Each process runs one node and exchanges lines with this program:

    set KEY VALUE, register KEY VALUE, delete KEY     writes
    watch                                             from now on, reports also changes of entries
    entries                                           answers `entries KEY=VALUE ...`
    record                                            from now on, notes when each new value (up to a colon) arrives
    arrivals                                          answers `arrivals VALUE=TIME ...`, and forgets them
    collect                                           frees unused memory
    load                                              reports `loaded TIME` once the node is ready (not memberlist)

It reports `member ID STATE TIME` and `entry KEY TIME`, in microseconds since 1970, and ends with its input.
It uses the key file in BENCHMARK_KEY_FILE and, except for memberlist, the state directory in BENCHMARK_STATE_DIR.
chitchat has only `set`, `entries`, `record` and `arrivals`, and reads neither variable.
"""

from __future__ import annotations

import os
import select
import subprocess
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from statistics import fmean
from typing import NamedTuple

import network
from kinds import Failure, Kind

TIME_LIMIT = 60
"""Seconds to wait for answers and reports."""
START_LIMIT = 240
"""Seconds to wait for all nodes to start and to find each other: fifty JVMs need their time."""
COMPILER_THREADS = ("C1 CompilerThre", "C2 CompilerThre")
"""The names of a JVM's JIT compiler threads, which Linux cuts to 15 characters."""


class Report(NamedTuple):
    """What a node reported at a time, in seconds since 1970."""

    node: str
    time: float


class Usage(NamedTuple):
    """Per node: CPU seconds per minute without and of the JIT compiler, resident MB, and bytes sent per second."""

    cpu: float
    jit: float
    memory: float
    traffic: float


class Node:
    """One process."""

    def __init__(self, command: list[str], node_id: str, receive: Callable[[Node, str | None], None]) -> None:
        self.id = node_id
        # In a group of their own, nodes do not get the signal of Ctrl-C.
        pipe = subprocess.PIPE
        self.process = subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True, process_group=0)
        self._input = select.poll()
        self._input.register(self.process.stdin or 0, select.POLLOUT)
        self._receive = receive
        threading.Thread(target=self._read, daemon=True).start()

    def _read(self) -> None:
        assert self.process.stdout
        for line in self.process.stdout:
            self._receive(self, line)
        self._receive(self, None)

    def tell(self, command: str) -> None:
        """Sends a command. Waits while the node is too busy to read it."""
        assert self.process.stdin
        if not self._input.poll(TIME_LIMIT * 1000):
            raise Failure(f"{self.id} has read no commands for {TIME_LIMIT} s")
        try:
            os.write(self.process.stdin.fileno(), f"{command}\n".encode())
        except BrokenPipeError:
            raise Failure(f"{self.id} ended") from None

    def processor_time(self) -> float:
        """Seconds since its start."""
        # This is the id of the process's CPU clock, as clock_getcpuclockid(3) computes it. /proc
        # counts in steps of 10 ms, which is too coarse for a run of a few seconds.
        return time.clock_gettime(~self.process.pid << 3 | 2)

    def compiler_time(self) -> float:
        """The part of `processor_time` that a JVM's JIT compiler has used."""
        nanoseconds = 0
        for thread in Path(f"/proc/{self.process.pid}/task").iterdir():
            # Other threads can exit meanwhile.
            with suppress(FileNotFoundError, ProcessLookupError):
                if (thread / "comm").read_text().strip() in COMPILER_THREADS:
                    nanoseconds += int((thread / "schedstat").read_text().split()[0])
        return nanoseconds / 1e9

    def written(self) -> int:
        """Bytes that it has written to files and pipes since its start. Datagrams do not count."""
        fields = dict(line.split(": ") for line in Path(f"/proc/{self.process.pid}/io").read_text().splitlines())
        return int(fields["wchar"])

    def memory(self) -> float:
        """Resident memory in MB."""
        # Other files of /proc are up to a quarter MB behind.
        for line in Path(f"/proc/{self.process.pid}/smaps_rollup").read_text().splitlines():
            if line.startswith("Rss:"):
                return int(line.split()[1]) * 1024 / 1e6
        raise Failure(f"{self.id} ended")


class Cluster:
    """Nodes of one kind on ports of their own, from `first_port` on. The first nodes run on `hosts`, if any."""

    def __init__(self, kind: Kind, first_port: int, hosts: Sequence[network.Host] = ()) -> None:
        self.kind = kind
        self.nodes: list[Node] = []
        """Those that run."""
        self.reports: dict[str, list[Report]] = defaultdict(list)
        """By what the nodes report, such as `member rust-3 DEAD`."""
        self._first_port = first_port
        self._hosts = defaultdict(lambda: network.LOOPBACK, enumerate(hosts))
        self._started = 0
        self._unmeasured: list[Node] = []
        self._answers: dict[str, str] = {}
        self._ended: str | None = None
        self._changed = threading.Condition()

    def __enter__(self) -> Cluster:
        return self

    def __exit__(self, *_: object) -> None:
        for node in self.nodes.copy():
            self.kill(node)

    def start(self, count: int, environment: Sequence[str] = (), other_kind: Kind | None = None) -> None:
        """Starts nodes and waits until all nodes list each other.

        `environment` has items such as `NAME=value`. The CPU time and memory of an `other_kind` do not count.
        """
        kind = other_kind or self.kind
        old = self.nodes.copy()
        seed = [self._hosts[0].address, str(self._first_port)]
        for number in range(self._started, self._started + count):
            node_id = f"{self.kind.name}-{number}"
            host = self._hosts[number]
            arguments = [node_id, host.address, str(self._first_port + number), *seed]
            command = [*host.enter, "env", *environment, *kind.command, *arguments]
            self.nodes.append(Node(command, node_id, self._receive))
        self._started += count
        new = self.nodes[len(old) :]
        if other_kind:
            self._unmeasured += new
        deadline = time.monotonic() + START_LIMIT
        for node in self.nodes:
            observers = [other for other in (new if node in old else self.nodes) if other is not node]
            limit = deadline - time.monotonic()
            if self.everywhere(f"member {node.id} ALIVE", observers, limit=limit) is None:
                raise Failure(f"{node.id} is not a member everywhere after {START_LIMIT} s")

    def kill(self, node: Node) -> None:
        """Ends a process without any notice."""
        self.nodes.remove(node)
        node.process.kill()
        node.process.wait()

    def everywhere(
        self, report: str, observers: Sequence[Node], *, since: float = 0, limit: float = TIME_LIMIT
    ) -> float | None:
        """Waits until these nodes have made a report after a time.

        Returns when the last of them did, or None if one did not.
        """
        times: dict[str, float] = {}

        def is_complete() -> bool:
            times.clear()
            for node, at in self.reports[report]:
                if at > since:
                    times.setdefault(node, at)
            return all(node.id in times for node in observers)

        if not self._wait(is_complete, limit):
            return None
        return max((times[node.id] for node in observers), default=time.time())

    def entries(self, nodes: Sequence[Node]) -> dict[Node, dict[str, str]]:
        """The entries that these nodes hold. Nodes that do not answer in time are missing."""
        return self.ask("entries", nodes)

    def ask(self, question: str, nodes: Sequence[Node]) -> dict[Node, dict[str, str]]:
        """The answers to `entries` or `arrivals`, from the nodes that answer in time."""
        for node in nodes:
            self._answers.pop(node.id, None)
            node.tell(question)
        self._wait(lambda: all(node.id in self._answers for node in nodes), TIME_LIMIT)
        answers = {node: self._answers.get(node.id) for node in nodes}
        return {
            node: dict(entry.split("=", 1) for entry in answer.split())
            for node, answer in answers.items() if answer is not None
        }

    def usage(self, action: Callable[[], None]) -> Usage:
        """What the nodes use during an action."""
        began, used, traffic = time.monotonic(), self._processor_time(), network.traffic()
        jit = self._compiler_time()
        action()

        seconds = time.monotonic() - began
        used, traffic = self._processor_time() - used, network.traffic() - traffic
        jit = self._compiler_time() - jit
        minutes = seconds / 60
        return Usage((used - jit) / minutes, jit / minutes, self.memory(), traffic / seconds / len(self.nodes))

    def memory(self) -> float:
        """Mean resident memory of a node in MB."""
        return fmean(node.memory() for node in self.nodes if node not in self._unmeasured)

    def _processor_time(self) -> float:
        return fmean(node.processor_time() for node in self.nodes if node not in self._unmeasured)

    def _compiler_time(self) -> float:
        return fmean(node.compiler_time() for node in self.nodes if node not in self._unmeasured)

    def _wait(self, holds: Callable[[], bool], limit: float) -> bool:
        with self._changed:
            self._changed.wait_for(lambda: self._ended or holds(), limit)
            if self._ended:
                raise Failure(f"{self._ended} ended")
            return holds()

    def _receive(self, node: Node, line: str | None) -> None:
        with self._changed:
            if line is None:
                if node in self.nodes:
                    self._ended = node.id
            elif line.startswith(("entries", "arrivals")):
                self._answers[node.id] = line.partition(" ")[2]
            else:
                text, _, microseconds = line.rpartition(" ")
                self.reports[text].append(Report(node.id, int(microseconds) / 1e6))
            self._changed.notify_all()
