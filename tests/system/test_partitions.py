"""Which losses an agent takes for a partition when several nodes have one IP address, on real networks."""

import json
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from support import NODE, built, require, wait_until
from support.hosts import Host, Switch, outside
from support.namespaces import run_isolated

FAST = [
    "--gossip-interval-ms=200", "--suspect-timeout-ms=1500", "--failure-timeout-ms=3000",
    "--reconnect-interval-ms=2000", "--sync-interval-ms=2000",
]  # fmt: skip
SEED = "10.0.0.1:9100"


class Node:
    """A node that has registered a service of its own, and serves HTTP."""

    def __init__(self, host: Host, ip: str, port: int, directory: Path) -> None:
        self.host = host
        self.id = f"{ip}:{port}"
        self._http = port - 2000
        options = [
            f"--id={self.id}", "--host=0.0.0.0", f"--port={port}", f"--advertise={self.id}", f"--seed={SEED}",
            f"--http={self._http}", f"--register={self.id}/1={self.id}", "--lease-ms=0", "--allow-unencrypted",
        ]  # fmt: skip
        with (directory / f"{self.id}.log").open("wb") as log:
            self._process = subprocess.Popen(self._inside(built(NODE), "run", *options, *FAST), stdout=log, stderr=log)

    def _inside(self, *command: str) -> list[str]:
        return ["ip", "netns", "exec", self.host.space, *command]

    def _get(self, path: str) -> str:
        curl = self._inside("curl", "--silent", f"http://127.0.0.1:{self._http}{path}")
        return subprocess.run(curl, capture_output=True, text=True, check=False).stdout

    def _json(self, path: str) -> Any:
        return json.loads(self._get(path))

    def kill(self) -> None:
        self._process.kill()

    def is_partitioned(self) -> bool:
        return "\nmumbai_gossip_partitioned 0\n" not in self._get("/metrics")

    def wait_until_it_hears(self, nodes: list[Node]) -> None:
        """Waits until exactly these nodes are not DEAD."""

        def heard() -> set[str]:
            return {member["id"] for member in self._json("/members") if member["state"] != "DEAD"}

        wait_until(f"{self.id} hears {ids(nodes)}", lambda: heard() == ids(nodes))

    def wait_until_it_serves(self, nodes: list[Node]) -> None:
        def served() -> set[str]:
            instances = self._json("/services")
            is_ready = isinstance(instances, list)
            return {instance["host"] for instance in instances if instance["served"]} if is_ready else set()

        wait_until(f"{self.id} serves {ids(nodes)}", lambda: served() == ids(nodes))

    def assert_connected_to(self, nodes: list[Node]) -> None:
        self.wait_until_it_hears(nodes)
        self.wait_until_it_serves(nodes)
        assert not self.is_partitioned(), self.id

    def assert_partitioned_with(self, nodes: list[Node]) -> None:
        self.wait_until_it_hears(nodes)
        wait_until(f"{self.id} is partitioned", self.is_partitioned)


def ids(nodes: list[Node]) -> set[str]:
    return {node.id for node in nodes}


def host_with_pool(switch: Switch, last: int, workers: int, directory: Path) -> list[Node]:
    """An agent, followed by the workers on its host."""
    host = outside(switch, last)
    return [Node(host, f"10.0.0.{last}", 9100 + number, directory) for number in range(1 + workers)]


def site_behind_nat(router: Host, ip: str, hosts: int, directory: Path) -> list[Node]:
    """Hosts with one node each, which all have the router's address, and reach each other through it."""
    inner = Switch()
    router.connect(inner, "eth1", "172.17.0.1/16")
    router.call("sysctl", "-qw", "net.ipv4.ip_forward=1")
    nat = ["iptables", "-t", "nat", "-p", "udp"]
    router.call(*nat, "-A", "POSTROUTING", "-s", "172.17.0.0/16", "-j", "SNAT", "--to", ip)

    nodes = []
    for number in range(hosts):
        host, address, port = Host("inside"), f"172.17.0.{2 + number}", 9100 + number
        host.connect(inner, "eth0", f"{address}/16")
        host.ip("route", "add", "default", "via", "172.17.0.1")
        router.call(*nat, "-A", "PREROUTING", "-d", ip, "--dport", str(port), "-j", "DNAT", "--to", address)
        nodes.append(Node(host, ip, port, directory))
    return nodes


def join(nodes: list[Node]) -> None:
    for node in nodes:
        node.wait_until_it_serves(nodes)


def kill(nodes: list[Node]) -> None:
    for node in nodes:
        node.kill()


def a_pool_that_exits_beside_an_agent_is_no_partition(directory: Path) -> None:
    switch = Switch()
    agent, *pool = host_with_pool(switch, 1, 4, directory)
    (other,) = host_with_pool(switch, 2, 0, directory)
    join([agent, other, *pool])

    kill(pool)
    for node in (agent, other):
        node.assert_connected_to([agent, other])


def a_host_that_is_cut_off_is_partitioned_until_the_other_hosts_are_reachable(directory: Path) -> None:
    switch = Switch()
    minority = host_with_pool(switch, 1, 1, directory)
    cut_off = minority[0]
    agent, *pool = host_with_pool(switch, 2, 3, directory)
    third, *third_pool = host_with_pool(switch, 3, 2, directory)
    majority = [agent, third, *pool, *third_pool]
    join([*minority, *majority])

    cut_off.host.ip("link", "set", "eth0", "down")
    cut_off.assert_partitioned_with(minority)
    agent.assert_connected_to(majority)
    cut_off.wait_until_it_serves([*minority, *majority])

    # Most nodes never return, but all of their hosts do.
    kill([*pool, *third_pool])
    cut_off.host.ip("link", "set", "eth0", "up")
    cut_off.assert_connected_to([*minority, agent, third])


def the_nodes_behind_nat_count_one_by_one_unless_one_of_them_is_alive(directory: Path) -> None:
    switch = Switch()
    (agent,) = host_with_pool(switch, 1, 0, directory)
    router = outside(switch, 2)
    site = site_behind_nat(router, "10.0.0.2", 3, directory)
    join([agent, *site])

    router.ip("link", "set", "eth0", "down")
    agent.assert_partitioned_with([agent])
    agent.wait_until_it_serves([agent, *site])
    site[0].assert_connected_to(site)

    router.ip("link", "set", "eth0", "up")
    agent.wait_until_it_hears([agent, *site])
    wait_until("the partition heals", lambda: not agent.is_partitioned())
    join([agent, *site])

    # No agent can tell these two hosts from processes that have exited beside the first.
    for node in site[1:]:
        node.host.ip("link", "set", "eth0", "down")
    for node in (agent, site[0]):
        node.assert_connected_to([agent, site[0]])


@pytest.mark.privileged
@pytest.mark.parametrize(
    "scenario",
    [
        a_pool_that_exits_beside_an_agent_is_no_partition,
        a_host_that_is_cut_off_is_partitioned_until_the_other_hosts_are_reachable,
        the_nodes_behind_nat_count_one_by_one_unless_one_of_them_is_alive,
    ],
)
def test_only_peers_on_unreachable_hosts_count_toward_a_partition(
    scenario: Callable[[Path], None], tmp_path: Path
) -> None:
    require("iptables", "sysctl", "curl")
    run_isolated(scenario, tmp_path)
