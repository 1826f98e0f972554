"""The figures `load` and `rate` of measure.py: what steady writes deliver, and at what cost.

A write is *delivered* to a peer that sees its value. Its *lag* is the time until the peer holds
that value or a later value of the same key.
"""

import bisect
import gc
import math
import os
import secrets
import statistics
import tempfile
import time
from argparse import Namespace
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import network
import receive_buffers
from cluster import TIME_LIMIT, Cluster
from kinds import KINDS, Failure, Kind, find

LAG_LIMIT = 3
"""Seconds for which the writes of a run may take to arrive. A longer lag counts as infinite."""
SUSTAINED_LAG = 100
"""Milliseconds within which 99% of the writes must arrive for a rate to count as sustained."""
FIRST_PORT = 20_000
SERVICE = ["Delivered", "Median lag", "99th percentile"]


class Run(NamedTuple):
    """The results of one run. Lags are in milliseconds, and memory is in MB."""

    rate: float
    delivered: float
    median_lag: float
    tail_lag: float
    cpu: float
    jit: float
    traffic: float
    first_memory: float
    memory: float
    busy: float
    """The share of the machine's CPU time that any process used, including this script."""


def idle_seconds() -> float:
    """How long the average core has been idle since the machine started."""
    return float(Path("/proc/uptime").read_text().split()[1]) / (os.cpu_count() or 1)


