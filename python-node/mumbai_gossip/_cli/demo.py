"""The published demonstration: five nodes, of which two stop."""

import random
import sys
import time
from collections.abc import Callable

from .._api.node import ProductionGossipProtocol
from .output import write_line

SUBURBS = ("bandra", "andheri", "powai", "colaba", "worli")
_DEADLINE = 15.0


def mumbai_distributed_system_demo(first_port: int = 0) -> None:
    """Runs five nodes in this process, and waits for each event that it shows.

    `first_port` is the port of the first node; the others follow. 0 means any free ports.
    """
    _say("Mumbai Distributed System Gossip Demo")
    nodes: list[ProductionGossipProtocol] = []
    try:
        _start_nodes(nodes, first_port)
        _say(f"Started {len(nodes)} Mumbai nodes")

        keys = 1 + 2 * len(SUBURBS)
        _wait(lambda: all(_has_all(node, len(nodes) - 1, keys) for node in nodes), "all nodes have all entries")
        _say("\nCluster status from each Mumbai node:")
        for node in nodes:
            _show(node)

        _stop_two_nodes(nodes)
    finally:
        _say("\nCleaning up Mumbai distributed system...")
        for node in nodes:
            node.stop()
    _say("Mumbai distributed system demo completed!")


def _start_nodes(nodes: list[ProductionGossipProtocol], first_port: int) -> None:
    """Adds each node to `nodes` as soon as it runs, so that the caller can stop it after an error."""
    for number, suburb in enumerate(SUBURBS):
        port = first_port + number if first_port else 0
        seeds = [("127.0.0.1", node.port) for node in nodes[:2]]
        node = ProductionGossipProtocol(f"mumbai_{suburb}", "127.0.0.1", port, seeds)
        node.start()
        nodes.append(node)

        # All nodes write the first key, so the last write wins. The others belong to one node.
        node.set_local_data("location", suburb)
        node.set_local_data(f"{suburb}/service_type", random.choice(["web", "database", "cache", "queue"]))
        node.set_local_data(f"{suburb}/load", random.randint(10, 90))


def _stop_two_nodes(nodes: list[ProductionGossipProtocol]) -> None:
    bandra, andheri, powai, colaba, worli = nodes
    _say("\nPowai leaves, Worli crashes...")
    powai.stop()
    worli.kill()

    remaining = bandra, andheri, colaba
    _wait(lambda: all(_states(node).count("dead") == 2 for node in remaining), "the other nodes mark both DEAD")
    for node in remaining:
        states = _states(node)
        counts = ", ".join(f"{state.capitalize()}={states.count(state)}" for state in ("alive", "suspect", "dead"))
        _say(f"Node {node.node_id}: {counts}")


def _say(text: str) -> None:
    write_line(text, sys.stdout)


def _has_all(node: ProductionGossipProtocol, members: int, keys: int) -> bool:
    status = node.get_cluster_status()
    return len(status["cluster_nodes"]) == members and len(status["local_state"]) == keys


def _states(node: ProductionGossipProtocol) -> list[str]:
    return [member["state"] for member in node.get_cluster_status()["cluster_nodes"].values()]


def _show(node: ProductionGossipProtocol) -> None:
    status = node.get_cluster_status()
    statistics = status["statistics"]
    _say(f"\nNode: {node.node_id}")
    _say(f"   Known nodes: {len(status['cluster_nodes'])}")
    _say(f"   Local state keys: {sorted(status['local_state'])}")
    _say(f"   Messages sent: {statistics['messages_sent']}, received: {statistics['messages_received']}")
    _say(f"   location: {node.get_cluster_data('location')}")


def _wait(condition: Callable[[], bool], what: str) -> None:
    deadline = time.monotonic() + _DEADLINE
    begin = time.monotonic()
    while not condition():
        if time.monotonic() > deadline:
            raise SystemExit(f"demo: not within {_DEADLINE:.0f} s: {what}")
        time.sleep(0.02)
    _say(f"After {time.monotonic() - begin:.2f} s {what}.")
