"""Nodes that continue after a restart."""

import errno
import multiprocessing
import os
import tempfile
import time
import unittest
from pathlib import Path
from typing import Any
from unittest import mock

from support import eventually
from virtual import address

from mumbai_gossip import ProductionGossipProtocol, StartError
from mumbai_gossip._protocol.machine import Machine, Snapshot
from mumbai_gossip._runtime.state_file import StateFile


class Restarts(unittest.TestCase):
    def setUp(self) -> None:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)

    def node(self, name: str, seeds: tuple[tuple[str, int], ...] = (), **options: Any) -> ProductionGossipProtocol:
        return ProductionGossipProtocol(name, "127.0.0.1", 0, seeds, state_dir=str(self.folder / name), **options)

    def expect_text(self, path: Path, text: str) -> None:
        eventually(lambda: text in path.read_text("utf-8"), f"{path} has {text}")

    def open(self, folder: Path, cluster: str = "") -> StateFile:
        file = StateFile(str(folder), cluster, self.fail)
        self.addCleanup(file.close)
        return file

    def test_two_nodes_cannot_use_one_directory(self) -> None:
        with self.node("a"):
            with self.assertRaisesRegex(StartError, "state directory is locked by another node"):
                self.node("a").start()
            child = multiprocessing.get_context("fork").Process(target=time.sleep, args=(30,))
            child.start()
            self.addCleanup(child.join)
            self.addCleanup(child.kill)
        # Not even processes that the first one started keep it.
        with self.node("a"):
            self.assertTrue(child.is_alive())

    def test_the_state_is_saved_after_an_unexpected_exception(self) -> None:
        failing = mock.patch.object(Machine, "snapshot", side_effect=MemoryError("raised by a test"))
        with self.node("a") as a:
            with self.assertLogs("mumbai_gossip", "ERROR") as logs, failing:
                eventually(lambda: logs.output, "it is logged")
            a.set_local_data("k", 1)
            self.expect_text(self.folder / "a" / "state.json", '"k"')

    def test_a_node_expects_missed_deletions_after_a_long_downtime_until_it_has_been_ready(self) -> None:
        def expects(node: ProductionGossipProtocol) -> bool:
            with mock.patch.object(Machine, "expect_missed_deletions") as expect, node:
                return expect.called

        first = self.node("a")
        first.set_local_data("k", 1)
        self.assertFalse(expects(first))
        self.assertFalse(expects(self.node("a")))
        two_days_ago = time.time() - 49 * 3600
        os.utime(self.folder / "a" / "lock", (two_days_ago, two_days_ago))
        self.assertTrue(expects(self.node("a", ((first.host, first.port),))))
        with self.assertLogs("mumbai_gossip", "WARNING") as logs:
            self.assertTrue(expects(self.node("a")))
        self.assertIn("this node was down for 49 hours", logs.output[0])
        self.assertFalse(expects(self.node("a")))

        in_memory = ProductionGossipProtocol("b", "127.0.0.1", 0)
        self.assertEqual([expects(in_memory), expects(in_memory)], [False, False])
        with mock.patch("time.time", return_value=time.time() + 49 * 3600):
            in_memory.add_node("down", first.host, first.port)
            self.assertEqual([expects(in_memory), expects(in_memory)], [True, True])

    def test_a_failed_write_leaves_the_last_file(self) -> None:
        file = self.open(self.folder)
        first = Snapshot(1, [address(1)], [])
        file.write(first)

        full = OSError(errno.ENOSPC, "No space left on device")
        with mock.patch("os.fsync", side_effect=full), self.assertRaisesRegex(OSError, "No space left"):
            file.write(Snapshot(2, [], []))
        self.assertEqual(file.read(has_other_seed=lambda: False), first)
        self.assertEqual(sorted(os.listdir(self.folder)), ["lock", "state.json"])

    def test_the_java_node_writes_the_same_file(self) -> None:
        # StateFileTest.java has the same text.
        text = (
            '{"cluster":"c","entries":{"é":{"sourceNode":"a","timestamp":6,"value":"ü"},'
            '"gone":{"deleted":true,"sourceNode":"b","timestamp":7,"value":null}},'
            '"journal":7,"members":["127.0.0.1:9100","[::1]:9101"],"updated":5,"version":1}\n'
        )
        (self.folder / "state.json").write_text(text, "utf-8")

        file = self.open(self.folder, "c")
        state = file.read(has_other_seed=lambda: False)
        assert state is not None
        self.assertEqual(state.updated, 5)
        self.assertEqual(state.members, ["127.0.0.1:9100", "[::1]:9101"])

        file.write(state)
        self.assertEqual((self.folder / "state.json").read_text("utf-8"), text)


if __name__ == "__main__":
    unittest.main()
