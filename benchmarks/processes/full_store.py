"""The figure `full-store` of measure.py: what a large store costs to sync and to save."""

import json
import secrets
import string
import tempfile
import time
from argparse import Namespace
from pathlib import Path
from random import Random

from cluster import Cluster, Node
from kinds import Failure

LOAD_LIMIT = 1_800
"""Seconds to wait for a node to become ready."""
SIZES = range(77, 641)
"""The protocol allows 640 bytes, and a smaller entry than 77 bytes may have no room for a value."""


def full_store(clusters: list[Cluster], options: Namespace) -> list[list[str]]:
    """An encrypted initial sync, and then the saves that one small write per second causes"""
    [cluster] = clusters
    if cluster.kind.name.startswith("memberlist"):
        return [["not measured, because memberlist has no store of its own"]]
    if options.size not in SIZES:
        raise Failure(f"--size must be from {SIZES[0]} to {SIZES[-1]}")
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        (directory / "key").touch(mode=0o600)
        (directory / "key").write_text(secrets.token_hex(32) + "\n")
        state = directory / "peer/state.json"
        values = write_state(state, options.entries, options.size)
        try:
            peer = start(cluster, directory / "key", state.parent)
            began, used = time.monotonic(), peer.processor_time()
            new = start(cluster, directory / "key", directory / "new")
            row = [f"{value:.1f} s" for value in (new.processor_time(), peer.processor_time() - used)]
            row += [f"{time.monotonic() - began:.1f} s", f"{new.memory():.0f} MB"]
            if cluster.entries([new]).get(new) != values:
                raise Failure(f"{new.id} was ready without all entries")
            cluster.kill(new)
            return [row + saves(peer, state, options.seconds)]
        finally:
            # A running node would write to the directory while it is removed.
            for node in cluster.nodes.copy():
                cluster.kill(node)


def write_state(path: Path, count: int, size: int) -> dict[str, str]:
    """Writes a state file with random entries of `size` bytes each, and returns their values."""
    random, entries, values = Random(1), {}, {}
    empty = {"sourceNode": "w", "timestamp": time.time_ns() // 1_000_000, "value": ""}
    for key in (f"k/{number}" for number in range(count)):
        room = size - len(f'"{key}":' + json.dumps(empty, separators=(",", ":")))
        values[key] = "".join(random.choices(string.ascii_letters + string.digits, k=room))
        entries[key] = {**empty, "value": values[key]}
    path.parent.mkdir()
    path.write_text(json.dumps({"cluster": "", "entries": entries, "members": [], "updated": 1, "version": 1}))
    return values


def start(cluster: Cluster, key_file: Path, state_dir: Path) -> Node:
    """Starts a node and waits until it is ready."""
    cluster.start(1, [f"BENCHMARK_KEY_FILE={key_file}", f"BENCHMARK_STATE_DIR={state_dir}"])
    node = cluster.nodes[-1]
    node.tell("load")
    if cluster.everywhere("loaded", [node], limit=LOAD_LIMIT) is None:
        raise Failure(f"{node.id} is not ready after {LOAD_LIMIT} s")
    return node


def saves(node: Node, state: Path, seconds: int) -> list[str]:
    """Overwrites one key each second. Returns the size of the state file, the saves, and the bytes per second."""
    began, written = time.monotonic(), node.written()
    for number in range(seconds):
        node.tell(f"set k/0 {number}")
        time.sleep(1)
    written, size = node.written() - written, state.stat().st_size
    return [f"{size / 1e6:.1f} MB", f"{written / size:.0f}", f"{written / 1e6 / (time.monotonic() - began):.1f} MB"]
