"""Calls services in four languages behind nginx and HAProxy while agents and services restart.

Two agents run on loopback. `mumbai-gossip register` runs the services, and `mumbai-gossip follow` writes the backend
lists of the proxies. No request may fail.
"""

import json
import signal
import subprocess
import sys
import time
from collections import Counter
from pathlib import Path

from support import PATIENCE, get, require, wait_until
from support.callers import RATE, Caller, DirectCaller
from support.site import Site


def services(directory: Path) -> dict[str, list[str]]:
    """Builds a service in each language, and returns their commands."""
    source = Path(__file__).with_name("services")
    subprocess.run(["javac", "-d", str(directory), str(source / "Service.java")], check=True)
    subprocess.run(["go", "build", "-o", str(directory / "service-go"), str(source / "service.go")], check=True)
    return {
        "python": [sys.executable, str(source / "service.py")],
        "node": ["node", str(source / "service.js")],
        "java": ["java", "-cp", str(directory), "Service"],
        "go": [str(directory / "service-go")],
    }


def stop_node_with_registration(site: Site) -> None:
    site.start_agent(2, "--register", "last/1=1")
    wait_until("a node with a registration joins", lambda: "last/1" in get(site.url(0, "/keys")))
    site.start("watch", site.node, "watch", "last/", f"--http={site.agents[0][1]}")
    log = site.directory / "watch.log"
    wait_until("`watch` shows the registration", lambda: "last/1" in log.read_text())
    stopping = time.monotonic()
    site.processes["agent-2"].terminate()
    wait_until("its registration ends", lambda: "last/1" not in get(site.url(0, "/keys")))
    print(f"others hid a registration {(time.monotonic() - stopping) * 1000:.0f} ms after SIGTERM to its node")
    wait_until("`watch` shows its end", lambda: '{"key":"last/1"' in log.read_text())
    earlier = map(json.loads, log.read_text().split('{"key":"last/1"')[0].splitlines())
    if any((event.get("id"), event.get("after")) == ("agent-2", "DEAD") for event in earlier):
        raise AssertionError("a registration ended only after its node was DEAD: a clean stop must delete it first")


def start(site: Site, commands: dict[str, list[str]]) -> list[Caller]:
    """Starts agents, services and proxies, and a caller for each proxy."""
    for number in (0, 1):
        site.start_agent(number)
    wait_until("agents are ready", lambda: all(site.keys(number) == {} for number in (0, 1)))
    for number, (name, command) in enumerate(commands.items()):
        site.start_service(number, name, *command)
    wait_until("all services are registered", lambda: len(site.keys(0)) == len(site.keys(1)) == len(commands))
    callers = [Caller(name, url) for name, url in site.start_proxies().items()]
    for caller in callers:
        wait_until(f"{caller.name} answers", caller.is_answered)
        caller.start()
    return callers


def test_no_request_fails_while_agents_and_services_restart(site: Site) -> None:
    require("nginx", "haproxy", "node", "go", "javac")
    commands = services(site.directory)
    callers = start(site, commands)
    listed: set[int] = set()

    def call_for(seconds: int, other: int | None = None) -> None:
        """Waits until each proxy got the requests of so many seconds."""
        goals = [(caller, caller.sent() + seconds * RATE) for caller in callers]

        def are_sent() -> bool:
            if other is not None:
                listed.add(len(site.keys(other)))
            return all(caller.sent() >= goal for caller, goal in goals)

        # A caller waits for each response, so it falls behind its rate on a busy machine.
        wait_until("the requests are sent", are_sent, seconds * PATIENCE)

    lacking: Counter[str] = Counter()

    def phase(name: str) -> None:
        print(name, flush=True)
        for caller in callers:
            caller.phase = name

    def loads(agent: int) -> None:
        """The first answer of a starting agent has all services."""
        wait_until(f"agent {agent} answers", lambda: bool(lacking.update([str(len(site.keys(agent)))]) or True))

    for agent in (0, 1):
        phase(f"agent {agent} restarts")
        site.stop(f"agent-{agent}")
        site.start_again(f"agent-{agent}")
        loads(agent)
        call_for(3, 1 - agent)
        phase(f"agent {agent} is killed, and away for ten seconds")
        site.stop(f"agent-{agent}", signal.SIGKILL)
        call_for(10, 1 - agent)
        site.start_again(f"agent-{agent}")
        loads(agent)
        call_for(6, 1 - agent)
    phase("all agents restart together, and know nothing")
    for agent in (0, 1):
        site.stop(f"agent-{agent}")
    for agent in (0, 1):
        site.start_again(f"agent-{agent}")
    call_for(12)
    wait_until("all are registered again", lambda: len(site.keys(0)) == len(site.keys(1)) == len(commands))
    callers.append(DirectCaller(site, 0))
    callers[-1].start()
    for name in commands:
        call_for(1)
        phase(f"the service in {name} restarts")
        site.stop(name)
        site.start_again(name)
        wait_until(f"{name} is back", lambda: len(site.keys(0)) == len(site.keys(1)) == len(commands))
    call_for(1)
    stop_node_with_registration(site)
    for caller in callers:
        caller.end()
    assert list(lacking) == [str(len(commands))], "the first response of a starting agent lists every service"
    assert listed == {len(commands)}, "the other agent lists every service meanwhile"
    for caller in callers:
        assert not caller.failures, caller.name
        assert caller.answers.keys() == commands.keys(), f"{caller.name} reaches every service"
