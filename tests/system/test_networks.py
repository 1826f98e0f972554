"""Runs clusters in small networks of namespaces: NAT, published ports, several addresses and small packets."""

import json
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from support import LANGUAGES, PATIENCE, node_commands, require
from support.hosts import Host, Switch, outside, run
from support.namespaces import run_isolated

# With these, a node that others ignore warns after six seconds instead of thirty.
FAST = [
    "--gossip-interval-ms=200", "--suspect-timeout-ms=700", "--failure-timeout-ms=1200", "--verify-timeout-ms=400",
    "--reconnect-interval-ms=2000", "--sync-interval-ms=2000",
]  # fmt: skip


class Cluster:
    """Nodes with one entry each, which all of them have to load."""

    def __init__(self, programs: dict[str, list[str]], directory: Path) -> None:
        self._programs = programs
        self._directory = directory
        self._nodes: dict[str, subprocess.Popen[bytes]] = {}

    def start(self, name: str, host: Host, language: str, *options: str) -> None:
        command = [*self._programs[language], "run", "--id", name, "--port", "9100", "--log", "debug"]
        command.append("--allow-unencrypted")
        with self._log(name).open("wb") as log:
            self._nodes[name] = subprocess.Popen(
                ["ip", "netns", "exec", host.space, *command, "--set", f"from/{name}=1", *options],
                stdout=log,
                stderr=subprocess.STDOUT,
                stdin=subprocess.DEVNULL,
            )

    def _log(self, name: str) -> Path:
        return self._directory / f"{name}.log"

    def log(self, name: str) -> str:
        return self._log(name).read_text(errors="replace")

    def missing(self) -> list[str]:
        """What keeps the nodes from being ready, with the entries of all."""
        texts = {name: self.log(name) for name in self._nodes}
        return [f"{name} is not ready" for name, text in texts.items() if "synchronized" not in text] + [
            f"{name} has no entry of {other}"
            for name, text in texts.items()
            for other in texts
            if other != name and f"from/{other}" not in text
        ]

    def stop(self) -> None:
        for node in self._nodes.values():
            node.terminate()
        for node in self._nodes.values():
            node.wait(PATIENCE)


def wait_for(missing: Callable[[], list[str]]) -> list[str]:
    """Waits until nothing is missing; returns what is at the end."""
    end = time.monotonic() + PATIENCE
    while (left := missing()) and time.monotonic() < end:
        time.sleep(0.2)
    return left


def behind_nat(switch: Switch, last: int, *, is_published: bool) -> Host:
    """A host like a container, perhaps published at port 9101 of 10.0.0.`last`."""
    router, inner, inside = outside(switch, last), Switch(), Host("container")
    router.connect(inner, "docker0", "172.17.0.1/16")
    inside.connect(inner, "eth0", "172.17.0.2/16")
    inside.ip("route", "add", "default", "via", "172.17.0.1")
    router.call("sysctl", "-qw", "net.ipv4.ip_forward=1")
    nat = ["iptables", "-t", "nat", "-p", "udp"]
    router.call(*nat, "-A", "POSTROUTING", "-o", "eth0", "-j", "MASQUERADE", "--random-fully")
    if is_published:
        router.call(*nat, "-A", "PREROUTING", "-i", "eth0", "--dport", "9101", "-j", "DNAT", "--to", "172.17.0.2:9100")
    return inside


CONTAINER = ("--host", "0.0.0.0", "--advertise")
SEED = ("--seed", "10.0.0.2:9100")


def published_port(cluster: Cluster, languages: list[str], *options: str) -> list[str]:
    """a container whose port is published with another number"""
    switch = Switch()
    container = behind_nat(switch, 1, is_published=True)
    cluster.start("a", outside(switch, 2), languages[1], "--host", "10.0.0.2", *options)
    cluster.start("c", container, languages[0], *CONTAINER, "10.0.0.1:9101", *SEED, *options)
    return wait_for(cluster.missing)


