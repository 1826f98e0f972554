"""Hosts and switches as network namespaces, for functions that `run_isolated` calls."""

import subprocess
from itertools import count

_numbers = count(1)


def run(*command: str) -> None:
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)


class Host:
    """A network namespace."""

    def __init__(self, name: str) -> None:
        self.space = f"{next(_numbers)}-{name}"
        run("ip", "netns", "add", self.space)
        self.ip("link", "set", "lo", "up")

    def ip(self, *arguments: str) -> None:
        run("ip", "-n", self.space, *arguments)

    def call(self, *command: str) -> None:
        run("ip", "netns", "exec", self.space, *command)

    def connect(self, switch: Switch, device: str, *addresses: str) -> None:
        port = f"p{next(_numbers)}"
        self.ip("link", "add", device, "type", "veth", "peer", "name", port, "netns", switch.space)
        switch.ip("link", "set", port, "master", "bridge", "up")
        self.ip("link", "set", device, "up")
        for address in addresses:
            self.ip("address", "add", address, "dev", device, *(["nodad"] if ":" in address else []))


class Switch(Host):
    """Connects hosts."""

    def __init__(self) -> None:
        super().__init__("switch")
        self.ip("link", "add", "bridge", "type", "bridge")
        self.ip("link", "set", "bridge", "up")


def outside(switch: Switch, last: int, *more: str) -> Host:
    host = Host(f"host-{last}")
    host.connect(switch, "eth0", f"10.0.0.{last}/24", f"fd00::{last}/64", *more)
    return host
