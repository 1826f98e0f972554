"""An adapter around a node that has a loop, a socket and clocks of its own (docs/adapter.md)."""

import json
import random
import sys
from queue import SimpleQueue
from threading import Thread
from typing import Any
from unittest import mock

from loop_node import Node
from mumbai_gossip.errors import Refused

OPERATIONS = ("create", "datagram", "tick", "set", "delete", "get", "leave", "state", "destroy")

clock: dict[str, int] = {}
log: list[dict[str, Any]] = []
sockets: list[FakeSocket] = []
nodes: dict[str, tuple[Node, FakeSocket]] = {}


class FakeSocket:
    """Gives a node one request after the other, and keeps what the node sends."""

    def __init__(self, *_: object) -> None:
        self.requests: SimpleQueue[dict[str, Any]] = SimpleQueue()
        self.is_idle: SimpleQueue[bool] = SimpleQueue()
        self.sent: list[dict[str, str]] = []
        sockets.append(self)

    def bind(self, address: tuple[str, int]) -> None:
        pass

    def settimeout(self, seconds: float) -> None:
        self.wake = clock["mono"] + round(1000 * seconds)

    def sendto(self, datagram: bytes, to: tuple[str, int]) -> None:
        host = f"[{to[0]}]" if ":" in to[0] else to[0]
        self.sent.append({"to": f"{host}:{to[1]}", "datagram": datagram.hex()})

    def recvfrom(self, size: int) -> tuple[bytes, tuple[str, int]]:
        self.is_idle.put(True)  # the node has done all that was due
        request = self.requests.get()
        if request["op"] == "datagram":
            host, port = request["from"].rsplit(":", 1)
            return bytes.fromhex(request["datagram"]), (host.strip("[]"), int(port))
        raise SystemExit if request["op"] == "destroy" else TimeoutError


mock.patch("socket.socket", FakeSocket).start()
mock.patch("time.time_ns", lambda: clock["wall"] * 1_000_000).start()
mock.patch("time.monotonic_ns", lambda: clock["mono"] * 1_000_000).start()


def create(config: dict[str, Any]) -> tuple[Node, FakeSocket]:
    random.seed(config["randomSeed"])
    node = Node(config, log.append)
    Thread(target=node.run, daemon=True).start()
    sockets[-1].is_idle.get()
    return node, sockets.pop()


def effects(udp: FakeSocket, request: dict[str, Any]) -> dict[str, Any]:
    """Lets the loop of a node handle a request; returns what the node did."""
    udp.requests.put(request)
    udp.is_idle.get()
    sent, udp.sent = udp.sent, []
    events = [line for line in log if "event" in line]
    verdicts = [line for line in log if "verdict" in line]
    log.clear()
    return {"sent": sent, "events": events, "wake": udp.wake, "outcome": verdicts[-1] if verdicts else None}


def respond(op: str, request: dict[str, Any]) -> dict[str, Any]:
    """The `ok` of a response."""
    clock.update(request.get("now", {}))
    if op == "create":
        nodes[request["node"]] = create(request["config"])
    node, udp = nodes[request["node"]]
    if op == "state":
        return node.status()
    if op == "get":
        return {"entry": node.get(request["key"])}
    if op == "destroy":
        udp.requests.put(request)
        del nodes[request["node"]]
        return {}
    if op == "set":
        node.set(request["key"], request["value"], request.get("registered", False))
    elif op == "delete":
        node.delete(request["key"])
    elif op == "leave":
        node.leave()
    return effects(udp, request)


def main() -> None:
    """Responds until the requests end."""
    me = {"adapter": 1, "name": "loop-node", "language": "Python", "version": "0.1.0"}
    hello = {**me, "profiles": ["core", "membership", "anti-entropy"], "capabilities": ["core"]}
    for line in sys.stdin:
        request = json.loads(line)
        op, response = request["op"], {"id": request["id"]}
        if op != "hello" and op not in OPERATIONS:
            response["error"] = {"code": "unknown-op", "message": f"no operation {op}"}
        elif op not in ("hello", "create") and request["node"] not in nodes:
            response["error"] = {"code": "unknown-node", "message": f"no node {request['node']}"}
        else:
            try:
                response["ok"] = hello if op == "hello" else respond(op, request)
            except Refused as why:
                response["ok"] = {"refused": why.reason}
            except ValueError as why:
                response["error"] = {"code": "bad-request", "message": str(why)}
        print(json.dumps(response), flush=True)


if __name__ == "__main__":
    main()