def published_port_with_keys(cluster: Cluster, languages: list[str]) -> list[str]:
    """the same, with keys"""
    with tempfile.NamedTemporaryFile("w", suffix=".key") as keys:
        keys.write("1f" * 32 + "\n")
        keys.flush()
        return published_port(cluster, languages, "--key-file", keys.name)


def nat_on_both_sides(cluster: Cluster, languages: list[str]) -> list[str]:
    """two containers on different hosts"""
    switch = Switch()
    for number, (name, language) in enumerate(zip("ab", languages[:2], strict=True), 1):
        seed = ("--seed", "10.0.0.1:9101") if number > 1 else ()
        host = behind_nat(switch, number, is_published=True)
        cluster.start(name, host, language, *CONTAINER, f"10.0.0.{number}:9101", *seed)
    return wait_for(cluster.missing)


def several_addresses(cluster: Cluster, languages: list[str]) -> list[str]:
    """--host 0.0.0.0 on a host with several addresses"""
    switch = Switch()
    a = outside(switch, 2, "10.0.0.22/24")
    cluster.start("a", a, languages[0], *CONTAINER, "10.0.0.22:9100")
    cluster.start("b", outside(switch, 3), languages[1], "--host", "10.0.0.3", "--seed", "10.0.0.22:9100")
    return wait_for(cluster.missing)


def answers_from(expected: str, to: str, own: str) -> list[str]:
    """Sends PINGs from the test's own namespace until a node's PONG has the expected source."""

    def wrong_source() -> list[str]:
        with socket.socket(socket.AF_INET6 if ":" in own else socket.AF_INET, socket.SOCK_DGRAM) as udp:
            udp.bind((own, 0))
            udp.settimeout(1)
            address = f"{f'[{own}]' if ':' in own else own}:{udp.getsockname()[1]}"
            sender = {"protocolVersion": 1, "senderId": "peer", "address": address, "updated": 1}
            ping = {**sender, "type": "PING", "timestamp": int(time.time() * 1000), "data": {"pingId": "abcdefghijkl"}}
            udp.sendto(json.dumps(ping).encode(), (to, 9100))
            try:
                source = udp.recvfrom(2000)[1][0]
            except TimeoutError:
                source = "nowhere"
        return [] if source == expected else [f"the answer comes from {source}, not from {expected}"]

    return wait_for(wrong_source)


def sources_other_than(expected: str, own: str) -> list[str]:
    """Waits until the node's seed, which is on port 9200 of the test's own namespace, gets a probe from the source."""
    with socket.socket(socket.AF_INET6 if ":" in own else socket.AF_INET, socket.SOCK_DGRAM) as seed:
        seed.bind((own, 9200))
        seed.settimeout(10)

        def wrong_source() -> list[str]:
            source = seed.recvfrom(2000)[1][0]
            return [] if source == expected else [f"the probe comes from {source}, not from {expected}"]

        return wait_for(wrong_source)


def neighbor() -> Host:
    """A host at 10.0.0.2 and fd00::2, linked to the test's own namespace at 10.0.0.1 and fd00::1."""
    host = Host("a")
    run("ip", "link", "add", "peer", "type", "veth", "peer", "name", "eth0", "netns", host.space)
    run("ip", "link", "set", "peer", "up")
    host.ip("link", "set", "eth0", "up")
    for own, primary in (("10.0.0.1/24", "10.0.0.2/24"), ("fd00::1/64", "fd00::2/64")):
        run("ip", "address", "add", own, "dev", "peer", "nodad")
        host.ip("address", "add", primary, "dev", "eth0", "nodad")
    return host


def loopback_advertised(cluster: Cluster, languages: list[str]) -> list[str]:
    """a container that advertises a forwarded port on its host's loopback address"""
    cluster.start("a", neighbor(), languages[0], "--host", "::", "--advertise", "::1", "--seed", "[fd00::1]:9200")
    return sources_other_than("fd00::2", "fd00::1")


