"""Runs the shipped recipes for proxies and resolvers against the real programs."""

import ctypes
import json
import re
import signal
import socket
import struct
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import accumulate, islice, repeat
from random import Random

import pytest

from support import PATIENCE, ROOT, free_port, require, require_root, run, wait_until
from support.callers import RATE
from support.site import NGINX_TEMPORARY_FILES, Site

# A consumer starts its program, and returns a function that sends one request and gives the hosts in the response.
type Request = Callable[[], set[str]]
type Consumer = Callable[[Site], Request]

FIRST, SECOND, THIRD = "127.20.0.1", "127.20.0.2", "127.20.0.3"
# Makes the file of any proxy invalid if it is printed bare.
SYNTAX = ' backup; } "{\n[nonsense #'
SO_ATTACH_FILTER = 26


class Instance(ThreadingHTTPServer):
    """A service that responds with its host."""

    request_queue_size = 128

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(500 if self.path == "/error" else 200)
            self.end_headers()
            self.wfile.write(self.connection.getsockname()[0].encode())

        def log_message(self, *_: object) -> None:
            pass

    def __init__(self, host: str) -> None:
        port = free_port()
        super().__init__((host, port), self.Handler)
        self.address = f"{host}:{port}"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def lose_power(self) -> None:
        """Leaves new connections unanswered, as a dead host does. A closed port would refuse them at once."""
        drop_all = ctypes.create_string_buffer(struct.pack("HBBI", 0x06, 0, 0, 0))  # The BPF program `ret #0`.
        self.socket.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, struct.pack("HP", 1, ctypes.addressof(drop_all)))


@pytest.fixture
def instances(site: Site) -> Iterator[list[Instance]]:
    """Two instances, each registered on an agent of its own. The consumers use a third agent."""
    started = [Instance(FIRST), Instance(SECOND)]
    site.proxy_agents = [0]
    site.start_agent(0)
    for number, instance in enumerate(started, 1):
        site.start_agent(number, f"--register=api/{number}={instance.address}")
    wait_until("both instances are registered", lambda: len(site.keys(0)) == len(started))
    yield started
    for instance in started:
        instance.shutdown()
        instance.server_close()


def recipe(site: Site, name: str) -> str:
    return (ROOT / "deploy/follow" / name).read_text().replace(":5300", f":{site.dns[0]}")


def through(url: str) -> Request:
    def request() -> set[str]:
        with urllib.request.urlopen(url, timeout=PATIENCE) as response:
            return {response.read().decode()}

    return request


def start_traefik(site: Site) -> str:
    require("traefik")
    port = free_port()
    (site.directory / "dynamic").mkdir()
    site.follow("follow", "traefik.yml", "dynamic/api.yml", "true")
    offline = ["--global.checknewversion=false", "--global.sendanonymoususage=false"]
    flags = [f"--entrypoints.web.address=127.0.0.1:{port}", "--providers.file.directory=dynamic"]
    site.start("traefik", "traefik", *offline, *flags)
    return f"http://127.0.0.1:{port}/"


def traefik(site: Site) -> Request:
    return through(start_traefik(site))


NGINX = ["nginx", "-p", ".", "-e", "nginx-errors.log", "-c", "nginx.conf"]


def start_nginx(site: Site, upstream: str) -> Request:
    port = free_port()
    (site.directory / "nginx.conf").write_text(
        f"daemon off; user nobody nogroup; pid nginx.pid; events {{}}\n"
        f"http {{ access_log off; {NGINX_TEMPORARY_FILES}\n{upstream}"
        f"  server {{ listen 127.0.0.1:{port}; location / {{ proxy_pass http://api; proxy_connect_timeout 1s; }} }} }}"
    )
    site.start("nginx", *NGINX)
    return through(f"http://127.0.0.1:{port}/")


def nginx(site: Site) -> Request:
    require("nginx")
    site.follow("follow", "nginx.conf", "api.conf", f"test ! -s nginx.pid || {' '.join(NGINX)} -s reload")
    return start_nginx(site, "include api.conf;")


def nginx_dns(site: Site) -> Request:
    require("nginx")
    if [int(number) for number in re.findall(r"\d+", run("nginx", "-v").stderr)[:3]] < [1, 27, 3]:
        pytest.skip("needs nginx 1.27.3")
    return start_nginx(site, recipe(site, "nginx-dns.conf"))


def haproxy(site: Site) -> Request:
    return through(site.start_haproxy())


def haproxy_dns(site: Site) -> Request:
    require("haproxy")
    return through(site.start_haproxy_with_dns())


def coredns(site: Site) -> Request:
    require("coredns", "dig")
    port = free_port()
    (site.directory / "Corefile").write_text(recipe(site, "Corefile").replace("{", "{\n    bind 127.0.0.1"))
    site.start("coredns", "coredns", f"-dns.port={port}")
    return lambda: set(run("dig", "@127.0.0.1", "-p", port, "+short", "api.gossip", status=None).stdout.split())


def hosts(request: Request) -> set[str]:
    """The hosts that a consumer currently uses."""
    try:
        return {host for _ in range(8) for host in request()}
    except urllib.error.HTTPError:
        return set()


