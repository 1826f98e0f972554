#!/usr/bin/env python3
"""Measures the longest single step of a state machine while the membership of its cluster changes.

A step is one datagram, tick or call, during which a node answers no probe. The state machine runs behind its adapter
in virtual time, and this script plays all peers. It needs Linux, which reports the CPU time of each thread.

    cargo build -p conformance-driver --example rust_adapter
    mvn -q -f java-node package -DskipTests
    python3 benchmarks/scaling/longest_step.py

The node joins and loads the store. Then one peer leaves, one crashes and one restarts, each while it is the only peer
known to hold the entries. Finally the node stops in the worst case, in which it has to send its whole store.

The result is the longest step of each phase in CPU time, including the adapter's JSON. It is the median of three new
processes, so the JVM has not warmed up. A step may cost time in proportion to the keys, but not to keys times members.
The aim is 200 ms in Python, and 50 ms in Java and Rust.
"""

import argparse
import json
import os
import subprocess
import sys
import zlib
from collections import deque
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
JAVA_CLASSES = "java-node/target/mumbai-gossip.jar:java-node/target/test-classes"
ADAPTERS = {
    "rust": ["target/debug/examples/rust_adapter"],
    "java": ["java", "-cp", JAVA_CLASSES, "mumbai.gossip.adapter.Adapter"],
    "python": [sys.executable, "python-node/adapter.py"],
}
HEX = "0123456789abcdef"
WALL = 1_760_000_000_000
ENTRIES_PER_DATAGRAM = 100
# Long enough to detect a crash and then finish an exchange, after which a node looks for unconfirmed entries.
SETTLE_MS = 18_000
STOP_MS = 5_000


