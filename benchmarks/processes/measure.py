#!/usr/bin/env python3
"""Measures clusters of real processes: the nodes of this repository, memberlist and chitchat."""

from __future__ import annotations

import argparse
import fcntl
import importlib.util
import math
import os
import platform
import shutil
import signal
import socket
import statistics
import struct
import subprocess
import sys
import time
from argparse import Namespace
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from random import Random
from typing import NamedTuple, NoReturn

import kinds
import load
import receive_buffers
from cluster import TIME_LIMIT, Cluster
from full_store import full_store
from kinds import Failure, Kind

INSIDE = "BENCHMARK_INSIDE_NAMESPACE"


Row = list[str]


class Figure(NamedTuple):
    """What one command measures."""

    measure: Callable[[list[Cluster], Namespace], list[Row]]
    """Gets clusters whose nodes have joined, or empty ones if it has no option `nodes`; returns a row for each."""
    columns: list[str]
    options: dict[str, tuple[int, int]]
    """Defaults, and the values with --quick."""
    at_once: bool = False
    """Whether the clusters of all kinds run at the same time. Otherwise each has the machine for itself."""
    kinds: tuple[str, ...] = ("rust", "java", "java-small", "python", "memberlist")
    """The kinds that it measures, unless --kinds names others."""


class Series(NamedTuple):
    """A command that starts its own clusters, one after the other."""

    measure: Callable[[list[Kind], Namespace], list[str]]
    """Prints a table, and returns what went wrong."""
    options: dict[str, tuple[int, int]]
    kinds: tuple[str, ...]


def idle(clusters: list[Cluster], options: Namespace) -> list[Row]:
    """Processor time, memory and traffic of nodes without writes"""
    [cluster] = clusters
    time.sleep(options.settle)
    used = cluster.usage(lambda: time.sleep(options.seconds))
    return [[f"{used.cpu:.2f} s", load.jit_cell(used.jit), f"{used.memory:.1f} MB", f"{used.traffic:,.0f}"]]


def writes(clusters: list[Cluster], options: Namespace) -> list[Row]:
    """Time until a write reaches all nodes"""
    [cluster] = clusters
    random, times = Random(1), []
    for node in cluster.nodes:
        node.tell("watch")
    warm_up(cluster)
    for number in range(options.writes):
        time.sleep(random.uniform(0.2, 0.7))
        writer = random.choice(cluster.nodes)
        began = time.time()
        writer.tell(f"set service/{number} 10.0.0.{number}:8080")
        arrived = cluster.everywhere(f"entry service/{number}", [node for node in cluster.nodes if node is not writer])
        if arrived is not None:
            times.append(1000 * (arrived - began))
    return [[*(f"{value:.0f} ms" for value in spread(times)), f"{len(times)} of {options.writes}"]]


def warm_up(cluster: Cluster) -> None:
    """Lets each node write once, because a JVM loads classes then."""
    values = {f"warm-up/{node.id}": "1" for node in cluster.nodes}
    for node, key in zip(cluster.nodes, values, strict=True):
        node.tell(f"set {key} 1")
    if missing(cluster, values):
        raise Failure(f"the first writes did not reach all {cluster.kind.name} nodes within {TIME_LIMIT:.0f} s")


def missing(cluster: Cluster, values: dict[str, str]) -> set[str]:
    """Waits until all nodes hold these values. Returns the keys of those that do not arrive everywhere."""
    began = time.monotonic()
    absent = {node: set(values) for node in cluster.nodes}
    while any(absent.values()) and time.monotonic() - began < TIME_LIMIT:
        for node, held in cluster.entries([node for node, keys in absent.items() if keys]).items():
            absent[node] = {key for key, value in values.items() if held.get(key) != value}
        time.sleep(0.05)
    return set().union(*absent.values())


def spread(times: list[float]) -> tuple[float, float, float]:
    """Median, 90th percentile and maximum."""
    ordered = sorted(times) or [math.nan]
    return statistics.median(ordered), ordered[math.ceil(0.9 * len(ordered)) - 1], ordered[-1]


def failure(clusters: list[Cluster], options: Namespace) -> list[Row]:
    """Time until all other nodes mark a killed node DEAD"""
    random = Random(1)
    times: list[list[float]] = [[] for _ in clusters]
    for _ in range(options.kills):
        time.sleep(random.random())
        # The first node is the seed of those that join later.
        index = random.randrange(1, options.nodes)
        victims = []
        for cluster in clusters:
            victims.append((cluster.nodes[index], time.time()))
            cluster.kill(cluster.nodes[index])
        for cluster, (victim, killed), found in zip(clusters, victims, times, strict=True):
            marked = cluster.everywhere(f"member {victim.id} DEAD", cluster.nodes, since=killed)
            if marked is not None:
                found.append(marked - killed)
        for cluster in clusters:
            cluster.start(1)
    return [[*(f"{value:.1f} s" for value in spread(found)), f"{len(found)} of {options.kills}"] for found in times]


