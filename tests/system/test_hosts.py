"""Which host an instance belongs to when agents fail, and when hosts are retired and replaced."""

import json
import signal
import socket
import time

import pytest

from support import PATIENCE, get, run, wait_until
from support.site import Site

OBSERVER, FALLBACK, HOST = range(3)
TTL = 5


@pytest.fixture
def cluster(site: Site) -> Site:
    start_agents(site)
    return site


def start_agents(site: Site, *flags: str) -> None:
    for agent in (OBSERVER, FALLBACK, HOST):
        site.start_agent(agent, *flags)
    wait_until("all are ready", lambda: all(get(site.url(agent, "/ready")) for agent in (OBSERVER, FALLBACK, HOST)))


def http(site: Site, *agents: int) -> list[str]:
    return [f"--http={site.agents[agent][1]}" for agent in agents]


def until_listed(site: Site, state: str, host: int = HOST, at: int = OBSERVER) -> None:
    wait_until(f"agent-{at} lists a {state} instance on agent-{host}", lambda: listed(site, at) == [(state, host)])


def listed(site: Site, at: int = OBSERVER) -> list[tuple[str, int]]:
    """The state of each instance, and the number of its host."""
    return [(it["state"], int(it["host"][-1])) for it in json.loads(get(site.url(at, "/services")))]


def register(site: Site, check: str, *agents: int) -> None:
    flags = [f"--ttl={TTL}", "--drain=0", f"--check-command={check}", *http(site, *agents)]
    site.start("register", site.node, "register", "api/1", "127.0.0.1:1", *flags, "--", "sleep", "600")


def terminate_and_retire(site: Site) -> None:
    site.stop("register", signal.SIGKILL)
    site.stop(f"agent-{HOST}", signal.SIGKILL)
    until_listed(site, "unreachable")
    assert run(site.node, "retire", f"agent-{HOST}", *http(site, OBSERVER)).stdout.endswith("removed: 1\n")
    until_listed(site, "deregistered")


@pytest.mark.parametrize("outage", [signal.SIGTERM, signal.SIGKILL, signal.SIGSTOP], ids=lambda it: it.name)
def test_register_returns_to_its_first_agent_without_a_gap(cluster: Site, outage: signal.Signals) -> None:
    register(cluster, "true", HOST, FALLBACK)
    until_listed(cluster, "passing")
    cluster.start("watch", cluster.node, "watch", "api/", *http(cluster, OBSERVER))
    events = cluster.directory / "watch.log"
    wait_until("the watch has begun", events.read_text)
    agent = cluster.processes[f"agent-{HOST}"]
    agent.send_signal(outage)
    try:
        until_listed(cluster, "passing", FALLBACK)
        wait_until("the agent is DEAD", lambda: "DEAD" in get(cluster.url(OBSERVER, "/members")))
    finally:
        agent.send_signal(signal.SIGCONT)
    if outage != signal.SIGSTOP:
        agent.wait(PATIENCE)
        cluster.start_again(f"agent-{HOST}")
    until_listed(cluster, "passing")
    time.sleep(TTL + 1)  # The last renewal at the fallback expires, which must change nothing.
    assert [it for it in map(json.loads, events.read_text().splitlines()) if "key" in it and "after" not in it] == []
    terminate_and_retire(cluster)


def test_an_instance_that_failed_at_the_fallback_returns_too(cluster: Site) -> None:
    cluster.stop(f"agent-{HOST}")
    register(cluster, "false", HOST, FALLBACK)
    until_listed(cluster, "failing", FALLBACK)
    cluster.start_again(f"agent-{HOST}")
    until_listed(cluster, "failing")
    terminate_and_retire(cluster)


@pytest.mark.parametrize(("check", "state"), [("true", "passing"), ("false", "failing")])
def test_a_retired_instance_stays_deregistered_until_the_new_machine_runs_it(
    site: Site, check: str, state: str
) -> None:
    start_agents(site, "--lease-ms=2000")
    register(site, check, HOST)
    until_listed(site, state)
    terminate_and_retire(site)
    wait_until("the lease expires", lambda: not site.keys(OBSERVER) and not site.keys(FALLBACK))
    site.start_again(f"agent-{HOST}")
    # Only the first agent that sees the host again ends the retirement.
    logs = [site.directory / f"agent-{agent}.log" for agent in (OBSERVER, FALLBACK)]
    wait_until("the retirement ends", lambda: any("no longer retired" in log.read_text() for log in logs))
    site.stop(f"agent-{FALLBACK}")
    site.start_again(f"agent-{FALLBACK}")
    time.sleep(4)  # The new machine deletes the old registration after its lease, which must change nothing.
    assert listed(site) == [("deregistered", HOST)]
    for agent in (FALLBACK, HOST):
        assert listed(site, agent) in ([], [("deregistered", HOST)])
    site.start_again("register")
    until_listed(site, state)


def test_removing_an_instance_makes_room_to_retire_its_host_in_a_full_store(site: Site) -> None:
    start_agents(site, "--max-entries=1", "--lease-ms=0")
    register(site, "true", HOST)
    until_listed(site, "passing")
    site.stop(f"agent-{HOST}", signal.SIGKILL)
    until_listed(site, "unreachable")
    retire = [site.node, "retire", f"agent-{HOST}", *http(site, OBSERVER)]
    assert "the store is full" in run(*retire, status=1).stderr
    run(site.node, "delete", "--force", "api/1", *http(site, OBSERVER))
    run(*retire)


@pytest.mark.parametrize("backlog", [0, 128], ids=["dead", "frozen"])
def test_commands_reach_their_second_agent_within_a_second(cluster: Site, backlog: int) -> None:
    def seconds(*command: str) -> float:
        start = time.monotonic()
        run(cluster.node, *command, f"--http={first.getsockname()[1]}", *http(cluster, FALLBACK))
        return time.monotonic() - start

    # A port whose queue is full leaves new connections unanswered, as a dead host does.
    with (
        socket.create_server(("127.0.0.1", 0), backlog=backlog) as first,
        socket.create_connection(first.getsockname()),
    ):
        for command in (["set", "k", "1"], ["get", "k"], ["services"], ["retire", "agent-0"]):
            times = [seconds(*command) for _ in range(3)]
            print(f"{command[0]}: {min(times):.2f} to {max(times):.2f} s")
            assert min(times) < 1
