"""The examples in the README and in the docstrings run as they are, and do what they show."""

import doctest
import queue
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from support import NODE, eventually

import mumbai_gossip
from mumbai_gossip import Parameters, ProductionGossipProtocol

FAST = Parameters(gossip_interval=50, verify_timeout=200)


def example(heading: str) -> str:
    """Returns the first Python block below a heading of the README."""
    section = (NODE / "README.md").read_text().split(f"\n## {heading}\n")[1]
    return section.split("```python\n")[1].split("```")[0]


def run(program: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-c", program]
    return subprocess.run(command, cwd=NODE, capture_output=True, text=True, timeout=120, check=True)


def test_the_two_node_example_prints_what_its_comments_say() -> None:
    program = example("Run two nodes")
    printed = run(program).stdout
    assert printed.splitlines() == re.findall(r"print\(.*\) +# (.*)", program)
    assert "{'cpu': 0.75}" in printed


def test_the_mirror_has_the_earlier_keys_and_follows_changes() -> None:
    with ThreadPoolExecutor(1) as executor, ProductionGossipProtocol("a", "127.0.0.1", 0) as node:
        node.set_local_data("worker/1", 1)
        names: dict[str, Any] = {"node": node}
        mirroring = executor.submit(exec, example("Watch keys"), names)
        eventually(lambda: names.get("workers") == {"worker/1": 1}, "the first read")

        node.set_local_data("worker/2", 2)
        node.delete_local_data("worker/1")

    mirroring.result()
    assert names["workers"] == {"worker/2": 2}


def test_the_member_listener_reports_a_join_and_a_leave() -> None:
    printed: queue.Queue[tuple[object, ...]] = queue.Queue()
    with ProductionGossipProtocol("a", "127.0.0.1", 0, parameters=FAST) as node:
        exec(example("Watch members"), {"node": node, "print": lambda *words: printed.put(words)})
        with ProductionGossipProtocol("b", "127.0.0.1", 0, [node.address], parameters=FAST):
            assert printed.get(timeout=20) == ("b", "is up")
        assert printed.get(timeout=20) == ("b", "is down")


def test_the_node_for_several_hosts_joins_through_a_name(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    pytest.importorskip("cryptography")
    monkeypatch.chdir(tmp_path)
    keys = Path("cluster.key")
    keys.write_text("1" * 64)
    keys.chmod(0o600)

    with ProductionGossipProtocol("seed", "127.0.0.1", 0, key_file=keys) as seed:
        seed.set_local_data("k", 1)
        monkeypatch.setenv("NODE_ID", "a")
        monkeypatch.setenv("NODE_IP", "127.0.0.1")
        monkeypatch.setenv("SEEDS", f"localhost:{seed.port}")

        names: dict[str, Any] = {}
        exec(example("Run on several hosts").replace("9100", "0"), names)
        with names["node"] as node:
            eventually(lambda: node.get_cluster_data("k") == 1, "the node has the seed's entry")

    assert Path("state/state.json").exists()


def test_the_signal_handler_stops_the_node_and_the_log_shows_it() -> None:
    application = """
from mumbai_gossip import ProductionGossipProtocol
ProductionGossipProtocol("a", "127.0.0.1", 0).start()
signal.raise_signal(signal.SIGTERM)
"""
    logged = run(example("Logging") + example("Start and stop") + application).stderr
    assert "INFO:mumbai_gossip:a: stopped" in logged


def test_the_example_of_an_application_test_passes() -> None:
    names: dict[str, Any] = {}
    exec(example("Test your application"), names)
    names["test_a_crashed_worker_disappears"]()


def test_the_examples_of_the_package_and_its_main_class_print_what_they_show() -> None:
    for documented in (mumbai_gossip, mumbai_gossip.ProductionGossipProtocol):
        [docstring] = doctest.DocTestFinder(recurse=False).find(documented)
        assert docstring.examples
        assert doctest.DocTestRunner().run(docstring).failed == 0
