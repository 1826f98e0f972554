#!/usr/bin/env python3
"""Starts Rust routers, Python workers and a Java service that find each other by gossip, kills and
restarts some of them repeatedly, and shows on a web page which workers the routers know about.

    cargo build -p fleet-router -p mumbai-gossip
    python3 examples/fleet/fleet.py

Then open http://127.0.0.1:8080.
"""

from __future__ import annotations

import argparse
import json
import os
import random
import signal
import socket
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request
from collections import deque
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

FOLDER = Path(__file__).resolve().parent
REPOSITORY = FOLDER.parent.parent
PROGRAMS = Path(os.environ.get("CARGO_TARGET_DIR", REPOSITORY / "target")) / "debug"
ROUTER = PROGRAMS / "fleet-router"
AGENT = PROGRAMS / "mumbai-gossip"
LOGS = REPOSITORY / "target/fleet"
MODELS = ("llama", "mistral", "qwen", "gemma")
# A node's stop can take 20 seconds, and an agent drains its HTTP requests first.
STOP_SECONDS = 25


class Part:
    """One process of the fleet, which can be killed and started again."""

    def __init__(self, kind: str, name: str, command: list[str], status_url: str | None = None) -> None:
        self.kind = kind
        self.name = name
        self.status: dict[str, Any] | None = None
        self._command = command
        self._status_url = status_url
        self._process: subprocess.Popen[bytes] | None = None
        self._has_failed = False

    def is_running(self) -> bool:
        return self._process is not None and self._process.poll() is None

    def start(self) -> None:
        if not self.is_running():
            with open(LOGS / f"{self.name}.log", "ab") as log:
                # A signal to its group reaches `register` and the worker that it runs.
                self._process = subprocess.Popen(
                    self._command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
                )
            self._has_failed = False

    def fails(self) -> bool:
        """Whether it has ended with an error since the last call."""
        before, status = self._has_failed, self._process and self._process.poll()
        self._has_failed = bool(status and status > 0)
        return self._has_failed and not before

    def end(self, number: signal.Signals) -> None:
        if self._process is not None and self.is_running():
            os.killpg(self._process.pid, number)

    def wait(self, seconds: float) -> None:
        if self._process is not None:
            try:
                self._process.wait(seconds)
            except subprocess.TimeoutExpired:
                self._process.kill()

    def update_status(self) -> None:
        """Asks a router or the service what it knows."""
        self.status = None
        if self._status_url is not None and self.is_running():
            try:
                with urllib.request.urlopen(self._status_url, timeout=2) as answer:
                    self.status = json.load(answer)
            except (OSError, ValueError):
                pass