def local_route(cluster: Cluster, languages: list[str]) -> list[str]:
    """an IPv6 address that the host has from a local route instead of an interface"""
    host = neighbor()
    host.ip("route", "add", "local", "fd01::/96", "dev", "eth0")
    host.call("sysctl", "-qw", "net.ipv6.ip_nonlocal_bind=1")
    cluster.start("a", host, languages[0], "--host", "::", "--advertise", "fd01::50", "--seed", "[fd00::1]:9200")
    return sources_other_than("fd01::50", "fd00::1")


def late_address(cluster: Cluster, languages: list[str]) -> list[str]:
    """--host :: with a floating address that arrives after the start, and leaves again"""
    host = neighbor()
    for own, primary, floating in (("10.0.0.1", "10.0.0.2", "10.0.0.99"), ("fd00::1", "fd00::2", "fd00::99")):
        seed = f"[{own}]:9200" if ":" in own else f"{own}:9200"
        cluster.start("a", host, languages[0], "--host", "::", "--advertise", floating, "--seed", seed)
        if silent := answers_from(primary, primary, own):
            return silent
        # A deprecated address is never the source that the system chooses.
        host.ip("address", "add", floating, "dev", "eth0", "nodad", "preferred_lft", "0")
        if wrong := answers_from(floating, floating, own):
            return wrong
        host.ip("address", "del", floating, "dev", "eth0")
        if wrong := sources_other_than(primary, own):
            return wrong
        cluster.stop()
    return []


def floating_address_gone(cluster: Cluster, languages: list[str]) -> list[str]:
    """the advertised address moves from the host to a NAT router"""
    switch = Switch()
    container = behind_nat(switch, 1, is_published=True)
    container.ip("address", "add", "10.0.0.1/32", "dev", "lo")
    cluster.start("c", container, languages[0], *CONTAINER, "10.0.0.1:9101", *SEED)
    wait_for(lambda: [] if "listening" in cluster.log("c") else ["c has not started"])
    container.ip("address", "del", "10.0.0.1/32", "dev", "lo")
    cluster.start("a", outside(switch, 2), languages[1], "--host", "10.0.0.2")
    return wait_for(cluster.missing)


def nonlocal_bind(cluster: Cluster, languages: list[str]) -> list[str]:
    """behind IPv6 NAT, a host that lets sockets bind to foreign addresses and send from them"""
    switch, inner, host = Switch(), Switch(), Host("balancer")
    router = outside(switch, 1)
    router.connect(inner, "eth1", "fd01::1/64")
    host.connect(inner, "eth0", "fd01::2/64")
    host.ip("route", "add", "default", "via", "fd01::1")
    host.call("sysctl", "-qw", "net.ipv6.ip_nonlocal_bind=1")
    # A transparent proxy has this route, which does not make every address the host's own.
    host.ip("route", "add", "local", "::/0", "dev", "lo", "table", "100")
    router.call("sysctl", "-qw", "net.ipv6.conf.all.forwarding=1")
    # Clouds drop datagrams with a source that the host was not given.
    router.call("ip6tables", "-A", "FORWARD", "-i", "eth1", "!", "-s", "fd01::2", "-j", "DROP")
    nat = ["ip6tables", "-t", "nat", "-p", "udp"]
    router.call(*nat, "-A", "POSTROUTING", "-o", "eth0", "-j", "MASQUERADE")
    router.call(*nat, "-A", "PREROUTING", "-i", "eth0", "-j", "DNAT", "--to", "fd01::2")
    cluster.start("a", outside(switch, 2), languages[1], "--host", "fd00::2")
    cluster.start("c", host, languages[0], "--host", "::", "--advertise", "fd00::1", "--seed", "[fd00::2]:9100")
    return wait_for(cluster.missing)


