"""Calls services through nginx, HAProxy, DNS and `/targets` while agents are cut off or change their address.

Agents 0 and 1 have two services each, and the proxies use only other agents. No request may fail.
"""

import json
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

from support import PATIENCE, free_port, get, require, wait_until
from support.callers import RATE, Caller, DirectCaller
from support.site import Site

SERVICES = 4
PROXY = 2


class Traffic:
    """Starts the services and proxies, sends requests, and notes every list that is incomplete."""

    def __init__(self, site: Site, proxy_agents: tuple[int, ...] = (PROXY,)) -> None:
        require("nginx", "haproxy", "dig")
        self.site = site
        self.incomplete: set[str] = set()
        site.proxy_agents = list(proxy_agents)
        for number in range(SERVICES):
            site.start_service(number, f"s{number}", sys.executable, str(Path(__file__).parent / "services/service.py"))
        wait_until("all services are registered", lambda: len(site.keys(PROXY)) == SERVICES)
        self.callers = [*(Caller(name, url) for name, url in site.start_proxies().items()), DirectCaller(site, PROXY)]
        for caller in self.callers:
            wait_until(f"{caller.name} answers", caller.is_answered)
            caller.start()

    def listed(self) -> dict[str, int]:
        """The number of services in each list."""
        dig = ["dig", "@127.0.0.1", "-p", str(self.site.dns[PROXY]), "+short", "api.gossip", "SRV"]
        return {
            "DNS": subprocess.check_output(dig, text=True).count(".ip.gossip."),
            "/targets": len(json.loads(get(self.site.url(PROXY, "/targets?prefix=api/")))),
            "follow": (self.site.directory / "api.conf").read_text().count("max_fails"),
        }

    def until(self, what: str, condition: Callable[[], object], patience: float = PATIENCE) -> None:
        def check() -> object:
            self.incomplete |= {f"{name} had {n} before {what}" for name, n in self.listed().items() if n != SERVICES}
            return condition()

        wait_until(what, check, patience)

    def run_for(self, seconds: int) -> None:
        goals = [(caller, caller.sent() + seconds * RATE) for caller in self.callers]

        def are_sent() -> bool:
            return all(caller.sent() >= goal for caller, goal in goals)

        # A caller waits for each response, so it falls behind its rate on a busy machine.
        self.until("the requests are sent", are_sent, seconds * PATIENCE)

    def assert_undisturbed(self) -> None:
        for caller in self.callers:
            caller.end()
        assert not self.incomplete
        assert {caller.name: caller.failures for caller in self.callers if caller.failures} == {}


def test_no_request_fails_while_the_proxies_agent_is_isolated(site: Site) -> None:
    # A wrong encryption key cuts an agent off in both directions, and needs no privileges.
    right, wrong = (subprocess.check_output([site.node, "keygen"]) for _ in range(2))
    for number in range(3):
        (site.directory / f"{number}.key").write_bytes(right)
        site.start_agent(number, f"--key-file={number}.key", "--lease-ms=2000")
    traffic = Traffic(site)

    def has_metric(line: str) -> bool:
        return f"\nmumbai_gossip_{line}\n" in get(site.url(PROXY, "/metrics"))

    (site.directory / f"{PROXY}.key").write_bytes(wrong)
    traffic.until("/keys hides every service", lambda: site.keys(PROXY) == {})
    assert has_metric("isolated 1")
    assert has_metric(f"retained_registrations {SERVICES}")
    traffic.run_for(4)
    (site.directory / f"{PROXY}.key").write_bytes(right)
    traffic.until("the agent has rejoined", lambda: has_metric("isolated 0") and has_metric("retained_registrations 0"))
    traffic.run_for(2)
    traffic.assert_undisturbed()

    site.stop("agent-1", signal.SIGKILL)
    wait_until("a single crashed agent loses its services", lambda: set(traffic.listed().values()) == {SERVICES // 2})


def test_no_request_fails_while_two_proxy_agents_are_cut_off_together(site: Site) -> None:
    proxies = (PROXY, PROXY + 1)
    site.agents.append((free_port(), free_port()))
    site.dns.append(free_port())
    shared, own = (subprocess.check_output([site.node, "keygen"]) for _ in range(2))
    for number in range(4):
        (site.directory / f"{number}.key").write_bytes(shared)
        site.start_agent(number, f"--key-file={number}.key", "--lease-ms=2000")
    traffic = Traffic(site, proxies)

    def use_key(key: bytes) -> None:
        for number in proxies:
            (site.directory / f"{number}.key").write_bytes(key)

    def both_have(*lines: str) -> bool:
        metrics = [get(site.url(number, "/metrics")) for number in proxies]
        return all(f"\nmumbai_gossip_{line}\n" in text for text in metrics for line in lines)

    use_key(own)
    traffic.until("/keys hides every service", lambda: all(site.keys(number) == {} for number in proxies))
    # The catalog follows the store in a task of its own, so its metrics change a moment later.
    retained = ["partitioned 1", "isolated 0", f"retained_registrations {SERVICES}"]
    traffic.until("both agents retain every service", lambda: both_have(*retained))
    instances = json.loads(get(site.url(PROXY, "/services")))
    assert {(instance["state"], instance["served"]) for instance in instances} == {("unreachable", True)}
    # This outlasts the ten seconds for which `follow` keeps services after it reconnects.
    traffic.run_for(12)
    use_key(shared)
    traffic.until("both agents have rejoined", lambda: both_have("partitioned 0", "retained_registrations 0"))
    traffic.run_for(2)
    traffic.assert_undisturbed()


def test_no_request_fails_while_an_agent_returns_at_another_address(site: Site) -> None:
    # Members are ordered by address, so the agent moves both up and down.
    lowest, middle, highest = sorted(free_port() for _ in range(3))
    http = site.agents[1][1]
    site.agents[1] = (middle, http)
    for number in range(3):
        site.start_agent(number)
    traffic = Traffic(site)

    def live_members() -> int:
        return sum(member["state"] != "DEAD" for member in json.loads(get(site.url(PROXY, "/members"))))

    for port in (highest, lowest):
        site.stop("agent-1", signal.SIGKILL)
        site.agents[1] = (port, http)
        site.start_agent(1)
        traffic.run_for(3)
        traffic.until("the old address is DEAD", lambda: live_members() == 3)
        traffic.run_for(2)
    traffic.assert_undisturbed()
