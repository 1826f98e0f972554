#!/usr/bin/env python3
"""Calls services in four languages behind nginx and HAProxy while agents and services restart.

    tools/check_services.py [--node NODE]

Two agents run on loopback. `mumbai-gossip register` runs the services, and `mumbai-gossip follow` writes the lists of
the proxies. No request may fail. Programs that are not installed are left out, and named.
"""

from __future__ import annotations

import argparse
import json
import random
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import urllib.error
import urllib.request
from collections import Counter, deque
from collections.abc import Callable
from contextlib import suppress
from http.client import HTTPException
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
RATE = 25
PATIENCE = 30.0
HAPROXY = """
defaults
  mode http
  timeout connect 1s
  timeout client 5s
  timeout server 5s
frontend front
  bind 127.0.0.1:{port}
  default_backend api
"""


def free_port() -> int:
    """A free port below those of clients: one of them could take it while an agent is away."""
    for port in random.sample(range(10_000, 30_000), 100):
        with socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp, suppress(OSError):
            for probe in (tcp, udp):
                probe.bind(("127.0.0.1", port))
            return port
    raise SystemExit("no free port from 10000 to 29999")


def get(url: str) -> str:
    with urllib.request.urlopen(url, timeout=3) as response:
        text: str = response.read().decode()
        return text


def wait_until(what: str, is_so: Callable[[], bool], patience: float = PATIENCE) -> None:
    end = time.monotonic() + patience
    while time.monotonic() < end:
        try:
            if is_so():
                return
        except (OSError, ValueError):
            pass
        time.sleep(0.05)
    raise SystemExit(f"not within {patience:.0f} s: {what}")


class Caller(threading.Thread):
    """Sends requests at a fixed rate, and counts the answers and the failures."""

    def __init__(self, name: str, url: str) -> None:
        super().__init__(name=name, daemon=True)
        self.url = url
        self.answers: Counter[str] = Counter()
        self.failures: list[str] = []
        self.phase = ""
        self.is_running = True

    def end(self) -> None:
        """Ends, and prints what failed."""
        self.is_running = False
        self.join()
        answers = ", ".join(f"{language} {count}" for language, count in sorted(self.answers.items()))
        print(f"{self.name}: {len(self.failures)} of {self.sent()} requests failed ({answers})")
        for failure, count in Counter(self.failures).most_common(10):
            print(f"  {count} x {failure}")

    def sent(self) -> int:
        return self.answers.total() + len(self.failures)

    def call(self) -> str:
        return get(self.url)

    def is_answered(self) -> bool:
        return bool(self.call())

    def run(self) -> None:
        due = time.monotonic()
        while self.is_running:
            try:
                self.answers[self.call()] += 1
            except (OSError, ValueError, IndexError, HTTPException) as why:
                self.failures.append(f"{self.phase}: {why}")
            due += 1 / RATE
            time.sleep(max(0.0, due - time.monotonic()))


