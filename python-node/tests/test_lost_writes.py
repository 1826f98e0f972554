"""How the library and the command report lost writes, on real sockets. `conformance/cluster-tests` has the rules."""

import asyncio
import pickle
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from process import ENVIRONMENT, NodeProcess
from support import eventually

from mumbai_gossip import ProductionGossipProtocol, StopError
from mumbai_gossip._protocol import stop as stop_policy
from mumbai_gossip.aio import AsyncNode

LOST = "writes may be lost: no peer confirmed"
HOUR_MS = 3_600_000


@pytest.fixture
def seed() -> Iterator[str]:
    """An address at which no node answers. Stops give up on it quickly."""
    with socket.socket(type=socket.SOCK_DGRAM) as silent, mock.patch.object(stop_policy, "OVERTIME_AFTER_MS", 100):
        silent.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{silent.getsockname()[1]}"


def new_node(*seeds: str, node_id: str = "job", **options: Any) -> ProductionGossipProtocol:
    return ProductionGossipProtocol(node_id, "127.0.0.1", 0, seeds, **options)


def writer(seed: str, **options: Any) -> ProductionGossipProtocol:
    node = new_node(seed, **options)
    node.set_local_data("k", 1)
    return node


def test_a_stop_fails_once_after_the_node_has_stopped(seed: str) -> None:
    with pytest.raises(StopError) as error, writer(seed) as node:
        node.set_local_data("a", 1)

    assert str(error.value) == (
        f'{LOST} 2 of this node\'s writes before it stopped, such as "a"; check that a peer is running and reachable, '
        "with the same cluster name and encryption key, and then start and stop this node again"
    )
    # A worker process sends its exception to its parent.
    copy = pickle.loads(pickle.dumps(error.value))
    assert (copy.keys, copy.has_save_failed) == (["a", "k"], False)

    node.stop()
    with ProductionGossipProtocol("next", "127.0.0.1", node.port):
        pass


def test_another_start_and_stop_fails_again_or_delivers_the_writes(seed: str) -> None:
    node = writer(seed)
    node.start()
    try:
        node.stop()
    except StopError:
        node.start()
        with pytest.raises(StopError):
            node.stop()

    with new_node(node_id="peer") as peer:
        node.add_node("peer", "127.0.0.1", peer.port)
        node.start()
        node.stop(30)
        assert peer.get_cluster_data("k") == 1


def test_a_saved_write_or_a_kill_fails_no_stop(seed: str, tmp_path: Path) -> None:
    with writer(seed, state_dir=tmp_path) as saved, writer(seed) as killed:
        killed.kill()
    assert not saved.is_stop_confirmed


def test_the_error_is_only_logged_while_an_exception_is_in_flight(seed: str, caplog: pytest.LogCaptureFixture) -> None:
    with pytest.raises(KeyError), writer(seed):
        raise KeyError

    node = writer(seed)
    node.start()
    with pytest.raises(KeyError):
        try:
            raise KeyError
        finally:
            node.stop()
    assert caplog.text.count(LOST) == 2


def test_the_error_replaces_only_a_successful_exit(seed: str) -> None:
    async def exit_in_task() -> None:
        async with AsyncNode(writer(seed)):
            sys.exit()

    with pytest.raises(StopError), writer(seed):
        sys.exit(0)
    with pytest.raises(StopError):
        asyncio.run(exit_in_task())
    with pytest.raises(SystemExit), writer(seed):
        sys.exit(3)


def test_asyncio_reports_a_loss_in_the_same_way(seed: str, caplog: pytest.LogCaptureFixture) -> None:
    async def main() -> None:
        with pytest.raises(KeyError):
            async with AsyncNode(writer(seed)):
                raise KeyError

        node = AsyncNode(writer(seed))
        await node.start()
        with pytest.raises(KeyError):
            try:
                raise KeyError
            finally:
                await node.stop()

        try:
            raise KeyError
        except KeyError:
            with pytest.raises(StopError):
                async with node:
                    pass

    asyncio.run(main())
    assert caplog.text.count(LOST) == 3


def test_the_command_logs_the_loss_and_exits_with_0(seed: str) -> None:
    status, log = NodeProcess("a", f"--seed={seed}", "--set=k=1").end(signal.SIGTERM)
    assert status == 0
    assert f"{LOST} 1 of this node's writes" in log


def in_the_past(milliseconds: int) -> Any:
    """Sets the wall clock back for the calling thread, which is where a node reads its start time."""
    thread, read = threading.current_thread(), time.time_ns
    offset = milliseconds * 1_000_000
    return mock.patch("time.time_ns", lambda: read() - (offset if threading.current_thread() is thread else 0))


def test_a_job_is_not_confirmed_by_another_job() -> None:
    agent = new_node(node_id="agent")
    with in_the_past(HOUR_MS):
        agent.start()

    with agent, new_node(agent.address) as job, new_node(agent.address, node_id="other") as other:
        eventually(lambda: len(job.members()) == len(other.members()) == 2, "the jobs find each other")
        agent.kill()
        job.set_local_data("k", 1)
        eventually(lambda: other.get_cluster_data("k"), "the other job has the write")
        with pytest.raises(StopError):
            job.stop(0.5)


WRONG_CLOCK = """
import sys, time
right = time.time_ns
time.time_ns = lambda: right() - 73 * 3_600 * 10**9 + 60 * 10**9
from mumbai_gossip import ProductionGossipProtocol, Refused

node = ProductionGossipProtocol("slow", "127.0.0.1", 0, sys.argv[1:])
node.set_local_data("k", "queued")
node.start()
while len(node.members()) < 2:
    time.sleep(0.01)

node.register("service", 1)
node.delete_local_data("service")
for change in (lambda: node.set_local_data("k", 1), lambda: node.delete_local_data("k")):
    try:
        change()
    except Refused as why:
        print(why)
node.kill()
"""


def test_a_wrong_clock_refuses_writes_and_deletions_but_not_registrations() -> None:
    with new_node(node_id="a") as a, new_node(a.address, node_id="b") as b:
        command = [sys.executable, "-c", WRONG_CLOCK, a.address, b.address]
        got = subprocess.run(command, env=ENVIRONMENT, capture_output=True, text=True, timeout=60, check=True)

    advice = "is 72 hours behind the clocks of most nodes, so the write would be lost; synchronize the clocks"
    assert got.stdout.splitlines() == [f"cannot {verb} 'k': this node's clock {advice}" for verb in ("store", "delete")]
