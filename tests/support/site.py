"""Agents, registered services and proxies as processes on loopback."""

import json
import os
import re
import signal
import subprocess
import time
import warnings
from pathlib import Path

from support import PATIENCE, ROOT, free_port, get, require, wait_until

# Only the timeout for connecting is under test. On a busy machine, a live service can need seconds to respond.
HAPROXY = f"""
defaults
  mode http
  timeout connect 1s
  timeout client {PATIENCE:.0f}s
  timeout server {PATIENCE:.0f}s
frontend front
  bind 127.0.0.1:{{port}}
  default_backend api
"""
# Only root may create nginx's default directories.
NGINX_TEMPORARY_FILES = "".join(
    f"{kind}_temp_path tmp; " for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
)


class Site:
    """Agents, services and proxies on this host."""

    def __init__(self, node: str, directory: Path) -> None:
        self.node = node
        self.directory = directory
        self.agents = [(free_port(), free_port()) for _ in range(3)]
        self.dns = [free_port() for _ in self.agents]
        #: The agents that `follow` and the proxies use.
        self.proxy_agents = [0, 1]
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.commands: dict[str, list[str]] = {}

    def start(self, name: str, *command: str) -> None:
        self.commands[name] = list(command)
        with (self.directory / f"{name}.log").open("ab") as log:
            # The process group lets `close` kill the children too.
            self.processes[name] = subprocess.Popen(
                command, stdout=log, stderr=log, stdin=subprocess.DEVNULL, cwd=self.directory, process_group=0
            )

    def stop(self, name: str, how: signal.Signals = signal.SIGTERM) -> None:
        self.processes[name].send_signal(how)
        self.processes[name].wait(PATIENCE)

    def start_again(self, name: str) -> None:
        self.start(name, *self.commands[name])

    def url(self, agent: int, path: str) -> str:
        return f"http://127.0.0.1:{self.agents[agent][1]}{path}"

    def start_agent(self, number: int, *options: str) -> None:
        """Starts an agent whose seed is agent 0. The seed of agent 0 is agent 1, but only after a restart."""
        name = f"agent-{number}"
        udp, http = self.agents[number]
        command = [self.node, "run", f"--id={name}", f"--port={udp}", f"--http={http}", f"--dns={self.dns[number]}"]
        command += options
        seed_port, _ = self.agents[0 if number else 1]
        with_seed = [*command, f"--seed=127.0.0.1:{seed_port}"]

        # Two seeds that name each other would take six seconds to start the cluster.
        is_first = number == 0 and name not in self.processes
        self.start(name, *(command if is_first else with_seed))
        self.commands[name] = with_seed

    def keys(self, agent: int) -> dict[str, str]:
        found: dict[str, str] = json.loads(get(self.url(agent, "/keys?prefix=api/")))
        return found

    def start_service(self, number: int, name: str, *command: str) -> None:
        port = free_port()
        # Each knows only its own agent, so its registration has to outlive that.
        agent = self.agents[number % 2][1]
        # The drain must outlast a proxy's reload, and HAProxy needs seconds for that on a busy machine.
        self.start(
            name, self.node, "register", f"api/{name}", f"127.0.0.1:{port}", f"--http={agent}", "--drain=4",
            f"--check=http://127.0.0.1:{port}/", "--", *command, str(port),
        )  # fmt: skip

    def follow(self, name: str, template: str, output: str, reload: str) -> None:
        agents = [f"--http={self.agents[number][1]}" for number in self.proxy_agents]
        template = str(ROOT / "deploy/follow" / template)
        files = [f"--template={template}", f"--output={output}"]
        self.start(name, self.node, "follow", "api/", *agents, *files, f"--exec={reload}")
        wait_until(f"{name} writes {output}", (self.directory / output).exists)

    def start_proxies(self) -> dict[str, str]:
        urls = {}
        port = free_port()
        (self.directory / "nginx.conf").write_text(
            f"daemon off; pid nginx.pid; error_log nginx-errors.log; events {{}}\n"
            f"http {{ access_log off; {NGINX_TEMPORARY_FILES} include api.conf;\n"
            f"  server {{ listen 127.0.0.1:{port}; location / {{ proxy_pass http://api; }} }} }}\n"
        )
        nginx = ["nginx", "-p", str(self.directory), "-e", "nginx-errors.log", "-c", "nginx.conf"]
        self.follow("follow-nginx", "nginx.conf", "api.conf", f"test ! -s nginx.pid || {' '.join(nginx)} -s reload")
        self.start("nginx", *nginx)
        urls["nginx"] = f"http://127.0.0.1:{port}/"
        urls["haproxy"] = self.start_haproxy()
        urls["haproxy by DNS"] = self.start_haproxy_with_dns()
        return urls

    def start_haproxy(self) -> str:
        """Starts HAProxy and `follow`, with the manual's reload command."""
        require("haproxy", "socat")
        port = free_port()
        (self.directory / "haproxy.cfg").write_text(HAPROXY.format(port=port))
        [reload] = re.findall(r"until echo 'show version'[^`]*", (ROOT / "deploy/README.md").read_text())
        reload = "test -s haproxy.pid || exit 0\n" + reload.replace("/run/", "")
        self.follow("follow-haproxy", "haproxy.cfg", "api.cfg", reload)

        master = ["-W", "-S", "unix@haproxy-master.sock", "-p", "haproxy.pid"]
        self.start("haproxy", "haproxy", *master, "-f", "haproxy.cfg", "-f", "api.cfg")
        return f"http://127.0.0.1:{port}/"

    def start_haproxy_with_dns(self) -> str:
        port = free_port()
        config = (ROOT / "deploy/follow/haproxy-dns.cfg").read_text()
        one = "    nameserver agent 127.0.0.1:5300\n"
        both = "".join(f"    nameserver agent-{n} 127.0.0.1:{self.dns[n]}\n" for n in self.proxy_agents)
        (self.directory / "dns.cfg").write_text(HAPROXY.format(port=port) + config.replace(one, both))
        self.start("haproxy-dns", "haproxy", "-W", "-f", "dns.cfg")
        return f"http://127.0.0.1:{port}/"

    def close(self, patience: float = PATIENCE) -> None:
        """Stops every process, and kills those that are still running after `patience` seconds."""
        for process in reversed(self.processes.values()):
            process.terminate()

        deadline = time.monotonic() + patience
        for name, process in self.processes.items():
            try:
                process.wait(max(0, deadline - time.monotonic()))
            except subprocess.TimeoutExpired:
                # HAProxy can miss a SIGTERM during a reload.
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()
                warnings.warn(f"killed {name}, which was still running {patience:g} s after SIGTERM", stacklevel=2)
