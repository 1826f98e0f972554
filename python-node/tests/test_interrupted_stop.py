"""An interrupted stop still leaves the cluster, and warns about unconfirmed writes."""

import asyncio
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from importlib.util import find_spec
from pathlib import Path
from types import FrameType

import pytest
from support import NODE

from mumbai_gossip import NodeStopped, ProductionGossipProtocol
from mumbai_gossip.aio import AsyncNode

WARNING = "recent writes may be lost"
JOB = """
import logging, signal, sys, threading, time
from mumbai_gossip import ProductionGossipProtocol
from mumbai_gossip._protocol.machine import Machine

signal.signal(signal.SIGTERM, lambda *_: sys.exit(42))

def start(name):
    node = ProductionGossipProtocol(name, "127.0.0.1", 0, [sys.argv[1]])
    node.start()
    node.set_local_data("k", 1)
    return node

def signal_during_stop(send):
    tick = Machine.tick
    def tick_with_signal(machine, now):
        if machine._node.stop is not None:
            Machine.tick = tick
            send()
        tick(machine, now)
    Machine.tick = tick_with_signal

def terminate():
    signal.pthread_kill(threading.main_thread().ident, signal.SIGTERM)
"""
needs_signals = pytest.mark.skipif(sys.platform == "win32", reason="this system cannot signal a thread")


@pytest.fixture
def silent_seed() -> Iterator[str]:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as seed:
        seed.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{seed.getsockname()[1]}"


def run(seed: str, *lines: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-c", "\n".join(lines), seed]
    return subprocess.run(command, cwd=NODE, capture_output=True, text=True, timeout=50, check=False)


def stop_with_interruption(node: ProductionGossipProtocol, position: int) -> bool:
    """Interrupts a stop at the function call with this position. Returns False if the stop has fewer calls."""
    calls = 0

    def interrupt(frame: FrameType, event: str, _: object) -> None:
        nonlocal calls
        if event == "call" and frame.f_globals["__name__"].startswith("mumbai_gossip"):
            calls += 1
            if calls == position:
                raise KeyboardInterrupt

    sys.setprofile(interrupt)
    try:
        node.stop(0.01)
    except KeyboardInterrupt:
        return True
    finally:
        sys.setprofile(None)

    assert calls < position, "the stop swallowed the exception"
    return False


def test_a_stop_that_is_interrupted_at_any_call_warns_leaves_and_saves_its_state(
    silent_seed: str, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    # The first two calls are `stop` itself and the check of its timeout, before the stop has begun.
    for position in range(3, 1_000):
        caplog.clear()
        node = ProductionGossipProtocol("a", "127.0.0.1", 0, [silent_seed], state_dir=tmp_path)
        node.start()
        node.set_local_data("k", f"run {position}")
        changes = node.watch_members()

        was_interrupted = stop_with_interruption(node, position)

        assert WARNING in caplog.text, position
        assert node._runtime is not None
        assert node._runtime.machine.has_left, position
        assert f"run {position}" in (tmp_path / "state.json").read_text("utf-8")
        with pytest.raises(NodeStopped):
            changes.get(0)
        if not was_interrupted:
            break

    assert position > 20


@needs_signals
def test_sigterm_ends_a_long_stop_with_a_warning_and_the_handlers_exit_status(silent_seed: str) -> None:
    job = run(silent_seed, JOB, "signal_during_stop(terminate)", "with start('a') as node: node.stop(600)")

    assert WARNING in job.stderr
    assert job.returncode == 42


@needs_signals
def test_sigterm_during_the_stop_at_exit_makes_every_node_warn(silent_seed: str) -> None:
    job = run(silent_seed, JOB, "signal_during_stop(terminate)", "start('a')", "start('b')")

    assert f"a: {WARNING}" in job.stderr
    assert f"b: {WARNING}" in job.stderr


@needs_signals
def test_sigterm_does_not_lose_a_warning_that_the_log_is_still_writing(silent_seed: str) -> None:
    job = run(
        silent_seed,
        JOB,
        "def log_slowly(record): time.sleep(0.05); terminate(); time.sleep(0.05); return True",
        "logging.getLogger('mumbai_gossip').addFilter(log_slowly)",
        "start('a').stop(0)",
    )

    assert WARNING in job.stderr


@needs_signals
@pytest.mark.skipif(not find_spec("gevent"), reason="the package gevent is not installed")
def test_sigterm_in_a_green_thread_of_the_node_reaches_the_application(silent_seed: str) -> None:
    job = run(
        silent_seed,
        "import gevent.monkey; gevent.monkey.patch_all()",
        JOB,
        "signal_during_stop(lambda: signal.raise_signal(signal.SIGTERM))",
        "start('a').stop(600)",
    )

    assert WARNING in job.stderr
    assert job.returncode == 42


def test_a_cancelled_stop_finishes_even_if_it_was_waiting_for_a_thread(
    silent_seed: str, caplog: pytest.LogCaptureFixture
) -> None:
    async def cancel_stop(node: AsyncNode) -> None:
        executor = ThreadPoolExecutor(max_workers=1)
        may_continue = threading.Event()
        executor.submit(may_continue.wait, 30)
        asyncio.get_running_loop().set_default_executor(executor)

        stopping = asyncio.create_task(node.stop(0))
        await asyncio.sleep(0)
        stopping.cancel()
        with pytest.raises(asyncio.CancelledError):
            await stopping
        may_continue.set()

    with ProductionGossipProtocol("a", "127.0.0.1", 0, [silent_seed]) as node:
        node.set_local_data("k", 1)
        asyncio.run(cancel_stop(AsyncNode(node)))

        assert not node.running
        assert WARNING in caplog.text