class Fleet:
    """All processes, and what has happened to them."""

    def __init__(self, workers: int, routers: int, gossip_port: int) -> None:
        agent, chat, *http = free_ports(2 + routers + workers)
        gossip = [f"127.0.0.1:{gossip_port + i}" for i in range(routers)]
        seeds = [f"--seed={address}" for address in gossip]
        register = [str(AGENT), "register", f"--http={agent}"]
        chat_status = f"http://127.0.0.1:{chat}/status"
        known_routers = LOGS / "routers.txt"
        known_routers.write_text("")
        self.parts = [
            Part("agent", "agent", [str(AGENT), "run", "--id=agent", f"--http={agent}", *seeds]),
            Part("follower", "follower", [str(AGENT), "follow", "router/", f"--http={agent}",
                                          f"--template={FOLDER / 'routers.txt'}", f"--output={known_routers}"]),
            Part("service", "chat", [*register, "service/chat", chat_status, "--", "java",
                                     str(FOLDER / "ChatService.java"), str(chat), str(known_routers)], chat_status),
        ]
        self.parts += [
            Part("router", f"router-{i + 1}",
                 [str(ROUTER), "--id", f"router-{i + 1}", "--gossip", gossip[i], "--http", f"127.0.0.1:{http[i]}",
                  "--seed", *gossip],
                 f"http://127.0.0.1:{http[i]}/status")
            for i in range(routers)
        ]
        for i, port in enumerate(http[routers:]):
            name, model = f"worker-{i + 1}", MODELS[i % len(MODELS)]
            value = json.dumps({"model": model, "address": f"127.0.0.1:{port}"})
            self.parts.append(
                Part("worker", name, [*register, f"worker/{name}", value, "--", sys.executable,
                                      str(FOLDER / "worker.py"), name, model, str(port)])
            )
        self._lock = threading.Lock()
        self._log: deque[str] = deque(maxlen=30)
        self._began = time.monotonic()
        self._changed: float | None = None
        """When the last process was killed or started; None when all routers know it."""

    def of(self, kind: str) -> list[Part]:
        return [part for part in self.parts if part.kind == kind]

    def log(self, text: str) -> None:
        line = f"{time.monotonic() - self._began:6.1f} s  {text}"
        self._log.appendleft(line)
        print(line, flush=True)

    def start(self) -> None:
        """Starts what is not running."""
        stopped = [part for part in self.parts if not part.is_running()]
        for part in stopped:
            part.start()
        if stopped:
            self._note(f"started {names(stopped)}")

    def kill(self, kind: str, count: int) -> None:
        """Kills some processes with SIGKILL: they cannot say goodbye."""
        running = [part for part in self.of(kind) if part.is_running()]
        chosen = random.sample(running, min(count, len(running)))
        for part in chosen:
            part.end(signal.SIGKILL)
            part.wait(5)
        if chosen:
            self._note(f"killed {names(chosen)}")

    def stop(self) -> None:
        for part in self.parts:
            part.end(signal.SIGTERM)
        for part in self.parts:
            part.wait(STOP_SECONDS)

    def _note(self, text: str) -> None:
        with self._lock:
            self._changed = time.monotonic()
            self.log(text)

    def update(self) -> None:
        """Asks all routers and the service, and notes when the routers know exactly the running workers."""
        for part in self.parts:
            part.update_status()
            if part.fails():
                self.log(f"{part.name} has ended; {LOGS / part.name}.log says why")
        with self._lock:
            if self._changed is not None and self.routers_agree():
                self.log(f"all routers know the workers, {time.monotonic() - self._changed:.1f} s later")
                self._changed = None

    def routers_agree(self) -> bool:
        running = {f"worker/{part.name}" for part in self.of("worker") if part.is_running()}
        views = [part.status for part in self.of("router") if part.is_running()]
        return bool(views) and all(view is not None and set(view["workers"]) == running for view in views)

    def state(self) -> dict[str, Any]:
        """What the page shows."""
        views = [set(part.status["workers"]) for part in self.of("router") if part.status is not None]
        return {
            "parts": [
                {
                    "kind": part.kind, "name": part.name, "running": part.is_running(), "status": part.status,
                    "knownBy": sum(f"worker/{part.name}" in view for view in views),
                }
                for part in self.parts
            ],
            "routers": len(views),
            "log": list(self._log),
        }


def names(parts: list[Part]) -> str:
    if len(parts) <= 3:
        return ", ".join(part.name for part in parts)
    kinds = [part.kind for part in parts]
    return ", ".join(f"{kinds.count(kind)} {kind}{'s' * (kinds.count(kind) > 1)}" for kind in dict.fromkeys(kinds))


def free_ports(count: int) -> list[int]:
    """Ports that are free for TCP now. The sockets are open together, so that the ports differ."""
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [sock.getsockname()[1] for sock in sockets]
    for sock in sockets:
        sock.close()
    return ports


