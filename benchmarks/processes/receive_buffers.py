"""Gives the nodes the receive buffers of a host with a lower net.core.rmem_max, without changing this host."""

import re
from pathlib import Path

from kinds import HERE, PROGRAMS, Failure, run
from network import Host

LIBRARY = PROGRAMS / "rmem_max.so"


def host_limit() -> int:
    """This host's net.core.rmem_max, in bytes."""
    return int(Path("/proc/sys/net/core/rmem_max").read_text())


def build() -> None:
    run("cc", "-std=c23", "-Wall", "-shared", "-fPIC", "-o", str(LIBRARY), str(HERE / "rmem_max.c"))


def environment(limit: int) -> list[str]:
    """The variables that limit a node. Go does not call the C library, so memberlist/main.go applies the limit too."""
    return [f"LD_PRELOAD={LIBRARY}", f"BENCHMARK_RMEM_MAX={limit}"]


def check(host: Host, port: int, limit: int) -> None:
    """Fails unless the socket on this port obeys the limit, because a failed preload causes only a warning."""
    sockets = run(*host.enter, "ss", "--udp", "--all", "--numeric", "--memory", f"sport = :{port}")
    # Linux doubles the size that a process asks for.
    sizes = [int(size) // 2 for size in re.findall(r",rb(\d+),", sockets)]
    if not sizes or max(sizes) > limit:
        raise Failure(f"--rmem-max {limit} had no effect: port {port} has receive buffers of {sizes} bytes")
