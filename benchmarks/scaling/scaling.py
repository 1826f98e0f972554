#!/usr/bin/env python3
"""Measures how the CPU time of the Python state machine grows with the number of registrations.

    python3 benchmarks/scaling/scaling.py [REGISTRATIONS...]

Nodes run in one process and in virtual time. The sizes take turns, and each result is the median of the rounds.
Scaling.java measures the same for the Java node.
"""

import sys
import time
from collections.abc import Callable
from pathlib import Path
from random import Random
from statistics import median

sys.path.append(str(Path(__file__).resolve().parents[2] / "python-node"))

from mumbai_gossip._protocol.config import Config
from mumbai_gossip._protocol.machine import Machine
from mumbai_gossip._time import Now
from mumbai_gossip.parameters import Parameters

IDLE_SECONDS = 100
JOINS = 50
DELETIONS = 1_000
STEP_MS = 250
SETTLE_STEPS = 20
ROUNDS = 5


class Network:
    """Nodes whose datagrams arrive at once. The first node is the seed of all others."""

    def __init__(self, parameters: Parameters) -> None:
        self.parameters = parameters
        self.now = Now(1_760_000_000_000, 0)
        self.nodes: dict[str, Machine] = {}

    def add(self) -> Machine:
        address = f"10.0.0.{len(self.nodes) + 1}:9100"
        config = Config(f"n{len(self.nodes)}", address, seeds=list(self.nodes)[:1], parameters=self.parameters)
        node = self.nodes[address] = Machine(config, self.now, Random(1))
        self.deliver(node)
        return node

    def deliver(self, first: Machine) -> None:
        senders = [first]
        while senders:
            sender = senders.pop()
            for to, datagram in sender.take_effects()[0]:
                self.nodes[to].receive(self.now, sender.config.address, datagram)
                senders.append(self.nodes[to])

    def step(self) -> None:
        self.now = Now(self.now.wall + STEP_MS, self.now.mono + STEP_MS)
        for node in self.nodes.values():
            node.tick(self.now)
            self.deliver(node)


def microseconds(count: int, action: Callable[[int], object]) -> float:
    """Returns the mean CPU time of an action."""
    began = time.process_time()
    for number in range(count):
        action(number)
    return (time.process_time() - began) / count * 1e6


def measure(size: int) -> list[float]:
    network = Network(Parameters(max_entries=size + DELETIONS, max_tombstones=1))
    writer = network.add()

    def register(number: int) -> None:
        writer.write(network.now, f"service/{number}", number, registered=True)
        network.deliver(writer)

    def load(_: int) -> None:
        newcomer = network.add()
        for _ in range(1_000):
            if newcomer.count_visible() == size:
                return
            network.step()
        sys.exit("the initial sync did not finish")

    def write_and_delete(number: int) -> None:
        writer.write(network.now, f"key/{number}", number)
        writer.delete(network.now, f"key/{number}")

    write = microseconds(size, register)
    # The broadcast queue takes a few seconds to let go of the writes.
    for _ in range(SETTLE_STEPS):
        network.step()
    idle = microseconds(IDLE_SECONDS * 1_000 // STEP_MS, lambda _: network.step()) * 1_000 / STEP_MS
    loading = microseconds(1, load) / size
    join = microseconds(JOINS, lambda _: network.add())
    if writer.members.count_live() != 1 + JOINS:
        sys.exit("some nodes did not join")
    return [write, idle, loading, join, microseconds(DELETIONS, write_and_delete)]


if __name__ == "__main__":
    sizes = [int(argument) for argument in sys.argv[1:]] or [6_000, 60_000]
    rounds = [{size: measure(size) for size in sizes} for _ in range(ROUNDS)]
    print("CPU time in microseconds\n")
    print("| Registrations | Register one | Idle second | Load one | A member joins | Write and delete |")
    print("|---|---|---|---|---|---|")
    for size in sizes:
        columns = zip(*(results[size] for results in rounds), strict=True)
        print(f"| {size:,} |", *(f"{median(column):,.1f} |" for column in columns))