def ipv6_only(cluster: Cluster, languages: list[str]) -> list[str]:
    """--host :: on hosts with IPv6 alone and several addresses"""
    switch = Switch()
    for last, (name, language) in enumerate(zip("ab", languages[:2], strict=True), 2):
        host = Host(name)
        host.connect(switch, "eth0", f"fd00::{last}2/64", f"fd00::{last}/64")
        seed = ("--seed", "[fd00::22]:9100") if last > 2 else ()
        cluster.start(name, host, language, "--host", "::", "--advertise", f"[fd00::{last}2]:9100", *seed)
    return wait_for(cluster.missing)


def small_packets(cluster: Cluster, languages: list[str]) -> list[str]:
    """a path of 1,280 bytes that loses ICMP"""
    router = Host("router")
    hosts = []
    for number in (1, 2, 3):
        side = Switch()
        router.connect(side, f"eth{number}", f"10.9.{number}.1/24")
        host = Host(f"host-{number}")
        host.connect(side, "eth0", f"10.9.{number}.2/24")
        host.ip("route", "add", "default", "via", f"10.9.{number}.1")
        router.ip("link", "set", f"eth{number}", "mtu", "1280" if number > 1 else "1500")
        hosts.append(host)
    router.call("sysctl", "-qw", "net.ipv4.ip_forward=1")
    router.call("iptables", "-A", "OUTPUT", "-p", "icmp", "--icmp-type", "fragmentation-needed", "-j", "DROP")
    texts = (f"{n * 0x9E3779B97F4A7C15:x}{n * 0xC2B2AE3D27D4EB4F:x}" for n in range(500))
    entries = [f"--set=many/{n}={text}" for n, text in enumerate(texts)]
    cluster.start("a", hosts[0], languages[0], "--host", "10.9.1.2", *entries)
    for name, number, language in (("b", 2, languages[1]), ("c", 3, languages[2])):
        cluster.start(name, hosts[number - 1], language, "--host", f"10.9.{number}.2", "--seed", "10.9.1.2:9100")

    def lacks_entries() -> list[str]:
        return [f"{name} lacks entries" for name in "bc" if "many/499" not in cluster.log(name)]

    return wait_for(lambda: cluster.missing() + lacks_entries())


def link_returns(cluster: Cluster, languages: list[str]) -> list[str]:
    """a link that goes away for ten seconds and returns"""
    switch = Switch()
    a, b = outside(switch, 2), outside(switch, 3)
    cluster.start("a", a, languages[0], "--host", "10.0.0.2")
    cluster.start("b", b, languages[1], "--host", "10.0.0.3", *SEED)
    if left := wait_for(cluster.missing):
        return left
    b.ip("link", "set", "eth0", "down")
    wait_for(lambda: [it for it in "ab" if "DEAD" not in cluster.log(it)])
    # What was written meanwhile arrives, too.
    cluster.start("c", outside(switch, 4), languages[2], "--host", "10.0.0.4", *SEED)
    b.ip("link", "set", "eth0", "up")

    def alone() -> list[str]:
        return [f"{name} is alone" for name in "ab" if "ALIVE" not in cluster.log(name).rpartition("DEAD")[2]]

    return wait_for(lambda: cluster.missing() + alone())


def warns(cluster: Cluster, name: str, text: str) -> list[str]:
    return wait_for(lambda: [] if text in cluster.log(name) else [f"{name} does not warn: {text}"])


def nobody_reaches_it(cluster: Cluster, languages: list[str]) -> list[str]:
    """a container whose port is not published: one warning"""
    switch = Switch()
    cluster.start("a", outside(switch, 2), languages[1], "--host", "10.0.0.2", *FAST)
    container = behind_nat(switch, 1, is_published=False)
    cluster.start("c", container, languages[0], *CONTAINER, "10.0.0.1:9101", *SEED, *FAST)
    return warns(cluster, "c", "cannot reach it at 10.0.0.1:9101")