class Pause(NamedTuple):
    """When a node is paused, in seconds from the beginning."""

    node: int
    start: float
    end: float


def pauses(clusters: list[Cluster], options: Namespace) -> list[Row]:
    """How often nodes that are paused for 2 to 4 s are marked DEAD"""
    random = Random(1)
    order = random.sample(range(options.nodes), options.nodes)
    schedule = []
    for number in range(options.pauses):
        start = number * 50 / options.nodes  # Each node has a pause every 50 s.
        schedule.append(Pause(order[number % options.nodes], start, start + random.uniform(2, 4)))
    steps = [(pause.start, signal.SIGSTOP, pause.node) for pause in schedule]
    steps += [(pause.end, signal.SIGCONT, pause.node) for pause in schedule]
    time.sleep(options.settle)
    began = time.time()
    for at, step, index in sorted(steps):
        time.sleep(max(0, began + at - time.time()))
        for cluster in clusters:
            cluster.nodes[index].process.send_signal(step)
    time.sleep(options.settle)

    rows = []
    for cluster in clusters:
        paused = others = 0
        for index, node in enumerate(cluster.nodes):
            marks = [at - began for _, at in cluster.reports[f"member {node.id} DEAD"] if at > began]
            for pause in (pause for pause in schedule if pause.node == index):
                later = [at for at in marks if not pause.start <= at < pause.end + 15]
                paused += len(later) < len(marks)
                marks = later
            others += bool(marks)
        rows.append([f"{paused} of {options.pauses}", str(others)])
    return rows


def memory(clusters: list[Cluster], options: Namespace) -> list[Row]:
    """Memory after each third of the time, during writes, deletions and registrations"""
    random = Random(1)
    held: set[tuple[int, int]] = set()
    rows: list[Row] = [[] for _ in clusters]
    began = time.monotonic()
    operations = 0
    for third in (1, 2, 3):
        while (elapsed := time.monotonic() - began) < options.seconds * third / 3:
            if operations >= elapsed * options.rate:
                time.sleep(0.005)
                continue
            operations += 1
            entry = index, key = random.randrange(options.nodes), random.randrange(100)
            command = random.choice(("set", "register", "delete") if entry in held else ("set", "register"))
            (held.discard if command == "delete" else held.add)(entry)
            value = "" if command == "delete" else f" {operations}"
            for cluster in clusters:
                cluster.nodes[index].tell(f"{command} {index}/{key}{value}")
        for cluster, row in zip(clusters, rows, strict=True):
            for node in cluster.nodes:
                node.tell("collect")
            cluster.entries(cluster.nodes)  # The answers show that they have done so.
            row.append(f"{cluster.memory():.1f} MB")
    return rows


USAGE = ["processor time per node and minute", "plus JIT", "resident memory", "bytes/s per node"]
SPREAD = ["median", "90 %", "maximum"]
FIGURES: dict[str, Figure | Series] = {
    "idle": Figure(idle, USAGE, {"nodes": (30, 3), "seconds": (45, 2), "settle": (10, 1)}),
    "writes": Figure(writes, [*SPREAD, "reached all nodes"], {"nodes": (30, 3), "writes": (40, 3)}),
    "failure": Figure(failure, [*SPREAD, "noticed by all"], {"nodes": (30, 3), "kills": (10, 1)}, at_once=True),
    "pauses": Figure(
        pauses, ["paused nodes marked DEAD", "other nodes marked DEAD"],
        {"nodes": (30, 3), "pauses": (60, 1), "settle": (10, 1)}, at_once=True,
    ),
    "load": Series(
        load.load,
        {"nodes": (5, 3), "rate": (2000, 100), "keys": (100, 100), "seconds": (5, 2), "runs": (3, 1),
         "jvm_warm_up": (60, 1), "value_size": (1, 1)}, kinds.LOAD_NAMES,
    ),
    "rate": Series(
        load.highest_rate,
        {"nodes": (3, 3), "rate": (20_000, 100), "step": (5000, 100), "steps": (10, 2), "keys": (10_000, 100),
         "seconds": (5, 2), "jvm_warm_up": (60, 1), "value_size": (1, 1)}, ("rust",),
    ),
    "full-store": Figure(
        full_store,
        ["CPU time of the new node", "of its peer", "elapsed", "resident memory of the new node", "state file",
         "saves", "written per second"],
        {"entries": (65_536, 500), "size": (640, 640), "seconds": (60, 2)}, kinds=("rust", "java", "python"),
    ),
    "memory": Figure(
        memory, ["after one third", "after two thirds", "at the end"],
        {"nodes": (5, 3), "rate": (50, 50), "seconds": (900, 2)}, at_once=True,
    ),
}
MEANINGS = {
    "nodes": "nodes of each kind",
    "seconds": "how long to measure",
    "runs": "runs of each kind, which take turns",
    "settle": "seconds in which the nodes come to rest",
    "writes": "number of writes",
    "kills": "number of nodes to kill, one after the other",
    "pauses": "number of pauses",
    "entries": "number of entries in the store",
    "size": "bytes of each entry in canonical form, from 77 to 640",
    "rate": "writes per second, from all nodes of a kind together",
    "keys": "number of keys that each node writes to",
    "value_size": "bytes to which each value, a serial number, is padded with random characters",
    "jvm_warm_up": "seconds of load before the JVMs are measured",
    "step": "writes per second by which the rate rises from --rate",
    "steps": "number of rates to try at most",
}


