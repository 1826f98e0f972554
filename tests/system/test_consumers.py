"""Runs the shipped recipes for Traefik, nginx's `resolve` and CoreDNS against the real programs."""

from __future__ import annotations

import re
import sys
import urllib.error
from collections.abc import Callable

import pytest

from support import ROOT, free_port, get, require, run, wait_until
from support.site import Site

# A consumer starts its program, and returns a function that gives the hosts that the program currently uses.
Hosts = Callable[[], set[str]]


def recipe(site: Site, name: str) -> str:
    return (ROOT / "deploy/follow" / name).read_text().replace(":5300", f":{site.dns[0]}")


def hosts_behind(port: int) -> Hosts:
    def hosts() -> set[str]:
        try:
            return {get(f"http://127.0.0.1:{port}/host") for _ in range(8)}
        except urllib.error.HTTPError:
            return set()

    return hosts


def traefik(site: Site) -> Hosts:
    require("traefik")
    port = free_port()
    (site.directory / "dynamic").mkdir()
    site.proxy_agents = [0]
    site.follow("follow", "traefik.yml", "dynamic/api.yml", "true")
    offline = ["--global.checknewversion=false", "--global.sendanonymoususage=false"]
    flags = [f"--entrypoints.web.address=127.0.0.1:{port}", "--providers.file.directory=dynamic"]
    site.start("traefik", "traefik", *offline, *flags)
    return hosts_behind(port)


def nginx(site: Site) -> Hosts:
    require("nginx")
    if [int(number) for number in re.findall(r"\d+", run("nginx", "-v").stderr)[:3]] < [1, 27, 3]:
        pytest.skip("needs nginx 1.27.3")
    port = free_port()
    temporary = "".join(f"{kind}_temp_path tmp; " for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    (site.directory / "nginx.conf").write_text(
        f"daemon off; user nobody nogroup; pid nginx.pid; events {{}}\n"
        f"http {{ access_log off; {temporary}\n{recipe(site, 'nginx-dns.conf')}"
        f"  server {{ listen 127.0.0.1:{port}; location / {{ proxy_pass http://api; }} }} }}\n"
    )
    site.start("nginx", "nginx", "-p", str(site.directory), "-e", "nginx-errors.log", "-c", "nginx.conf")
    return hosts_behind(port)


def coredns(site: Site) -> Hosts:
    require("coredns", "dig")
    port = free_port()
    (site.directory / "Corefile").write_text(recipe(site, "Corefile").replace("{", "{\n    bind 127.0.0.1"))
    site.start("coredns", "coredns", f"-dns.port={port}")
    return lambda: set(run("dig", "@127.0.0.1", "-p", port, "+short", "api.gossip", status=None).stdout.split())


@pytest.mark.parametrize("consumer", [traefik, nginx, coredns])
def test_a_consumer_follows_instances_down_to_zero(site: Site, consumer: Callable[[Site], Hosts]) -> None:
    def start_instance(host: str) -> None:
        port = str(free_port())
        (site.directory / host).mkdir()
        (site.directory / host / "host").write_text(host)
        flags = [f"--http={site.agents[1][1]}", f"--check=http://{host}:{port}/host", "--drain=0"]
        service = [sys.executable, "-m", "http.server", port, f"--bind={host}", f"--directory={host}"]
        site.start(host, site.node, "register", f"api/{host[-1]}", f"{host}:{port}", *flags, "--", *service)

    first, second = "127.20.0.1", "127.20.0.2"
    for agent in (0, 1):
        site.start_agent(agent)
    hosts = consumer(site)
    start_instance(first)
    wait_until("it uses the first instance", lambda: hosts() == {first})
    start_instance(second)
    wait_until("it uses both", lambda: hosts() == {first, second})
    # The instances keep running, so only the list can take them out of rotation.
    run(site.node, "set", "api/1", "maintenance", f"--http={site.agents[1][1]}")
    wait_until("it drops the first", lambda: hosts() == {second})
    run(site.node, "set", "api/2", "maintenance", f"--http={site.agents[1][1]}")
    wait_until("it drops the last", lambda: hosts() == set())
