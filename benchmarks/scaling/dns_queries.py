#!/usr/bin/env python3
"""Measures an agent's CPU time per DNS query, for a service with 30, 300 and 3,000 instances. Needs Linux."""

import argparse
import http.client
import json
import socket
import statistics
import struct
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

INSTANCES = (30, 300, 3_000)
ROUNDS = 5
QUERIES_PER_ROUND = 100

A, SRV, OPT = 1, 33, 41
INTERNET = 1
USUAL_SIZE, LARGEST_SIZE = 1_232, 65_507


def query(kind: int, max_size: int) -> bytes:
    """A query for `api.gossip` that accepts a response of `max_size` bytes."""
    header = struct.pack(">6H", 1, 0, 1, 0, 0, 1)
    question = b"\x03api\x06gossip\x00" + struct.pack(">HH", kind, INTERNET)
    return header + question + struct.pack(">BHHIH", 0, OPT, max_size, 0, 0)


QUERIES = {
    "A": query(A, USUAL_SIZE),
    f"SRV, {USUAL_SIZE:,} bytes": query(SRV, USUAL_SIZE),
    f"SRV, {LARGEST_SIZE:,} bytes": query(SRV, LARGEST_SIZE),
}


@contextmanager
def agent(binary: str, instances: int) -> Iterator[tuple[int, socket.socket]]:
    """Starts an agent with registered instances. Yields its process id, and a socket that is connected to its DNS."""
    command = [binary, "run", "--id=agent", "--http=0", "--dns=0", "--log=off"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout
            _, http_port, dns_port = (int(process.stdout.readline().rsplit(":", 1)[1]) for _ in range(3))
            register(http_port, instances)
            with socket.socket(type=socket.SOCK_DGRAM) as client:
                client.settimeout(10)
                client.connect(("127.0.0.1", dns_port))
                yield process.pid, client
        finally:
            process.kill()


def register(port: int, instances: int) -> None:
    with closing(http.client.HTTPConnection("127.0.0.1", port)) as api:
        for number in range(instances):
            value = {"address": f"127.1.{number // 250}.{number % 250 + 1}:80", "zone": "a", "version": "1.4.2"}
            api.request("PUT", f"/keys/api/host-{number}?register", json.dumps(value))
            api.getresponse().read()


def cpu_nanoseconds(pid: int) -> int:
    return sum(int(path.read_text().split()[0]) for path in Path(f"/proc/{pid}/task").glob("*/schedstat"))


def measure(pid: int, client: socket.socket, message: bytes) -> str:
    """The median CPU time of a query, and the number of answers in its response."""
    rounds = []
    for _ in range(ROUNDS):
        start = cpu_nanoseconds(pid)
        for _ in range(QUERIES_PER_ROUND):
            client.send(message)
            response = client.recv(LARGEST_SIZE)
        rounds.append((cpu_nanoseconds(pid) - start) / QUERIES_PER_ROUND / 1_000)
    _, _, _, answers = struct.unpack_from(">4H", response)
    return f"{statistics.median(rounds):,.0f} µs ({answers:,} answers)"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", help="path of mumbai-gossip")
    binary = parser.parse_args().binary

    print("| Instances | " + " | ".join(QUERIES) + " |\n" + "|---" * (len(QUERIES) + 1) + "|")
    for instances in INSTANCES:
        with agent(binary, instances) as (pid, client):
            cells = [measure(pid, client, message) for message in QUERIES.values()]
        print(f"| {instances:,} | " + " | ".join(cells) + " |", flush=True)


if __name__ == "__main__":
    main()