class DirectCaller(Caller):
    """Calls the services that an agent lists, only once: proxies hide a service that is gone."""

    def __init__(self, url: str) -> None:
        super().__init__("without a proxy", url)
        self._listed: deque[list[str]] = deque(maxlen=RATE // 5)

    def call(self) -> str:
        self._listed.append(list(json.loads(get(self.url)).values()))
        # Like any caller, it learns of a change a little later.
        return get(f"http://{random.choice(self._listed[0])}/")


class Site:
    """Agents, services and proxies on this host."""

    def __init__(self, node: str, directory: Path) -> None:
        self.node = node
        self.directory = directory
        self.agents = [(free_port(), free_port()) for _ in range(3)]
        self.dns = [free_port() for _ in self.agents]
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.commands: dict[str, list[str]] = {}

    def start(self, name: str, *command: str) -> None:
        self.commands[name] = list(command)
        with (self.directory / f"{name}.log").open("ab") as log:
            self.processes[name] = subprocess.Popen(
                command, stdout=log, stderr=log, stdin=subprocess.DEVNULL, cwd=self.directory
            )

    def stop(self, name: str, how: signal.Signals = signal.SIGTERM) -> None:
        self.processes[name].send_signal(how)
        self.processes[name].wait()

    def start_again(self, name: str) -> None:
        self.start(name, *self.commands[name])

    def start_agent(self, number: int) -> None:
        self.start_agent_with(number)

    def url(self, agent: int, path: str) -> str:
        return f"http://127.0.0.1:{self.agents[agent][1]}{path}"

    def start_agent_with(self, number: int, *options: str) -> None:
        (udp, http), (other, _) = self.agents[number], self.agents[0 if number else 1]
        self.start(
            f"agent-{number}", self.node, "run", f"--id=agent-{number}", f"--port={udp}", f"--seed=127.0.0.1:{other}",
            f"--http={http}", f"--dns={self.dns[number]}", *options,
        )  # fmt: skip

    def keys(self, agent: int) -> dict[str, str]:
        found: dict[str, str] = json.loads(get(self.url(agent, "/keys?prefix=api/")))
        return found

    def start_service(self, number: int, name: str, *command: str) -> None:
        port = free_port()
        # Each knows only its own agent, so its registration has to outlive that.
        agent = self.agents[number % 2][1]
        self.start(
            name, self.node, "register", f"api/{name}", f"127.0.0.1:{port}", f"--http={agent}",
            f"--check=http://127.0.0.1:{port}/", "--", *command, str(port),
        )  # fmt: skip

    def follow(self, name: str, template: str, output: str, reload: str) -> None:
        agents = [f"--http={http}" for _, http in self.agents[:2]]
        template = str(ROOT / "deploy/follow" / template)
        files = [f"--template={template}", f"--output={output}"]
        self.start(name, self.node, "follow", "api/", *agents, *files, f"--exec={reload}")
        wait_until(f"{name} writes {output}", (self.directory / output).exists)

    def start_proxies(self) -> dict[str, str]:
        urls = {}
        if shutil.which("nginx"):
            port = free_port()
            (self.directory / "nginx.conf").write_text(
                f"daemon off; pid nginx.pid; error_log nginx-errors.log; events {{}}\n"
                f"http {{ access_log off; include api.conf;\n"
                f"  server {{ listen 127.0.0.1:{port}; location / {{ proxy_pass http://api; }} }} }}\n"
            )
            nginx = ["nginx", "-p", str(self.directory), "-e", "nginx-errors.log", "-c", "nginx.conf"]
            self.follow("follow-nginx", "nginx.conf", "api.conf", f"test ! -s nginx.pid || {' '.join(nginx)} -s reload")
            self.start("nginx", *nginx)
            urls["nginx"] = f"http://127.0.0.1:{port}/"
        if shutil.which("haproxy"):
            port = free_port()
            (self.directory / "haproxy.cfg").write_text(HAPROXY.format(port=port))
            reload = "test ! -s haproxy.pid || kill -USR2 $(head -n 1 haproxy.pid)"
            self.follow("follow-haproxy", "haproxy.cfg", "api.cfg", reload)
            self.start("haproxy", "haproxy", "-W", "-p", "haproxy.pid", "-f", "haproxy.cfg", "-f", "api.cfg")
            urls["haproxy"] = f"http://127.0.0.1:{port}/"
            urls["haproxy by DNS"] = self.start_haproxy_with_dns()
        return urls

    def start_haproxy_with_dns(self) -> str:
        port = free_port()
        config = (ROOT / "deploy/follow/haproxy-dns.cfg").read_text()
        one = "    nameserver agent 127.0.0.1:5300\n"
        both = "".join(f"    nameserver agent-{n} 127.0.0.1:{dns}\n" for n, dns in enumerate(self.dns[:2]))
        (self.directory / "dns.cfg").write_text(HAPROXY.format(port=port) + config.replace(one, both))
        self.start("haproxy-dns", "haproxy", "-W", "-f", "dns.cfg")
        return f"http://127.0.0.1:{port}/"

    def close(self) -> None:
        for process in reversed(self.processes.values()):
            process.terminate()
        for process in self.processes.values():
            process.wait()


def services(directory: Path) -> dict[str, list[str]]:
    """The services whose languages are installed."""
    source = ROOT / "tools/services"
    commands = {"python": [sys.executable, str(source / "service.py")]}
    if shutil.which("node"):
        commands["node"] = ["node", str(source / "service.js")]
    if shutil.which("javac"):
        subprocess.run(["javac", "-d", str(directory), str(source / "Service.java")], check=True)
        commands["java"] = ["java", "-cp", str(directory), "Service"]
    if shutil.which("go"):
        subprocess.run(["go", "build", "-o", str(directory / "service-go"), str(source / "service.go")], check=True)
        commands["go"] = [str(directory / "service-go")]
    return commands


def stop_node_with_registration(site: Site) -> None:
    site.start_agent_with(2, "--register", "last/1=1")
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
        raise SystemExit("a registration ended only after its node was DEAD: a clean stop must delete it first")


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


def check(site: Site) -> bool:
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

        wait_until("the requests are sent", are_sent)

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
    callers.append(DirectCaller(site.url(0, "/keys?prefix=api/")))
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
    print(f"services in the first answers of starting agents: {dict(lacking)} of {len(commands)}")
    print(f"services that the other agent listed meanwhile: {', '.join(map(str, sorted(listed)))} of {len(commands)}")
    has_all = listed == {len(commands)} and list(lacking) == [str(len(commands))]
    return has_all and all(not caller.failures and len(caller.answers) == len(commands) for caller in callers)


def on_site(node: str, check: Callable[[Site], bool]) -> int:
    """The status of a check with these processes. If it fails, it shows what they printed."""
    with tempfile.TemporaryDirectory() as directory:
        site = Site(str(Path(node).resolve()), Path(directory))
        is_well = False
        try:
            is_well = check(site)
        except SystemExit as why:
            print(why)
        finally:
            site.close()
        if not is_well:
            for log in sorted(Path(directory).glob("*.log")):
                print(f"--- {log.name}\n{log.read_text(errors='replace')[-1500:]}")
    return int(not is_well)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--node", default=str(ROOT / "target/debug/mumbai-gossip"))
    options = parser.parse_args()
    missing = [program for program in ("nginx", "haproxy", "node", "go", "javac") if shutil.which(program) is None]
    if missing:
        print(f"not installed, and not tested: {', '.join(missing)}")
    return on_site(options.node, check)


if __name__ == "__main__":
    sys.exit(main())