def host_forgotten(cluster: Cluster, languages: list[str]) -> list[str]:
    """a node that listens on 127.0.0.1, with a seed elsewhere: one warning"""
    switch = Switch()
    cluster.start("c", outside(switch, 1), languages[0], *SEED)
    return warns(cluster, "c", "start it with --host")


def no_route(cluster: Cluster, languages: list[str]) -> list[str]:
    """no route to the seed: one warning"""
    cluster.start("c", outside(Switch(), 1), languages[0], "--host", "10.0.0.1", "--seed", "192.0.2.1:9100")
    return warns(cluster, "c", "addresses, routes and firewall")


def firewall(cluster: Cluster, languages: list[str]) -> list[str]:
    """a firewall of the host forbids to send: one warning"""
    host = outside(Switch(), 1)
    host.call("iptables", "-A", "OUTPUT", "-p", "udp", "--dport", "9100", "-j", "REJECT")
    cluster.start("c", host, languages[0], "--host", "10.0.0.1", *SEED)
    return warns(cluster, "c", "addresses, routes and firewall")


def address_gone(cluster: Cluster, languages: list[str]) -> list[str]:
    """the host loses the address of its node: one warning"""
    host = outside(Switch(), 1, "10.0.0.11/24")
    cluster.start("c", host, languages[0], "--host", "10.0.0.11", *SEED)
    wait_for(lambda: [] if "listening on" in cluster.log("c") else ["c has not started"])
    host.ip("address", "del", "10.0.0.11/24", "dev", "eth0")
    return warns(cluster, "c", "addresses, routes and firewall")


def entries_lost(cluster: Cluster, languages: list[str]) -> list[str]:
    """a network that loses all but small datagrams: one warning"""
    switch = Switch()
    a, b = outside(switch, 2), outside(switch, 3)
    # Loading a store needs large ones.
    a.call("iptables", "-A", "OUTPUT", "-p", "udp", "-m", "length", "--length", "500:", "-j", "DROP")
    entries = [f"--set=many/{n}={n * 0x9E3779B97F4A7C15:x}{n * 0xC2B2AE3D27D4EB4F:x}" for n in range(500)]
    cluster.start("a", a, languages[1], "--host", "10.0.0.2", *entries, *FAST)
    cluster.start("c", b, languages[0], "--host", "10.0.0.3", *SEED, *FAST)
    return warns(cluster, "c", "--max-packet-size 1150")


NETWORKS = (
    published_port, published_port_with_keys, nat_on_both_sides, several_addresses, ipv6_only, small_packets,
    link_returns, nobody_reaches_it, host_forgotten, no_route, firewall,
    address_gone, entries_lost, late_address, floating_address_gone, nonlocal_bind, loopback_advertised, local_route,
)  # fmt: skip


type Network = Callable[[Cluster, list[str]], list[str]]


def run_network(network: Network, programs: dict[str, list[str]], languages: list[str], directory: Path) -> None:
    cluster = Cluster(programs, directory)
    try:
        problems = network(cluster, languages)
    finally:
        cluster.stop()
    for log in sorted(directory.glob("*.log")):
        lines = [line for line in log.read_text(errors="replace").splitlines() if "many/" not in line]
        print("".join(f"{log.stem}: {line[:300]}\n" for line in lines[-12:]), end="")
    assert not problems, f"{network.__doc__}: {problems}"


@pytest.mark.privileged
@pytest.mark.parametrize("first", LANGUAGES)
@pytest.mark.parametrize("network", NETWORKS)
def test_nodes_converge_or_say_why_they_cannot(network: Network, first: str, tmp_path: Path) -> None:
    """Each language takes each role. Where two nodes are enough, there is no third node that could relay entries."""
    require("iptables", "sysctl")
    start = LANGUAGES.index(first)
    languages = [*LANGUAGES[start:], *LANGUAGES[:start]]
    run_isolated(run_network, network, node_commands(), languages, tmp_path)
