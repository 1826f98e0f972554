"""Writes state directories with a release's nodes, as samples for the tests of later versions.

PYTHONPATH=tests python3 tests/compatibility/write_state.py 90cd4bb tests/compatibility/data/state-1
"""

import sys
import tempfile
import time
from pathlib import Path

from support import LANGUAGES, wait_until
from support.peers import Peers, Settings, compile_java_embedder
from support.releases import RELEASES

VALUES = {
    "kind/null": None,
    "kind/true": True,
    "kind/zero": 0,
    "kind/negative": -17,
    "kind/fraction": 0.1234567891,
    "kind/large": 1e300,
    "kind/small": 5e-324,
    "kind/exact": 9007199254740991,
    "kind/empty text": "",
    "kind/text": 'größer als 雨 🌧 " \\ / \t\n',
    "kind/empty list": [],
    "kind/empty object": {},
    "kind/nested": {"a": [1, {"b": [None, "c"]}], "": {"é": False}},
    "kind/long": "x" * 500,
    "मुंबई/वरळी": "राजधानी",
    "ключ/é/日本": 1,
    'key with spaces, "quotes" and \\': 2,
    "k" * 200: 3,
}


def write(release, directory, peers):
    nodes = []
    for language in LANGUAGES:
        state_dir = directory / f"{release}-{language}"
        settings = Settings(nodes[0].address if nodes else None, "mumbai", state_dir=state_dir)
        nodes.append(peers.start(language, release, language, settings))
    rust, others = nodes[0], nodes[1:]
    wait_until("all nodes are members", lambda: all(len(node.members()) == len(others) for node in nodes))
    for key, value in VALUES.items():
        rust.set(key, value)
    for node in nodes:
        node.load(f"{node.id}/", 10)
        node.set(f"text/{node.id}", "größer")
        node.set(f"deleted/{node.id}", "gone")
        node.register(f"service/{node.id}", "127.0.0.1:8080")
    wait_until("the nodes converge", lambda: all(len(node.entries()) == 39 + len(VALUES) for node in nodes))
    for node, other in zip(nodes, [*others, rust], strict=True):
        node.delete(f"deleted/{other.id}")
        node.delete(f"{other.id}/9")
    # A node may wait for ten seconds before it saves its state again.
    time.sleep(12)


# The nodes are killed at the end, because a node that leaves would save a state without its last members.
with tempfile.TemporaryDirectory() as classes, Peers(compile_java_embedder(Path(classes))) as started:
    write({it.name: it for it in RELEASES}[sys.argv[1]], Path(sys.argv[2]).resolve(), started)
