"""Measures the times in docs/service-reference.md.

    PYTHONPATH=tests target/venv/bin/python tests/system/measure_failures.py

Each run starts five agents with default timeouts on loopback, registers one service, causes one failure, and polls
another agent's catalog every 50 ms.
"""

import json
import signal
import subprocess
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from support import NODE, built, free_port, get, wait_until
from support.site import Site

RUNS = 5
AGENTS = 5
OBSERVER, HOST = 0, 1

# A failure yields the name of each step, and the condition that completes the step.
type Steps = Iterator[tuple[str, Callable[[], bool]]]


def shows(site: Site, **fields: object) -> Callable[[], bool]:
    """Returns a condition that holds when the observer's catalog has an instance with these fields."""
    return lambda: any(fields.items() <= it.items() for it in json.loads(get(site.url(OBSERVER, "/services"))))


def service_exits(site: Site) -> Steps:
    (site.directory / "running").unlink()
    yield "removed", shows(site, served=False)


def check_fails(site: Site) -> Steps:
    (site.directory / "healthy").unlink()
    yield "removed", shows(site, state="failing")


def register_is_killed(site: Site) -> Steps:
    site.stop("register", signal.SIGKILL)
    yield "removed", shows(site, served=False)


def host_crashes(site: Site) -> Steps:
    site.stop(f"agent-{HOST}", signal.SIGKILL)
    yield "unreachable", shows(site, state="unreachable")
    yield "removed", shows(site, served=False)


def agent_stops(site: Site) -> Steps:
    site.stop(f"agent-{HOST}")
    yield "unreachable", shows(site, state="unreachable")
    yield "removed", shows(site, served=False)


def agent_cannot_receive(site: Site) -> Steps:
    # Peers accept the second encryption key but send with the first, which the host then lacks.
    path = site.directory / f"{HOST}.key"
    path.write_text(path.read_text().splitlines()[1])
    yield "removed", shows(site, served=False)


def all_agents_restart(site: Site) -> Steps:
    for number in range(AGENTS):
        site.stop(f"agent-{number}", signal.SIGKILL)
    for number in range(AGENTS):
        site.start_again(f"agent-{number}")
    yield "served again", shows(site, served=True)


def most_peers_are_lost(site: Site) -> Steps:
    for number in (HOST, 2, 3):
        site.stop(f"agent-{number}", signal.SIGKILL)
    yield "partitioned", lambda: "\nmumbai_gossip_partitioned 1\n" in get(site.url(OBSERVER, "/metrics"))


def measure(failure: Callable[[Site], Steps]) -> dict[str, float]:
    """Returns the seconds from the failure to each of its steps."""
    with tempfile.TemporaryDirectory() as directory:
        site = Site(built(NODE), Path(directory))
        site.agents = [(free_port(), free_port()) for _ in range(AGENTS)]
        site.dns = [free_port() for _ in range(AGENTS)]
        keys = b"".join(subprocess.check_output([site.node, "keygen"]) for _ in range(2))
        try:
            for number in range(AGENTS):
                (site.directory / f"{number}.key").write_bytes(keys)
                site.start_agent(number, f"--key-file={number}.key")
            for marker in ("running", "healthy"):
                (site.directory / marker).touch()
            flags = [f"--http={site.agents[HOST][1]}", "--check-command=test -e healthy", "--publish-status"]
            service = ["sh", "-c", "while test -e running; do sleep 0.1; done"]
            site.start("register", site.node, "register", "api/1", "127.0.0.1:1", *flags, "--", *service)
            wait_until("the service is passing", shows(site, state="passing"))
            wait_until("all agents have joined", lambda: get(site.url(OBSERVER, "/members")).count("ALIVE") == AGENTS)
            time.sleep(3)
            start, times = time.monotonic(), {}
            for step, condition in failure(site):
                wait_until(step, condition)
                times[step] = time.monotonic() - start
            return times
        finally:
            site.close()


def main() -> None:
    for failure in (
        service_exits, check_fails, register_is_killed, host_crashes, agent_stops, agent_cannot_receive,
        all_agents_restart, most_peers_are_lost,
    ):  # fmt: skip
        steps = defaultdict(list)
        with ThreadPoolExecutor(RUNS) as pool:
            for times in pool.map(measure, [failure] * RUNS):
                for step, seconds in times.items():
                    steps[step].append(seconds)
        for step, samples in steps.items():
            print(f"{failure.__name__}: {step} after {min(samples):.1f} to {max(samples):.1f} s", flush=True)


if __name__ == "__main__":
    main()
