"""Tests the DNS server with real clients: HAProxy with a large service, and unbound in strict mode."""

import json
import shutil
import subprocess
import urllib.request

import pytest

from support import ROOT, free_port, get, require, wait_until
from support.site import HAPROXY, Site

INSTANCES = 200

# One HAProxy stands in for all instances, and responds with the address on which it was reached.
BACKENDS = """
defaults
  mode http
  timeout connect 1s
  timeout client 5s
  timeout server 5s
frontend instances
{binds}
  http-request return status 200 content-type text/plain lf-string %[dst]
"""

UNBOUND = """
server:
  interface: 127.0.0.1@{port}
  username: ""
  chroot: ""
  directory: "."
  pidfile: ""
  use-syslog: no
  do-daemonize: no
  do-not-query-localhost: no
  module-config: "iterator"
  qname-minimisation: yes
  qname-minimisation-strict: yes
  harden-below-nxdomain: yes
  use-caps-for-id: yes
stub-zone:
  name: "gossip"
  stub-addr: 127.0.0.1@{agent}
# No query may leave this host.
stub-zone:
  name: "."
  stub-addr: 127.0.0.1@{agent}
"""


def start_agent_with(site: Site, services: dict[str, str]) -> None:
    (udp, http), dns = site.agents[0], site.dns[0]
    site.start("agent", site.node, "run", "--id=agent", f"--port={udp}", f"--http={http}", f"--dns={dns}")
    wait_until("the agent is ready", lambda: get(site.url(0, "/ready")))
    for key, address in services.items():
        request = urllib.request.Request(site.url(0, f"/keys/{key}"), json.dumps(address).encode(), method="PUT")
        urllib.request.urlopen(request, timeout=10).close()


@pytest.mark.parametrize("payload_size", [None, 8192], ids=["as shipped", "with truncated responses"])
def test_haproxy_reaches_each_of_200_instances(site: Site, payload_size: int | None) -> None:
    require("haproxy")
    hosts, backend, port = {f"127.20.30.{n + 1}" for n in range(INSTANCES)}, free_port(), free_port()
    binds = "\n".join(f"  bind {host}:{backend}" for host in hosts)
    (site.directory / "backends.cfg").write_text(BACKENDS.format(binds=binds))
    site.start("backends", "haproxy", "-f", "backends.cfg")
    start_agent_with(site, {f"api/{host}": f"{host}:{backend}" for host in hosts})
    config = (ROOT / "deploy/follow/haproxy-dns.cfg").read_text().replace(":5300", f":{site.dns[0]}")
    if payload_size:
        # Each response then has a different subset, so HAProxy has to remember the earlier ones.
        config = config.replace("_size 65507", f"_size {payload_size}\n    hold obsolete 1m")
    (site.directory / "proxy.cfg").write_text(HAPROXY.format(port=port) + config)
    site.start("haproxy", "haproxy", "-f", "proxy.cfg")

    def reached(requests: int) -> set[str]:
        return {get(f"http://127.0.0.1:{port}/") for _ in range(requests)}

    wait_until("HAProxy uses every instance", lambda: reached(INSTANCES) == hosts)
    assert reached(5 * INSTANCES) == hosts


def test_unbound_in_strict_mode_resolves_every_kind_of_name(site: Site) -> None:
    require("unbound", "dig")
    large = {f"large/{n}": f"127.20.30.{n + 1}:80" for n in range(INSTANCES)}
    start_agent_with(site, {"api/v2/a": "127.0.1.1:8000", "db/1": "[::1]:5432", **large})
    port = free_port()
    (site.directory / "unbound.conf").write_text(UNBOUND.format(port=port, agent=site.dns[0]))
    # The package's AppArmor profile allows only /etc/unbound, but it applies only to the installed path.
    unbound = shutil.copy(str(shutil.which("unbound")), site.directory)
    site.start("unbound", unbound, "-c", "unbound.conf")

    def dig(*arguments: str) -> str:
        command = ["dig", "@127.0.0.1", "-p", str(port), *arguments]
        return subprocess.run(command, capture_output=True, text=True, check=False).stdout

    wait_until("unbound responds", lambda: "status: NOERROR" in dig("gossip", "SOA"))
    assert dig("+short", "a.v2.api.gossip") == "127.0.1.1\n"
    for service, kind, address in (("api", "A", "127.0.1.1"), ("db", "AAAA", "::1")):
        target = dig("+short", f"_{service}._tcp.gossip", "SRV").split()[3]
        assert dig("+short", target, kind) == f"{address}\n"
    assert len(dig("+short", "large.gossip").splitlines()) == INSTANCES
    assert len(dig("+short", "_large._tcp.gossip", "SRV").splitlines()) == INSTANCES
    assert "status: NOERROR" in dig("api.gossip", "SSHFP")
    assert "status: NXDOMAIN" in dig("web.gossip")
