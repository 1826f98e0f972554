"""A node in a process that cannot start more threads."""

import asyncio
import contextlib
import itertools
import socket
import tempfile
import threading
import unittest
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from importlib.util import find_spec
from pathlib import Path
from unittest import mock

from support import eventually

from mumbai_gossip import EntryChanged, ProductionGossipProtocol, StartError
from mumbai_gossip._api import subscription
from mumbai_gossip.aio import AsyncNode
from mumbai_gossip.events import Event


@contextlib.contextmanager
def room_for(threads: int) -> Iterator[None]:
    """Refuses all further threads as Python does, because real limits are neither portable nor binding for root."""
    start = threading.Thread.start
    attempts = itertools.count()

    def limited(thread: threading.Thread) -> None:
        if next(attempts) >= threads:
            raise RuntimeError("can't start new thread")
        start(thread)

    with mock.patch.object(threading.Thread, "start", limited):
        yield


def free_port() -> int:
    with socket.socket(type=socket.SOCK_DGRAM) as udp:
        udp.bind(("127.0.0.1", 0))
        return int(udp.getsockname()[1])


class Shortage(unittest.TestCase):
    def test_a_start_that_is_refused_any_thread_leaves_nothing_open_and_reports_nothing(self) -> None:
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        keys = Path(directory.name, "keys")
        keys.write_text("1" * 64)
        keys.chmod(0o600)

        events: list[Event] = []
        node = ProductionGossipProtocol(
            "a",
            "127.0.0.1",
            free_port(),
            key_file=keys if find_spec("cryptography") else None,
            state_dir=Path(directory.name, "state"),
            on_event=events.append,
        )
        self.addCleanup(node.kill)
        changes = node.watch_keys()
        node.register("queued", 1)

        earlier = set(threading.enumerate())
        # A log record can keep an exception, and with it everything that its frames refer to.
        refusals: list[StartError] = []
        while not node.running:
            try:
                with room_for(len(refusals)):
                    node.start()
            except StartError as refusal:
                self.assertIsInstance(refusal, RuntimeError, refusal)
                refusals.append(refusal)
                eventually(lambda: set(threading.enumerate()) <= earlier, "the threads exit")
                self.assertEqual(events, [])
        self.assertTrue(refusals)

        node.stop()
        written = EntryChanged("queued", None, 1, deleted=False)
        self.assertEqual(list(changes).count(written), 1)
        eventually(lambda: written in events, "`on_event` gets the write")
        self.assertEqual(events.count(written), 1)

    @unittest.skipUnless(find_spec("cryptography"), "encryption needs the package `cryptography`")
    def test_only_a_start_that_gets_its_threads_logs_its_address_and_then_its_keys(self) -> None:
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        keys = Path(directory.name, "keys")
        keys.write_text("1" * 64)
        keys.chmod(0o600)

        node = ProductionGossipProtocol("a", "127.0.0.1", 0, key_file=keys)
        self.addCleanup(node.kill)
        with self.assertLogs("mumbai_gossip", "INFO") as log:
            room = itertools.count()
            while not node.running:
                with room_for(next(room)), contextlib.suppress(StartError):
                    node.start()
            node.stop()

        self.assertIn("started at", log.output[0])
        self.assertEqual(sum("loaded encryption keys" in line for line in log.output), 1)

    def test_a_running_node_delivers_changes_and_stops_without_a_new_thread(self) -> None:
        with ProductionGossipProtocol("a", "127.0.0.1", 0) as node, ThreadPoolExecutor(1) as consumer:
            changes = node.watch_keys()
            # A consumer that is not a daemon thread makes the library start a thread that watches for the exit.
            consumer.submit(int).result()

            with room_for(0), mock.patch.object(subscription, "_process_exit", subscription._ProcessExit()):
                self.assertRaises(TimeoutError, consumer.submit(changes.get, 0).result)
                node.set_local_data("k", 1)
                self.assertEqual(consumer.submit(changes.get, 20).result(), EntryChanged("k", None, 1, deleted=False))
                node.stop()
            self.assertFalse(node.running)


class AsyncShortage(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        # With one thread, calls run in order.
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
        self.node = ProductionGossipProtocol("a", "127.0.0.1", 0)
        self.addCleanup(self.node.kill)

    async def test_a_call_that_was_refused_a_thread_does_not_run_later(self) -> None:
        wrapped = AsyncNode(self.node)
        with room_for(0):
            with self.assertRaisesRegex(RuntimeError, "limits on threads"):
                await wrapped.start()
            with self.assertRaises(RuntimeError):
                await wrapped.set_local_data("k", 1)

        self.assertEqual(await wrapped.entries(), {})
        self.assertFalse(self.node.running)

    async def test_a_stop_needs_no_thread(self) -> None:
        self.node.start()
        with room_for(0):
            await AsyncNode(self.node).stop()
        self.assertFalse(self.node.running)

    async def test_an_executor_that_has_shut_down_is_not_reported_as_a_shortage(self) -> None:
        loop = asyncio.get_running_loop()
        executor = ThreadPoolExecutor(1)
        loop.set_default_executor(executor)

        executor.shutdown()
        await self.assert_fails_like_asyncio_but_stops()

        # From now on, the event loop refuses a call without asking the executor.
        await loop.shutdown_default_executor()
        await self.assert_fails_like_asyncio_but_stops()

    async def assert_fails_like_asyncio_but_stops(self) -> None:
        self.node.start()
        wrapped = AsyncNode(self.node)
        with self.assertRaises(RuntimeError) as expected:
            await asyncio.to_thread(int)
        with self.assertRaises(RuntimeError) as raised:
            await wrapped.set_local_data("k", 1)
        self.assertEqual(repr(raised.exception), repr(expected.exception))

        await wrapped.stop()
        self.assertFalse(self.node.running)


if __name__ == "__main__":
    unittest.main()
