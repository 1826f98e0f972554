"""Where the nodes of a cluster run: on loopback, or on hosts of their own that a lossy switch connects."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from kinds import run

SWITCH = "switch"
"""The name of the bridge. Each host has a veth pair, whose other end is a port of the bridge."""
PORT = "port"
LOSS_STEPS = 10_000
"""nftables draws a whole number for each packet, so loss comes in steps of 0.01%."""


class Host(NamedTuple):
    address: str
    enter: tuple[str, ...] = ()
    """The words before a command that runs on this host."""


LOOPBACK = Host("127.0.0.1")


def traffic() -> int:
    """The bytes that all nodes have sent, with their headers."""
    rows = (line.split() for line in Path("/proc/net/dev").read_text().splitlines())
    return sum(int(received) for name, received, *_ in rows if name.startswith(("lo:", PORT)))


@contextmanager
def hosts(count: int, loss: float | None) -> Iterator[list[Host]]:
    """Yields a host for each node. With `loss`, each has an MTU of 1,500, and loses that percentage of its packets.

    That needs a mount namespace and a network namespace of this process's own.
    """
    if loss is None:
        yield [LOOPBACK] * count
        return

    # `ip netns` keeps its names there.
    run("mount", "-t", "tmpfs", "none", "/run")
    run("ip", "link", "add", "name", SWITCH, "up", "type", "bridge")
    run("nft", f"add table netdev {SWITCH}")
    try:
        yield [add_host(number, loss) for number in range(count)]
    finally:
        run("nft", f"delete table netdev {SWITCH}")
        for number in range(count):
            run("ip", "link", "delete", f"{PORT}{number}")
        run("ip", "link", "delete", SWITCH)
        run("ip", "-all", "netns", "delete")


def add_host(number: int, loss: float) -> Host:
    name = f"host{number}"
    port = f"{PORT}{number}"
    address = f"10.9.0.{number + 1}"
    run("ip", "netns", "add", name)
    run("ip", "link", "add", "name", port, "up", "master", SWITCH, "type", "veth", "peer", "eth0", "netns", name)
    run("ip", "-netns", name, "address", "add", f"{address}/24", "dev", "eth0")
    for device in ("lo", "eth0"):
        run("ip", "-netns", name, "link", "set", device, "up")

    # At the port, a large datagram has already been split into fragments, which are lost one by one.
    drop = f"numgen random mod {LOSS_STEPS} < {round(loss / 100 * LOSS_STEPS)} drop"
    run("nft", f"add chain netdev {SWITCH} {port} {{ type filter hook ingress device {port} priority 0; {drop}; }}")
    return Host(address, ("nsenter", f"--net=/run/netns/{name}"))