def cpu_model() -> str:
    """The name of the processor, or its architecture if Linux does not report a name."""
    lines = Path("/proc/cpuinfo").read_text().splitlines()
    names = (line.partition(":")[2].strip() for line in lines if line.startswith("model name"))
    return next(names, platform.machine())


def enter_namespace() -> None:
    """Runs this program again in a namespace of its own, where all traffic is that of the nodes. They end with it."""
    unshare = ["unshare", "--map-root-user", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
    if not shutil.which("unshare") or subprocess.run([*unshare, "true"], check=False, capture_output=True).returncode:
        print("warning: without a network namespace, all traffic on loopback counts", file=sys.stderr)
        return
    command = ["setpriv", "--pdeathsig", "KILL", *unshare, sys.executable, *sys.argv]
    with subprocess.Popen(command, env={**os.environ, INSIDE: "1"}) as inside:
        sys.exit(inside.wait())


def open_loopback() -> None:
    """A new network namespace has a loopback interface that is down."""
    set_flags, is_up = 0x8914, 1
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
        fcntl.ioctl(any_socket, set_flags, struct.pack("16sH14x", b"lo", is_up))


def flag(option: str) -> str:
    return option.replace("_", "-")


def measure(name: str, measured: list[Kind], options: Namespace) -> list[str]:
    """Measures one figure and prints its table. Returns why rows are missing."""
    figure = FIGURES[name]
    for option, defaults in figure.options.items():
        if getattr(options, option, None) is None:
            setattr(options, option, defaults[options.quick])
    settings = ", ".join(f"{flag(option)} {getattr(options, option):,}" for option in figure.options)
    settings += (", encrypted" if options.encrypt else "") + (f", peers {options.peers}" if options.peers else "")
    settings += "" if options.loss is None else f", veth with {options.loss:g}% loss"
    settings += f", rmem_max {options.rmem_max or receive_buffers.host_limit():,}"
    for variable, value in os.environ.items():
        if variable.startswith("BENCHMARK_") and variable != INSIDE:
            settings += f", {variable}={value}"
    print(f"\n{figure.measure.__doc__} ({settings}):\n")
    if isinstance(figure, Series):
        return figure.measure(measured, options)
    print("| | " + " | ".join(figure.columns) + " |\n" + "|---" * (len(figure.columns) + 1) + "|", flush=True)
    failures = []
    for group in [measured] if figure.at_once else [[kind] for kind in measured]:
        with ExitStack() as stack:
            clusters = [stack.enter_context(Cluster(kind, 20_000 + 1000 * at)) for at, kind in enumerate(group)]
            try:
                for cluster in clusters:
                    cluster.start(options.nodes if "nodes" in figure.options else 0)
                for kind, row in zip(group, figure.measure(clusters, options), strict=True):
                    print(f"| {kind.name} | " + " | ".join(map(str, row)) + " |", flush=True)
            except Failure as why:
                failures.append(f"{name}: {why}")
    return failures


class Parser(argparse.ArgumentParser):
    """Reports wrong usage in one line."""

    def error(self, message: str) -> NoReturn:
        self.exit(2, f"{self.prog}: {message}\n")


def arguments() -> Namespace:
    parser = Parser(description=__doc__)
    shared = Parser(add_help=False)
    shared.add_argument("--kinds", help=f"some of {','.join(kinds.NAMES)}; default: those in docs/performance.md")
    shared.add_argument("--quick", action="store_true", help="few nodes for few seconds, to see that it works")
    commands = parser.add_subparsers(dest="figure", required=True, metavar="FIGURE")
    for name, figure in FIGURES.items():
        command = commands.add_parser(name, parents=[shared], help=figure.measure.__doc__)
        for option, (default, _) in figure.options.items():
            command.add_argument(f"--{flag(option)}", type=int, help=f"{MEANINGS[option]}; default: {default}")
        if isinstance(figure, Series):
            command.add_argument("--encrypt", action="store_true", help="give the nodes an encryption key")
            command.add_argument("--rmem-max", type=int, metavar="BYTES", help="imitate a lower net.core.rmem_max")
            command.add_argument(
                "--loss", type=float, metavar="PERCENT",
                help="connect the nodes by veth pairs with an MTU of 1,500 and this packet loss; needs ip and nft",
            )
            command.add_argument("--peers", choices=("rust", "rust-200ms"), help="measure one node among peers of this kind")
        if name == "load":
            command.add_argument("--plot", metavar="FILE", help="plot CPU time against lag; needs matplotlib")
    parser.set_defaults(plot=None, encrypt=False, peers=None, rmem_max=None, loss=None)
    commands.add_parser("all", parents=[shared], help="all of these")
    options = parser.parse_args()
    figures = FIGURES if options.figure == "all" else [options.figure]
    options.figures = {name: options.kinds.split(",") if options.kinds else FIGURES[name].kinds for name in figures}
    options.kinds = list(dict.fromkeys(kind for chosen in options.figures.values() for kind in chosen))
    for kind in options.kinds:
        if kind not in kinds.NAMES:
            parser.error(f"there is no kind {kind!r}: use {', '.join(kinds.NAMES)}")
        if kinds.KINDS[kind].program == "chitchat" and not all(
            isinstance(FIGURES[name], Series) for name, chosen in options.figures.items() if kind in chosen
        ):
            parser.error(f"only `load` and `rate` can measure {kind}")
        if options.encrypt and kinds.KINDS[kind].program == "chitchat":
            parser.error(f"{kind} has no encryption; name other kinds with --kinds")
        if options.peers and kinds.KINDS[kind].program in ("chitchat", "memberlist"):
            parser.error(f"{kind} cannot join Rust peers; name other kinds with --kinds")
    if options.plot and not importlib.util.find_spec("matplotlib"):
        parser.error("--plot needs matplotlib; install it for this Python interpreter")
    if options.plot and not Path(options.plot).parent.is_dir():
        parser.error(f"cannot write {options.plot}, because its directory does not exist")
    if options.rmem_max is not None and not 0 < options.rmem_max <= receive_buffers.host_limit():
        parser.error(f"--rmem-max must be from 1 to this host's net.core.rmem_max, {receive_buffers.host_limit()}")
    if options.loss is not None and not 0 <= options.loss < 100:
        parser.error("--loss must be at least 0 and below 100")
    if options.loss is not None and not options.encrypt:
        parser.error("--loss needs --encrypt, because nodes refuse plaintext beyond loopback")
    for option in MEANINGS:
        least = 2 if option == "nodes" else 1
        if (value := getattr(options, option, None)) is not None and value < least:
            parser.error(f"--{flag(option)} must be at least {least}")
    return options


def main() -> None:
    options = arguments()
    try:
        if INSIDE in os.environ:
            open_loopback()
        else:
            programs = dict.fromkeys(kinds.KINDS[name].program for name in [*options.kinds, options.peers] if name)
            for program in programs:
                kinds.build(program, optimised=not options.quick)
            if options.rmem_max:
                receive_buffers.build()
            machine = f"{os.cpu_count()} cores of {cpu_model()}, load {os.getloadavg()[0]:.2f}, Linux {platform.release()}"
            print(", ".join([machine, *map(kinds.version, programs)]), flush=True)
            enter_namespace()
            if options.loss is not None:
                raise Failure("--loss needs a network namespace, which `unshare` could not create")
        failures = []
        for name, chosen in options.figures.items():
            measured = [kinds.find(kind, optimised=not options.quick) for kind in chosen]
            failures += measure(name, measured, Namespace(**vars(options)))
        if failures:
            sys.exit("\n".join(failures))
    except Failure as why:
        sys.exit(f"measure.py: {why}")
    except KeyboardInterrupt:
        sys.exit(130)


if __name__ == "__main__":
    main()