class Writer:
    """Makes the nodes take turns to write."""

    def __init__(self, cluster: Cluster, rate: int, keys: int, value_size: int) -> None:
        self.cluster, self.rate, self.value_size = cluster, rate, value_size
        self.keys = keys * len(cluster.nodes)
        self.first_memory = cluster.memory()
        self.sent: list[float] = []
        # For each node and key, the values that have arrived and their times, in ascending order.
        self.arrived: list[dict[int, list[tuple[int, float]]]] = [defaultdict(list) for _ in cluster.nodes]
        for node in cluster.nodes:
            node.tell("record")

    def value(self, number: int) -> str:
        """A write's serial number, padded to the value size with a colon and random Base64 characters."""
        text, size = str(number), self.value_size
        return text if len(text) >= size else f"{text}:{secrets.token_urlsafe(size)}"[:size]

    def write(self, seconds: float) -> None:
        """Sends the writes that are due every 5 ms. Takes longer if a node stops reading them."""
        nodes, began, first = self.cluster.nodes, time.monotonic(), len(self.sent)
        end = first + math.ceil(seconds * self.rate)
        while len(self.sent) < end:
            time.sleep(0.005)
            due = range(len(self.sent), min(end, first + int((time.monotonic() - began) * self.rate)))
            self.sent += [time.time()] * len(due)
            for offset in range(min(len(nodes), len(due))):
                node = nodes[due[offset] % len(nodes)]
                numbers = due[offset :: len(nodes)]
                node.tell("\n".join(f"set {node.id}/{n % self.keys // len(nodes)} {self.value(n)}" for n in numbers))

    def fill(self) -> None:
        """Writes every key, and waits until every node holds them all."""
        self.write(max(0, self.keys - len(self.sent)) / self.rate)
        nodes, deadline = self.cluster.nodes, time.monotonic() + TIME_LIMIT
        while sum(map(len, self.cluster.entries(nodes).values())) < self.keys * len(nodes):
            if time.monotonic() > deadline:
                raise Failure(f"the stores were not full after {TIME_LIMIT} s; start with a lower --rate")
            time.sleep(1)
        self.collect()

    def collect(self) -> None:
        """Fetches the arrivals that the nodes have recorded, which frees their memory."""
        answers = self.cluster.ask("arrivals", self.cluster.nodes)
        for node, arrived in zip(self.cluster.nodes, self.arrived, strict=True):
            if node not in answers:
                raise Failure(f"{node.id} did not list its arrivals")
            for value, microseconds in answers[node].items():
                bisect.insort(arrived[int(value) % self.keys], (int(value), int(microseconds) / 1e6))

    def outcomes(self, writes: range) -> Iterator[tuple[bool, float]]:
        """For each write and each peer of its writer, whether it was delivered, and its lag."""
        for index, arrived in enumerate(self.arrived):
            for number in (number for number in writes if number % len(self.arrived) != index):
                seen = arrived[number % self.keys]
                position = bisect.bisect_left(seen, (number, 0))
                value, at = seen[position] if position < len(seen) else (None, math.inf)
                lag = at - self.sent[number]
                yield (value == number, 1000 * lag) if lag <= LAG_LIMIT else (False, math.inf)

    def run(self, seconds: int) -> Run:
        first, began, idle = len(self.sent), time.time(), idle_seconds()
        usage = self.cluster.usage(lambda: self.write(seconds))
        busy = 1 - (idle_seconds() - idle) / (time.time() - began)
        writes, elapsed = range(first, len(self.sent)), self.sent[-1] - began
        # The load continues, because the last writes would arrive sooner in a quiet cluster.
        for _ in range(2 * LAG_LIMIT):
            self.write(0.5)
            self.collect()
            if all(lag < math.inf for _, lag in self.outcomes(writes[-self.keys :])):
                break
        outcomes = list(self.outcomes(writes))
        delivered = sum(seen for seen, _ in outcomes) / len(outcomes)
        lags = sorted(lag for _, lag in outcomes)
        median, tail = lags[len(lags) // 2], lags[len(lags) * 99 // 100]
        return Run(
            len(writes) / elapsed,
            delivered,
            median,
            tail,
            usage.cpu,
            usage.jit,
            usage.traffic,
            self.first_memory,
            usage.memory,
            busy,
        )


@contextmanager
def warmed_up(kind: Kind, options: Namespace) -> Iterator[Writer]:
    """Starts a cluster, and warms it up at the first rate."""
    # All kinds get the same node ids, because ids and keys count as traffic.
    with (
        tempfile.NamedTemporaryFile("w") as key_file,
        network.hosts(options.nodes, options.loss) as hosts,
        Cluster(Kind("node", kind.command), FIRST_PORT, hosts) as cluster,
    ):
        print(secrets.token_hex(32), file=key_file, flush=True)
        environment = [f"BENCHMARK_KEY_FILE={key_file.name}"] if options.encrypt else []
        if options.rmem_max:
            environment += receive_buffers.environment(options.rmem_max)

        if options.peers:
            cluster.start(options.nodes - 1, environment, find(options.peers, optimised=not options.quick))
        cluster.start(options.nodes - len(cluster.nodes), environment)
        if options.rmem_max:
            for port, host in enumerate(hosts, FIRST_PORT):
                receive_buffers.check(host, port, options.rmem_max)

        writer = Writer(cluster, options.rate, options.keys, options.value_size)
        for _ in range(options.jvm_warm_up if KINDS[kind.name].program == "java" else 1):
            writer.write(1)
            writer.collect()
        yield writer


def measure(kind: Kind, options: Namespace, runs: int) -> list[Run]:
    with warmed_up(kind, options) as writer:
        return [writer.run(options.seconds) for _ in range(runs)]


def median_run(runs: list[Run]) -> Run:
    return Run(*map(statistics.median, zip(*runs, strict=True)))


def service(run: Run) -> list[str]:
    """The cells for delivery and lag. Delivery is rounded down, so that 100% means every write."""
    lags = [f"{lag:,.0f} ms" if lag < math.inf else f"over {LAG_LIMIT} s" for lag in (run.median_lag, run.tail_lag)]
    return [f"{math.floor(1000 * run.delivered) / 10:g}%", *lags]


def jit_cell(seconds: float) -> str:
    """The cell for the CPU time of a JIT compiler, which only a JVM has."""
    return f"{seconds:.2f} s" if seconds else "-"


def print_table(columns: list[str], rows: list[list[str]]) -> None:
    print("| " + " | ".join(columns) + " |\n" + "|---" * len(columns) + "|")
    for row in rows:
        print("| " + " | ".join(row) + " |", flush=True)


def load(kinds: list[Kind], options: Namespace) -> list[str]:
    """Delivery, lag and cost of steady writes from all nodes"""
    found: dict[str, list[Run]] = {kind.name: [] for kind in kinds}
    failures = []
    for turn in range(options.runs):
        for kind in kinds:
            try:
                if KINDS[kind.name].program != "java":
                    found[kind.name] += measure(kind, options, 1)
                elif turn == 0:
                    # JVMs take so long to warm up that their runs share one cluster.
                    found[kind.name] += measure(kind, options, options.runs)
            except Failure as why:
                failures.append(f"load: {kind.name}: {why}")
    medians = {name: median_run(runs) for name, runs in found.items() if runs}
    rows = []
    for name, run in medians.items():
        cpu = sorted(each.cpu for each in found[name])
        cpu_cell = f"{run.cpu:.1f} s ({cpu[0]:.1f} to {cpu[-1]:.1f})"
        cost = [cpu_cell, jit_cell(run.jit), f"{run.traffic / 1000:,.0f} kB/s"]
        rows.append([KINDS[name].label, *service(run), *cost, f"{run.first_memory:.0f} MB", f"{run.memory:.0f} MB"])
        if not kept_rate(run, options.rate):
            failures.append(f"load: {name} accepted only {run.rate:,.0f} writes per second, so its row did less work")
    cost_columns = ["CPU time per minute (range)", "Plus JIT", "Traffic", "Memory at start", "Memory under load"]
    print_table(["Node", *SERVICE, *cost_columns], rows)
    if options.plot:
        import plot

        points = [
            plot.Point(KINDS[name], run.median_lag, run.cpu + run.jit, run.delivered) for name, run in medians.items()
        ]
        plot.draw(points, f"{options.nodes} nodes, {options.rate:,} writes per second", Path(options.plot))
    return failures


def kept_rate(run: Run, offered: int) -> bool:
    return run.rate >= 0.98 * offered


def is_sustained(run: Run, offered: int) -> bool:
    return kept_rate(run, offered) and run.delivered >= 0.999 and run.tail_lag <= SUSTAINED_LAG


def highest_rate(kinds: list[Kind], options: Namespace) -> list[str]:
    """The highest write rate that a cluster sustains, and the next rate that was tried"""
    rates = range(options.rate, options.rate + options.steps * options.step, options.step)
    rows = []
    # Scanning the record of a million writes would stall this script, and count as the nodes' lag.
    gc.disable()
    for kind in kinds:
        tried = []
        with warmed_up(kind, options) as writer:
            writer.fill()
            for offered in rates:
                writer.rate = offered
                run = writer.run(options.seconds)
                if not is_sustained(run, offered):
                    # One stall, such as memberlist's periodic push/pull, must not end the series.
                    run = writer.run(options.seconds)
                sustained = is_sustained(run, offered)
                cost = [f"{run.cpu:.1f} s", jit_cell(run.jit), f"{run.traffic / 1000:,.0f} kB/s", f"{run.busy:.0%}"]
                tried.append(
                    [KINDS[kind.name].label, f"{offered:,}", "yes" if sustained else "no", *service(run), *cost]
                )
                if not sustained:
                    break
        rows += tried[-1:] if sustained else tried[-2:]
    cost_columns = ["CPU time per minute", "Plus JIT", "Traffic", "Cores busy"]
    print_table(["Node", "Writes per second", "Sustained", *SERVICE, *cost_columns], rows)
    return []