def serve(fleet: Fleet, port: int) -> ThreadingHTTPServer:
    """The web page, and its buttons."""

    class Page(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            if self.path == "/":
                self.answer("text/html; charset=utf-8", (FOLDER / "page.html").read_bytes())
            elif self.path == "/state":
                self.answer("application/json", json.dumps(fleet.state()).encode())
            else:
                self.send_error(404)

        def do_POST(self) -> None:
            # Browsers send this header to other origins only after asking, and nothing here allows it.
            if self.headers.get("X-Fleet") is None:
                self.send_error(403)
                return
            action = self.path.strip("/").split("/")
            if action == ["start"]:
                fleet.start()
            elif len(action) == 3 and action[0] == "kill" and action[2].isdigit():
                fleet.kill(action[1], int(action[2]))
            else:
                self.send_error(404)
                return
            self.answer("text/plain", b"")

        def answer(self, kind: str, body: bytes) -> None:
            self.send_response(200)
            self.send_header("Content-Type", kind)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_: object) -> None:
            """Requests are not logged."""

    server = ThreadingHTTPServer(("127.0.0.1", port), Page)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server


def wait_until(fleet: Fleet, what: str, seconds: float, holds: Any) -> None:
    deadline = time.monotonic() + seconds
    fleet.update()
    while not holds():
        if time.monotonic() > deadline:
            raise SystemExit(f"fleet: {what} did not happen within {seconds:.0f} s; {LOGS} has the logs")
        time.sleep(0.1)
        fleet.update()


def check(fleet: Fleet) -> None:
    """Kills and restarts parts once, and ends with an error if the others do not notice."""

    def answered() -> int:
        status = fleet.of("service")[0].status
        return status["answered"] if status else 0

    wait_until(fleet, "the start", 120, lambda: fleet.routers_agree() and answered() > 0)
    for kind, count in (("worker", max(1, len(fleet.of("worker")) // 4)), ("router", 1)):
        fleet.kill(kind, count)
        wait_until(fleet, f"noticing a killed {kind}", 60, fleet.routers_agree)
        fleet.start()
        wait_until(fleet, f"the return of a {kind}", 60, fleet.routers_agree)
    before = answered()
    wait_until(fleet, "an answer after the restarts", 60, lambda: answered() > before)
    status = fleet.of("service")[0].status
    print(f"the service got {status['answered']} answers and {status['failed']} errors")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--workers", type=int, default=100, help="number of Python workers")
    parser.add_argument("--routers", type=int, default=3, help="number of Rust routers")
    parser.add_argument("--port", type=int, default=8080, help="port of the web page")
    parser.add_argument("--gossip-port", type=int, default=9100, help="UDP port of the first router; the rest count up")
    parser.add_argument("--calm", action="store_true", help="kill nothing, except with the buttons of the page")
    parser.add_argument("--check", action="store_true", help="kill and restart parts once, then exit")
    arguments = parser.parse_args()
    for file in (ROUTER, AGENT):
        if not file.exists():
            parser.error(f"{file} does not exist; run `cargo build -p fleet-router -p mumbai-gossip` first")

    LOGS.mkdir(parents=True, exist_ok=True)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    fleet = Fleet(arguments.workers, arguments.routers, arguments.gossip_port)
    try:
        try:
            server = serve(fleet, 0 if arguments.check else arguments.port)
        except OSError as why:
            parser.error(f"cannot serve the page on port {arguments.port}: {why.strerror}; choose another --port")
        print(f"http://127.0.0.1:{server.server_port}", flush=True)
        fleet.start()
        if arguments.check:
            check(fleet)
            return
        next_kill = time.monotonic() + 30
        is_down = False
        while True:
            fleet.update()
            if not arguments.calm and time.monotonic() > next_kill:
                next_kill = time.monotonic() + 20
                if is_down:
                    fleet.start()
                else:
                    kind = random.choice(("worker", "worker", "router"))
                    fleet.kill(kind, random.randint(1, 20) if kind == "worker" else 1)
                is_down = not is_down
            time.sleep(0.25)
    except KeyboardInterrupt:
        pass
    finally:
        fleet.stop()


if __name__ == "__main__":
    main()