@pytest.mark.parametrize("consumer", [traefik, nginx_dns, coredns])
def test_a_consumer_follows_instances_down_to_zero(site: Site, instances: list[Instance], consumer: Consumer) -> None:
    def write(key: str, value: str) -> None:
        run(site.node, "set", key, value, f"--http={site.agents[1][1]}")

    request = consumer(site)
    wait_until("it uses both instances", lambda: hosts(request) == {FIRST, SECOND})
    # The instances keep running, so only the list can take them out of rotation.
    write("api/1", "maintenance")
    wait_until("it drops the first", lambda: hosts(request) == {SECOND})
    write("api/2", "maintenance")
    wait_until("it drops the last", lambda: hosts(request) == set())
    write("api/3", instances[0].address)
    wait_until("it uses a new instance", lambda: hosts(request) == {FIRST})


@pytest.mark.usefixtures("instances")
@pytest.mark.parametrize("consumer", [traefik, nginx, haproxy])
def test_configuration_syntax_in_keys_and_values_does_not_affect_a_proxy(site: Site, consumer: Consumer) -> None:
    def write(key: str, value: str) -> None:
        run(site.node, "set", key, value, f"--http={site.agents[1][1]}")

    request = consumer(site)
    wait_until("it uses both instances", lambda: hosts(request) == {FIRST, SECOND})
    with Instance(THIRD) as third:
        write("api/setting", SYNTAX)
        write("api/not-an-address", f"{third.address}{SYNTAX}")
        write(f"api/3{SYNTAX}", json.dumps({"address": third.address, "note": SYNTAX}))
        write("api/1", "in maintenance")
        wait_until("it uses the new instance", lambda: hosts(request) == {SECOND, THIRD})
        third.shutdown()


def steady_gaps() -> Iterator[float]:
    """The traffic of a poller, which can keep a proxy's retries in step with its round robin."""
    return repeat(1 / RATE)


def random_gaps() -> Iterator[float]:
    return map(Random(1).expovariate, repeat(RATE))


@pytest.mark.privileged
@pytest.mark.parametrize("gaps", [steady_gaps, random_gaps])
@pytest.mark.parametrize("consumer", [traefik, nginx, nginx_dns, haproxy, haproxy_dns, coredns])
def test_no_request_fails_while_a_dead_host_is_listed(
    site: Site, instances: list[Instance], consumer: Consumer, gaps: Callable[[], Iterator[float]]
) -> None:
    # On recent kernels, `lose_power` needs CAP_NET_ADMIN.
    require_root()
    request = consumer(site)
    wait_until("it uses both instances", lambda: hosts(request) == {FIRST, SECOND})
    # Sleeping for each gap instead would let the rate drift.
    schedule = accumulate(gaps(), initial=time.monotonic())
    sent: list[Future[set[str]]] = []
    with ThreadPoolExecutor(100) as pool:

        def send_for_a_second() -> None:
            for due in islice(schedule, RATE):
                time.sleep(max(0, due - time.monotonic()))
                sent.append(pool.submit(request))

        send_for_a_second()
        instances[1].lose_power()
        site.stop("agent-2", signal.SIGKILL)
        # Another thread waits, so that polling does not disturb the schedule.
        dropped = pool.submit(wait_until, "the dead host is dropped", lambda: "api/2" not in site.keys(0), 2 * PATIENCE)
        while not dropped.done():
            send_for_a_second()
        dropped.result()
        for _ in range(3):
            send_for_a_second()
    failures = [it.exception() or it.result() for it in sent if it.exception() or not it.result() & {FIRST, SECOND}]
    print(f"{len(failures)} of {len(sent)} requests failed")
    assert not failures
    wait_until("it uses only the remaining host", lambda: hosts(request) == {FIRST})


@pytest.mark.usefixtures("instances")
def test_error_responses_take_no_instance_out_of_traefik(site: Site) -> None:
    url = start_traefik(site)
    wait_until("it uses both instances", lambda: hosts(through(url)) == {FIRST, SECOND})
    for _ in range(20):
        with pytest.raises(urllib.error.HTTPError, match="500"):
            through(f"{url}error")()
    assert hosts(through(url)) == {FIRST, SECOND}


def test_the_tutorials_queries_find_a_service_of_another_agent(site: Site) -> None:
    require("dig", "coredns")
    site.start_agent(0, "--register=api/host-0=192.0.2.10:8000")
    site.start_agent(1)
    forwarder = free_port()
    corefile = (ROOT / "deploy/follow/Corefile").read_text().replace(":5300", f":{site.dns[1]}")
    (site.directory / "Corefile").write_text(corefile.replace("{", "{\n    bind 127.0.0.1"))
    site.start("coredns", "coredns", f"-dns.port={forwarder}")

    def dig(server: str, query: str) -> str:
        port = {"@127.0.0.1 -p 5300": site.dns[1], "@192.0.2.11": forwarder}[server]
        return run("dig", "@127.0.0.1", "-p", port, *query.split(), status=None).stdout

    page = (ROOT / "docs/services.md").read_text()
    shown = re.findall(r"^\$ dig (@\S+(?: -p \d+)?) (.+)\n(.+\n)", page, re.MULTILINE)
    assert len(shown) == page.count("$ dig") > 0
    answers = [answer for _, _, answer in shown]
    wait_until(f"dig prints {answers}", lambda: [dig(server, query) for server, query, _ in shown] == answers)
