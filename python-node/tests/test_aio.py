"""The node for asyncio, and metrics."""

import asyncio
import re
import threading
import unittest
from decimal import Decimal
from http import HTTPStatus
from importlib.util import find_spec
from typing import Any

from support import NODE

from mumbai_gossip import EntryChanged, ProductionGossipProtocol
from mumbai_gossip.aio import AsyncNode


class AsyncNodes(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        # It would warn of a busy host.
        asyncio.get_running_loop().set_debug(False)

    async def test_nodes_share_members_and_data(self) -> None:
        async with (
            AsyncNode(ProductionGossipProtocol("a", "127.0.0.1", 0)) as a,
            AsyncNode(ProductionGossipProtocol("b", "127.0.0.1", 0, [("127.0.0.1", a.node.port)])) as b,
        ):
            changes = b.watch_keys("k")
            await a.set_local_data("k", 1)
            self.assertEqual(await asyncio.wait_for(changes.__anext__(), 20), EntryChanged("k", None, 1, deleted=False))
            self.assertEqual(b.get_cluster_data("k"), 1)
            self.assertEqual((await b.entries())["k"].source_node, "a")
            self.assertEqual([member.id for member in await b.members()], ["a"])

            await b.delete_local_data("k")
            self.assertEqual((await changes.__anext__()), EntryChanged("k", 1, None, deleted=True))

        self.assertEqual([change async for change in changes], [], "it ends with the node")

    async def test_no_call_blocks_the_event_loop_while_the_node_is_busy(self) -> None:
        async with AsyncNode(ProductionGossipProtocol("a", "127.0.0.1", 0)) as a:
            await a.set_local_data("k", 1)
            is_held = threading.Event()
            release = threading.Event()
            in_time: list[bool] = []

            def hold(_machine: object) -> None:
                is_held.set()
                in_time.append(release.wait(20))

            holder = threading.Thread(target=a.node._call, args=(hold,))
            holder.start()
            await asyncio.to_thread(is_held.wait, 20)

            writing = asyncio.gather(a.set_local_data("k", 2), a.register("r", 1), a.entries(), a.members())
            watching = a.watch_keys()
            await asyncio.sleep(0)
            self.assertEqual(a.get_cluster_data("k"), 1)

            release.set()
            await writing
            holder.join()

            self.assertEqual(in_time, [True], "the loop went on")
            written = {await watching.__anext__(), await watching.__anext__()}
            self.assertEqual(
                written, {EntryChanged("k", 1, 2, deleted=False), EntryChanged("r", None, 1, deleted=False)}
            )

    async def test_the_wrapped_node_may_override_methods_without_their_options(self) -> None:
        class Converting(ProductionGossipProtocol):
            def stop(self) -> None:  # type: ignore[override]
                super().stop()

            def watch_members(self) -> Any:  # type: ignore[override]
                return super().watch_members()

            def set_local_data(self, key: str, value: Any) -> None:
                super().set_local_data(key, type(value).__name__)

        async with AsyncNode(Converting("a", "127.0.0.1", 0)) as a:
            a.watch_members()
            for value in (Decimal(1), (1, 2), HTTPStatus.OK):
                await a.set_local_data("k", value)
                self.assertEqual(a.get_cluster_data("k"), type(value).__name__)
        self.assertFalse(a.node.running)

    async def test_a_value_is_copied_before_other_tasks_run(self) -> None:
        async with AsyncNode(ProductionGossipProtocol("a", "127.0.0.1", 0)) as a:
            value = [1]
            with a.node._lock:
                writing = asyncio.create_task(a.set_local_data("k", value))
                await asyncio.sleep(0)
                value.append(2)
            await writing
            self.assertEqual(a.get_cluster_data("k"), [1])


class Metrics(unittest.TestCase):
    @unittest.skipUnless(find_spec("prometheus_client"), "the package prometheus_client is not installed")
    def test_the_documented_collector_works(self) -> None:
        from prometheus_client import generate_latest

        example = re.search("```python\n(from prometheus_client.*?)```", (NODE / "README.md").read_text(), re.S)
        assert example is not None

        with ProductionGossipProtocol("a", "127.0.0.1", 0) as node:
            node.set_local_data("k", 1)
            exec(example[1], {"node": node})
            text = generate_latest().decode()

        for line in (
            "# TYPE mumbai_gossip_members gauge",
            'mumbai_gossip_members{state="alive"} 0.0',
            "mumbai_gossip_entries 1.0",
            "mumbai_gossip_synchronized 1.0",
            "# TYPE mumbai_gossip_sent_bytes_total counter",
            "mumbai_gossip_received_datagrams_total 0.0",
        ):
            self.assertIn(line + "\n", text)


if __name__ == "__main__":
    unittest.main()