class Adapter:
    """An adapter process, and the clock of the thread that runs its state machine."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self._process = process
        self.request(op="hello", adapter=1)
        # The JVM runs `main` in its second thread. Its compiler and garbage collector threads have other names.
        main = Path(f"/proc/{process.pid}")
        name = (main / "comm").read_text()
        threads = [thread for thread in main.glob("task/*") if (thread / "comm").read_text() == name]
        self._thread = max(threads, key=cpu_milliseconds)

    def request(self, **fields: Any) -> Any:
        assert self._process.stdout is not None
        print(json.dumps({"id": 1, **fields}), file=self._process.stdin, flush=True)
        response = json.loads(self._process.stdout.readline() or "{}")
        if "ok" not in response:
            sys.exit(f"`{fields['op']}` failed with {response}; build the adapter as --help describes")
        return response["ok"]

    def clock(self) -> float:
        return cpu_milliseconds(self._thread)


def cpu_milliseconds(thread: Path) -> float:
    # The kernel's count is exact only while the thread sleeps.
    while (thread / "stat").read_text().rpartition(") ")[2].startswith("R"):
        os.sched_yield()
    return int((thread / "schedstat").read_text().split()[0]) / 1e6


@dataclass
class Peer:
    id: str
    address: str
    updated: int


class Cluster:
    """One real node among scripted peers, whose datagrams arrive at once."""

    def __init__(self, adapter: Adapter, members: int) -> None:
        self.adapter = adapter
        self.mono = 0
        self.wake = 0
        self.longest = 0.0
        # The digits below which the peers claim to have other entries than the node.
        self.differing = ""
        self.arrivals: deque[tuple[str, bytes]] = deque()
        peers = [Peer(f"p{n}", f"10.1.{n // 256}.{n % 256}:9100", WALL - members + n) for n in range(1, members)]
        self.peers = {peer.address: peer for peer in peers}
        self.request("create", config={"nodeId": "node", "host": "10.0.0.1", "port": 9100, "randomSeed": 1})

    def request(self, op: str, **fields: Any) -> Any:
        return self.adapter.request(op=op, node="node", now={"wall": WALL + self.mono, "mono": self.mono}, **fields)

    def step(self, op: str, **fields: Any) -> None:
        began = self.adapter.clock()
        effects = self.request(op, **fields)
        self.longest = max(self.longest, self.adapter.clock() - began)
        self.wake = effects["wake"]
        for sent in effects["sent"]:
            if sent["to"] in self.peers:
                self.respond(self.peers[sent["to"]], bytes.fromhex(sent["datagram"]))

    def respond(self, peer: Peer, datagram: bytes) -> None:
        text = datagram if datagram.startswith(b"{") else zlib.decompress(datagram)
        # Parsing every broadcast would take most of the run.
        if b'"pingId"' not in text and b'"digests"' not in text:
            return
        message = json.loads(text)
        data = message["data"]
        if message["type"] == "SYNC":
            self.send(peer, "SYNC", prefix=data["prefix"], more="" if data["prefix"] else self.differing)
        elif message["type"] != "PONG":
            heartbeats = dict.fromkeys(self.peers, 1)
            self.send(peer, "PONG", pingId=data["pingId"], heartbeats=heartbeats)

    def send(self, peer: Peer, kind: str, **data: Any) -> None:
        sender = {"senderId": peer.id, "address": peer.address, "updated": peer.updated}
        message = {"protocolVersion": 1, "type": kind, "timestamp": WALL + self.mono, "data": data, **sender}
        self.arrivals.append((peer.address, zlib.compress(json.dumps(message).encode())))

    def run(self, milliseconds: int) -> None:
        end = self.mono + milliseconds
        while self.arrivals or self.wake <= end:
            if self.arrivals:
                source, datagram = self.arrivals.popleft()
                self.step("datagram", **{"from": source, "datagram": datagram.hex()})
            else:
                self.mono = max(self.mono, self.wake)
                self.step("tick")
        self.mono = end

    def compare(self, witness: Peer, equal_digits: int) -> None:
        """Makes one peer confirm the whole store. The digests of the other peers are partly out of date."""
        current = {digit: self.request("digest", prefix=digit)["digest"] for digit in HEX}
        stale = current | dict.fromkeys(HEX[equal_digits:], "0" * 16)
        self.send(witness, "SYNC", prefix="", digests=current)
        for peer in self.peers.values():
            if peer is not witness:
                self.send(peer, "SYNC", prefix="", digests=stale)
        self.run(0)

    def finish_phase(self, milliseconds: int) -> float:
        """Runs the cluster, and returns the longest step since the previous phase."""
        self.run(milliseconds)
        longest, self.longest = self.longest, 0.0
        return longest


def join(cluster: Cluster, source: Peer, keys: int) -> float:
    for peer in cluster.peers.values():
        cluster.send(peer, "PING", pingId="join")
    cluster.run(1_000)
    for first in range(0, keys, ENTRIES_PER_DATAGRAM):
        numbers = range(first, min(keys, first + ENTRIES_PER_DATAGRAM))
        entries = {f"key/{n}": {"sourceNode": source.id, "timestamp": WALL, "value": n} for n in numbers}
        cluster.send(source, "SYNC", prefix="", localData=entries)
    return cluster.finish_phase(SETTLE_MS)


def measure(adapter: Adapter, keys: int, members: int) -> list[float]:
    """Returns the longest step of each phase. The peer that goes is always the only one known to hold the store."""
    cluster = Cluster(adapter, members)
    leaving, crashing, restarting, *_ = cluster.peers.values()
    results = [join(cluster, leaving, keys)]

    cluster.compare(leaving, equal_digits=8)
    cluster.send(leaving, "MEMBERSHIP")
    del cluster.peers[leaving.address]
    results.append(cluster.finish_phase(SETTLE_MS))

    cluster.compare(crashing, equal_digits=15)
    del cluster.peers[crashing.address]
    results.append(cluster.finish_phase(SETTLE_MS))

    cluster.compare(restarting, equal_digits=0)
    restarting.updated = WALL + cluster.mono
    cluster.send(restarting, "PING", pingId="restart")
    results.append(cluster.finish_phase(SETTLE_MS))

    # The worst case for a stop: no entry is confirmed, and the peers differ below every digit.
    cluster.differing = HEX
    cluster.step("stop")
    results.append(cluster.finish_phase(STOP_MS))

    state = cluster.request("state")
    alive = {address for address, member in state["members"].items() if member["state"] == "ALIVE"}
    if len(state["entries"]) != keys or alive != set(cluster.peers):
        sys.exit(f"the node has {len(state['entries'])} entries and {len(alive)} ALIVE peers, so the run is invalid")
    return results


def measure_new_process(node: str, checkout: Path, keys: int, members: int) -> list[float]:
    pipe = subprocess.PIPE
    with subprocess.Popen(ADAPTERS[node], cwd=checkout, stdin=pipe, stdout=pipe, text=True) as process:
        return measure(Adapter(process), keys, members)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nodes", nargs="+", choices=ADAPTERS, default=list(ADAPTERS), help="measure these nodes")
    parser.add_argument("--keys", nargs="+", type=int, default=[6_000, 60_000], help="use stores of these sizes")
    parser.add_argument("--members", nargs="+", type=int, default=[10, 100], help="use clusters of these sizes")
    parser.add_argument("--rounds", type=int, default=3, help="report the median of this many runs")
    parser.add_argument("--checkout", type=Path, default=ROOT, help="measure the nodes of another checkout")
    options = parser.parse_args()
    print("Longest step, in milliseconds of CPU time\n")
    print("| Node | Keys | Members | Join | A peer leaves | A peer crashes | A peer restarts | Stop |")
    print("|---|---|---|---|---|---|---|---|")
    for node in options.nodes:
        for keys in options.keys:
            for members in options.members:
                rounds = [measure_new_process(node, options.checkout, keys, members) for _ in range(options.rounds)]
                cells = (f"{median(phase):,.0f} |" for phase in zip(*rounds, strict=True))
                print(f"| {node.title()} | {keys:,} | {members} |", *cells, flush=True)


if __name__ == "__main__":
    main()
