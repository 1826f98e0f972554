"""A node as many authors write it: one loop, with a socket, clocks and random numbers of its own."""

import random
import socket
import time
from collections.abc import Callable
from typing import Any

import support  # noqa: F401

import adapter
from mumbai_gossip._cli.decode import verdict
from mumbai_gossip._protocol.config import Config
from mumbai_gossip._protocol.machine import Machine
from mumbai_gossip._time import Now
from mumbai_gossip._wire.identifiers import address_of, socket_address
from mumbai_gossip.parameters import Parameters, wire_name

_FIELD = {wire_name(name): name for name in Parameters._fields}


def read_clocks() -> Now:
    """The current time in milliseconds."""
    return Now(time.time_ns() // 1_000_000, time.monotonic_ns() // 1_000_000)


class Node:
    """A node; `settings` has the names of chapter 11, and `log` gets events and verdicts."""

    def __init__(self, settings: dict[str, Any], log: Callable[[Any], None]) -> None:
        config = Config(
            settings["nodeId"],
            address_of(settings["host"], settings["port"]),
            cluster=settings.get("cluster", ""),
            metadata=settings.get("metadata"),
            seeds=settings.get("seeds", ()),
            parameters=Parameters(**{_FIELD[name]: value for name, value in settings.items() if name in _FIELD}),
        )

        self.log = log
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.socket.bind((settings["host"], settings["port"]))
        self.machine = Machine(config, read_clocks(), random.Random(random.random()))

    def run(self) -> None:
        """Takes datagrams and does what is due, for ever."""
        while True:
            sent, events = self.machine.take_effects()
            for address, datagram in sent:
                self.socket.sendto(datagram, socket_address(address))
            for event in events:
                self.log(adapter._event(event))

            self.socket.settimeout(max(1, self.machine.wake - read_clocks().mono) / 1000)
            try:
                datagram, (host, port) = self.socket.recvfrom(65_536)
            except TimeoutError:
                self.machine.tick(read_clocks())
            else:
                self.log(verdict(*self.machine.receive(read_clocks(), address_of(host, port), datagram)))

    def set(self, key: str, value: Any, registered: bool = False) -> None:
        """Writes a key."""
        self.machine.write(read_clocks(), key, value, registered=registered)

    def delete(self, key: str) -> None:
        """Deletes a key."""
        self.machine.delete(read_clocks(), key)

    def get(self, key: str) -> dict[str, Any] | None:
        """The entry that readers of a key see."""
        entry = self.machine.read(key)
        return None if entry is None else entry.meaning()

    def leave(self) -> None:
        """Tells the members that this node leaves."""
        self.machine.leave(read_clocks())

    def status(self) -> dict[str, Any]:
        """The members, entries and counters."""
        return adapter._state(self.machine)
