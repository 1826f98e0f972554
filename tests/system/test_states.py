"""Applies every pair of events to a real instance, and checks another host's catalog and the alert.

Each pair has its own service, so all pairs run at the same time. No instance publishes its status.
"""

import itertools
import json
import signal
import time
from dataclasses import dataclass

from support import ROOT, free_port, get, require, run, wait_until
from support.site import Site

EVENTS = ("check-fails", "check-passes", "crash", "kill", "stop", "maintenance", "force-delete", "host-dies")
OBSERVER = 0


@dataclass
class Instance:
    """What has happened to an instance, and the state that an operator expects as a result."""

    events: tuple[str, str]
    is_healthy: bool = True
    is_running: bool = True
    has_host: bool = True
    state: str = "passing"

    @property
    def name(self) -> str:
        return "--".join(self.events)

    @property
    def agent(self) -> int:
        """Agent 1 dies in the first step, agent 2 in the second, and agent 3 stays."""
        return self.events.index("host-dies") + 1 if "host-dies" in self.events else 3

    def expect(self, event: str) -> None:
        was_running = self.is_running
        self.is_healthy = {"check-fails": False, "check-passes": True}.get(event, self.is_healthy)
        self.is_running &= event not in ("crash", "kill", "stop", "host-dies")
        self.has_host &= event != "host-dies"
        if event == "maintenance" or (self.state == "maintenance" and event != "force-delete"):
            self.state = "maintenance"
        elif self.is_running:
            self.state = "passing" if self.is_healthy else "failing"
        elif event == "force-delete" or (was_running and event == "stop"):
            self.state = "deregistered"
        elif self.state != "deregistered":
            self.state = "failing" if self.has_host else "unreachable"


def start(site: Site, instance: Instance) -> None:
    name = instance.name
    flags = [f"--http={site.agents[instance.agent][1]}", "--ttl=5", "--drain=0", "--check-fall=1", "--check-timeout=30"]
    service = ["sh", "-c", f"echo $$ > {name}.pid; exec sleep 600"]
    check = f"--check-command=test ! -e {name}.sick"
    site.start(name, site.node, "register", f"{name}/1", "127.0.0.1:1", *flags, check, "--", *service)


def cause(site: Site, instance: Instance, event: str) -> None:
    name, http = instance.name, f"--http={site.agents[OBSERVER][1]}"
    if event == "check-fails":
        (site.directory / f"{name}.sick").touch()
    elif event == "check-passes":
        (site.directory / f"{name}.sick").unlink(missing_ok=True)
    elif event == "maintenance":
        run(site.node, "set", f"{name}/1", "maintenance", http)
    elif event == "force-delete":
        run(site.node, "delete", f"{name}/1", "--force", "--missing-status=0", http)
    elif event == "crash" and instance.is_running:
        run("sh", "-c", f"kill -KILL $(cat {name}.pid)", cwd=site.directory)
    elif instance.is_running:
        site.stop(name, signal.SIGTERM if event == "stop" else signal.SIGKILL)


def settle(site: Site, instances: list[Instance]) -> None:
    """Waits until every state has been as expected for longer than a registration takes to expire."""
    since, wrong = time.monotonic(), {}

    def is_stable() -> bool:
        nonlocal since, wrong
        states = {it["service"]: it["state"] for it in json.loads(get(site.url(OBSERVER, "/services")))}
        wrong = {it.name: (it.state, states.get(it.name)) for it in instances if states.get(it.name) != it.state}
        if wrong:
            since = time.monotonic()
        return time.monotonic() > since + 7

    try:
        wait_until("the states settle", is_stable, patience=90)
    except AssertionError as error:
        raise AssertionError(f"expected and actual states: {wrong}") from error


def check_alert(site: Site, instances: list[Instance]) -> None:
    """Gives the observer's metrics to promtool, and expects the alert for exactly the outages."""
    lines = get(site.url(OBSERVER, "/metrics")).splitlines()
    samples = [line.rsplit(" ", 1) for line in lines if line.startswith("mumbai_gossip_service_instances")]
    down = [it.name for it in instances if it.state in ("failing", "unreachable")]
    alerts = {
        "expr": 'count by (service) (ALERTS{alertname="GossipServiceDown", alertstate="firing"})',
        "eval_time": "5m",
        "exp_samples": [{"labels": f'{{service="{name}"}}', "value": 1} for name in down],
    }
    series = [{"series": name, "values": f"{value}x5"} for name, value in samples]
    test = {"interval": "1m", "input_series": series, "promql_expr_test": [alerts]}
    path = site.directory / "alerts_test.yml"
    path.write_text(json.dumps({"rule_files": [str(ROOT / "deploy/prometheus/alerts.yml")], "tests": [test]}))
    run("promtool", "test", "rules", path)


def test_every_pair_of_events_gives_the_state_and_the_alert_that_an_operator_expects(site: Site) -> None:
    require("promtool")
    site.agents.append((free_port(), free_port()))
    site.dns.append(free_port())
    for agent in range(4):
        site.start_agent(agent, "--lease-ms=1000")
    wait_until("all agents have joined", lambda: get(site.url(OBSERVER, "/members")).count("ALIVE") == 4)
    instances = [Instance((first, second)) for first, second in itertools.product(EVENTS, repeat=2)]
    for instance in instances:
        start(site, instance)
    settle(site, instances)
    for step in (0, 1):
        site.stop(f"agent-{step + 1}", signal.SIGKILL)
        for instance in instances:
            cause(site, instance, instance.events[step])
            instance.expect(instance.events[step])
        settle(site, instances)
        check_alert(site, instances)
