"""A cluster in virtual time, over a network that delays and loses datagrams.

It serves the tests of internals and the audit's demos. Scenarios belong in `conformance/cluster-tests`.
"""

import heapq
import json
from collections.abc import Callable
from random import Random
from typing import Any, NamedTuple

import support  # noqa: F401

from mumbai_gossip._protocol.config import Config
from mumbai_gossip._protocol.machine import Machine, Snapshot
from mumbai_gossip._time import Now
from mumbai_gossip.events import Event
from mumbai_gossip.parameters import Parameters

WALL = 1_760_000_000_000


def address(number: int) -> str:
    """Each node has a host of its own."""
    return f"10.0.{number // 250}.{number % 250 + 1}:9000"


class _Arrival(NamedTuple):
    """A datagram in flight."""

    mono: int
    # Keeps datagrams that arrive together in the order in which they were sent.
    number: int
    source: str
    to: str
    datagram: bytes


class Cluster:
    """Nodes `n0`, `n1`, …; each but the first has the first as its seed."""

    def __init__(self, size: int, seed: int = 1, loss: float = 0.0, **parameters: int) -> None:
        self.random = Random(seed)
        self.loss = loss
        self.mono = 0
        self.parameters = Parameters(**parameters)

        self.nodes: dict[str, Machine] = {}
        self.events: dict[str, list[Event]] = {}

        # How far each node's wall clock is ahead.
        self.clocks: dict[str, int] = {}
        self.paused: set[str] = set()
        # Whether the network drops the datagrams from one address to another.
        self.is_cut: Callable[[str, str], bool] = lambda _source, _to: False
        # The source, destination and bytes of every datagram, including the lost ones.
        self.sent: list[tuple[str, str, bytes]] = []
        self._arrivals: list[_Arrival] = []
        self._count = 0

        for number in range(size):
            self.add(number)

    def add(self, number: int, clock: int = 0, earlier: Snapshot | None = None, **options: Any) -> Machine:
        """Starts a node whose wall clock is ahead by `clock`."""
        where = address(number)
        self.clocks[where] = clock

        config = Config(
            options.pop("node_id", f"n{number}"),
            where,
            parameters=self.parameters,
            seeds=options.pop("seeds", [address(0)] if number else []),
            **options,
        )

        machine = self.nodes[where] = Machine(config, self.now(where), Random(self.random.random()), earlier)
        self.events[where] = []
        self.take(where)
        return machine

    def __getitem__(self, number: int) -> Machine:
        return self.nodes[address(number)]

    def now(self, where: str) -> Now:
        return Now(WALL + self.mono + self.clocks[where], self.mono)

    def do(self, number: int, action: Callable[[Machine, Now], None]) -> None:
        """Calls a node, then sends its output."""
        action(self[number], self.now(address(number)))
        self.take(address(number))

    def write(self, number: int, key: str, value: Any = 1, **options: bool) -> None:
        self.do(number, lambda machine, now: machine.write(now, key, value, **options))

    def take(self, where: str) -> None:
        """Sends the output of a node."""
        sent, events = self.nodes[where].take_effects()
        self.events[where] += events
        for to, datagram in sent:
            self.sent.append((where, to, datagram))
            if to in self.nodes and not self.is_cut(where, to) and self.random.random() >= self.loss:
                self.send(where, to, datagram, self.random.randint(1, 10))

    def send(self, source: str, to: str, datagram: bytes, delay: int) -> None:
        """Sends a datagram with any source address."""
        self._count += 1
        heapq.heappush(self._arrivals, _Arrival(self.mono + delay, self._count, source, to, datagram))

    def forge(self, source: str, to: str, delay: int = 0, **message: Any) -> None:
        """Sends a message that no node wrote, with any source address."""
        usual = {
            "protocolVersion": 1,
            "senderId": "x",
            "address": source,
            "updated": 1,
            "timestamp": WALL + self.mono,
            "data": {},
        }
        self.send(source, to, json.dumps({**usual, **message}).encode(), delay)

    def run(self, milliseconds: int, until: Callable[[], bool] | None = None) -> int:
        """Advances the time until a condition holds or `milliseconds` pass; returns by how much."""
        begin = self.mono
        end = self.mono + milliseconds
        while until is None or not until():
            awake = [(machine.wake, where) for where, machine in self.nodes.items() if where not in self.paused]
            wake, where = min(awake, default=(end + 1, ""))
            arrival = self._arrivals[0].mono if self._arrivals else end + 1
            self.mono = max(self.mono, min(wake, arrival, end))
            if min(wake, arrival) > end:
                break

            if arrival <= wake:
                self._deliver(heapq.heappop(self._arrivals))
            else:
                self.nodes[where].tick(self.now(where))
                self.take(where)
        return self.mono - begin

    def _deliver(self, arrival: _Arrival) -> None:
        to = arrival.to
        if to in self.paused:
            # A datagram for a paused node waits in the buffer of its socket.
            self.send(arrival.source, to, arrival.datagram, 100)
        elif to in self.nodes:
            self.nodes[to].receive(self.now(to), arrival.source, arrival.datagram)
            self.take(to)

    def states(self, number: int) -> dict[str, str | None]:
        """The member states of a node by address."""
        return {member.address: member.state for member in self[number].members}

    def agree(self) -> bool:
        """Whether the ALIVE members of each node are all other nodes."""
        return all(
            {member.address for member in machine.members if member.state == "ALIVE"} == self.nodes.keys() - {where}
            for where, machine in self.nodes.items()
        )

    def contents(self, number: int) -> dict[str, str]:
        """The entries of a node."""
        return {entry.key: entry.text for entry in self[number].store}
