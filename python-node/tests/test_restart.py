"""Nodes that continue after a restart."""

import errno
import json
import multiprocessing
import os
import signal
import tempfile
import time
import unittest
from pathlib import Path
from typing import Any
from unittest import mock

from process import COMMAND, NodeProcess, run
from support import eventually
from virtual import address

from mumbai_gossip import ConfigError, ProductionGossipProtocol, StartError
from mumbai_gossip._protocol.machine import Machine, Snapshot
from mumbai_gossip._runtime.state_file import StateFile


def entry(key: str, value: str) -> str:
    """The text of an entry in a file."""
    return f'"{key}":{{"sourceNode":"a","timestamp":6,"value":{value}}}'


class Restarts(unittest.TestCase):
    def setUp(self) -> None:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)

    def node(self, name: str, seeds: tuple[tuple[str, int], ...] = (), **options: Any) -> ProductionGossipProtocol:
        return ProductionGossipProtocol(name, "127.0.0.1", 0, seeds, state_dir=str(self.folder / name), **options)

    def expect_entries(self, of: ProductionGossipProtocol, count: int) -> None:
        eventually(lambda: set(of.entries("k")) == {f"k{number}" for number in range(count)}, f"{count} entries")

    def expect_text(self, path: Path, text: str) -> None:
        eventually(lambda: text in path.read_text("utf-8"), f"{path} has {text}")

    def test_a_founder_finds_its_cluster_from_another_port(self) -> None:
        founder = self.node("founder")
        founder.start()
        with ProductionGossipProtocol("b", "127.0.0.1", 0, [(founder.host, founder.port)]) as b:
            eventually(lambda: founder.members() and b.members(), "they are members")

            founder.stop()
            b.set_local_data("k", 1)
            with self.node("founder") as again:
                self.assertNotEqual(again.port, founder.port)
                eventually(lambda: again.get_cluster_data("k") == 1, "it has joined")
                eventually(lambda: any(member.address == again.address for member in b.members()), "b has it")

    def test_a_cluster_that_was_shut_down_returns_with_its_data(self) -> None:
        for step in range(3):
            with self.node("a") as a, self.node("b", ((a.host, a.port),)) as b:
                for earlier in range(step):
                    self.assertEqual(a.get_cluster_data(f"k{earlier}"), earlier)
                self.assertIsNone(a.get_cluster_data("gone"))

                a.set_local_data("gone", 1)
                b.set_local_data(f"k{step}", step)
                a.register("r", 1)
                self.expect_entries(a, step + 1)
                a.delete_local_data("gone")

        with self.node("a") as a:
            self.assertEqual(sorted(a.entries()), ["k0", "k1", "k2"], "no registration")

    def test_a_process_that_is_killed_while_it_writes_leaves_a_complete_file(self) -> None:
        directory = str(self.folder / "state")
        complete = self.folder / "state" / "state.json"
        incomplete = self.folder / "state" / "state.json.new"
        interrupted = 0
        for kept in range(4):
            process = NodeProcess("a", "--state-dir", directory, "--set", f"k{kept}={kept}")
            self.addCleanup(process.close)
            seeds = [("127.0.0.1", int(process.address.rpartition(":")[2]))]
            with ProductionGossipProtocol("b", "127.0.0.1", 0, seeds) as b:
                self.expect_entries(b, kept + 1)

                for number in range(1_000):
                    b.set_local_data(f"x{number}", "x" * 500)
                self.expect_text(complete, f'"k{kept}"')

                deadline = time.monotonic() + 20
                while not incomplete.exists() and time.monotonic() < deadline:
                    b.set_local_data("x0", time.monotonic())
                process.end(signal.SIGKILL)
                interrupted += incomplete.exists()
                b.kill()
            json.loads(complete.read_text("utf-8"))
        self.assertGreater(interrupted, 0, "it was writing")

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

    def test_errors_say_what_to_do(self) -> None:
        with self.node("a", cluster="one"):
            pass
        with self.assertRaisesRegex(ConfigError, "belongs to cluster `one`; start with that cluster name"):
            self.node("a", cluster="two").start()

        (self.folder / "file").touch()
        got = run("run", "--id", "a", "--state-dir", str(self.folder / "file"), command=COMMAND)
        self.assertEqual(got.returncode, 2, got.stderr)
        self.assertEqual(got.stderr.count("\n"), 1, got.stderr)

        path = self.folder / "a" / "state.json"
        valid = path.read_text()
        versions = [
            valid.replace('"version":1', f'"version":{version}')
            for version in ("0", "-2", "2.5", '"2"', "true", "null")
        ]
        no_valid_entry = valid.replace('"entries":{}', '"entries":{"k":{}}')
        for text in ("", "[]", '{"version":1}', valid[:-3], valid.replace("version", "v"), no_valid_entry, *versions):
            path.write_text(text)
            with self.subTest(text), self.assertRaisesRegex(ConfigError, "is damaged: .*; restore it from a backup"):
                self.node("a", cluster="one").start()
            self.assertEqual(path.read_text(), text)

    def test_a_node_names_an_unexpanded_directory_and_the_line_at_which_its_state_is_damaged(self) -> None:
        warnings: list[str] = []
        file = StateFile(str(self.folder / "~"), "", warnings.append)
        self.addCleanup(file.close)

        (self.folder / "~" / "state.json").write_text('{\n"version":1,}')
        self.assertIsNone(file.read(has_other_seed=lambda: True))
        self.assertRegex(" ".join(warnings), "are not expanded.*line 2")

    def test_the_file_of_a_later_version_stays(self) -> None:
        path = self.folder / "state.json"
        for text in ('{"version":2}', '{"entries":[{"a":1,"a":2}],"version":2}\n'):
            path.write_text(text)
            got = run("run", "--id", "a", "--state-dir", str(self.folder), command=COMMAND)
            # No supervisor starts it again after status 2.
            self.assertEqual(got.returncode, 2)
            self.assertEqual(
                got.stderr,
                f"mumbai-gossip: {path}: the file has format version 2, but this node reads only version 1; "
                "upgrade the node; a new state directory abandons the saved entries\n",
            )
            self.assertEqual(path.read_text(), text)
            self.assertFalse((self.folder / "state.json.invalid").exists())

    def read(self, entries: list[str], members: str) -> tuple[Snapshot, str]:
        """The state in a file with invalid parts, and the warning."""
        path = self.folder / "state.json"
        warnings: list[str] = []
        text = f'{{"cluster":"","entries":{{{" , ".join(entries)}}},"members":[{members}],"updated":5,"version":1}}\n'
        path.write_text(text)

        file = StateFile(str(self.folder), "", warnings.append)
        state = file.read(has_other_seed=lambda: False)
        file.close()

        assert state is not None
        self.assertEqual((self.folder / "state.json.invalid").read_text(), text)
        (self.folder / "state.json.invalid").unlink()
        self.assertEqual(len(warnings), 1, warnings)
        return state, warnings[0]

    def test_an_invalid_entry_costs_no_other(self) -> None:
        for invalid in (
            '"k":5',
            '"k":{}',
            '"k":[{"sourceNode":"a"}]',
            '"k":{"sourceNode":"a b","timestamp":6,"value":1}',
            entry("k", '{"x":1,"x":2}'),
            entry("k", '"\\ud800"'),
            entry("\\ud800", "1"),
            entry("k", "1e999"),
            entry("k", "9" * 5000),
            entry("", "1"),
            entry("k", "[" * 29 + "]" * 29),
            entry("first", "2"),
        ):
            with self.subTest(invalid):
                state, _ = self.read([entry("first", "1"), invalid, entry("last", '["}"]')], '"127.0.0.1:9100"')
                self.assertEqual([(kept.key, kept.value) for kept in state.entries], [("first", 1), ("last", ["}"])])
                self.assertEqual(state.members, ["127.0.0.1:9100"])

    def test_an_invalid_member_costs_no_other(self) -> None:
        for invalid in ("5", "null", '{"a":1,"a":2}', '"localhost:9100"'):
            with self.subTest(invalid):
                state, _ = self.read([entry("k", "1")], f'{invalid}, "127.0.0.1:9100"')
                self.assertEqual(state.members, ["127.0.0.1:9100"])
                self.assertEqual(len(state.entries), 1)

    def test_a_warning_names_the_first_invalid_entry(self) -> None:
        entries = [entry(f"k{number}", "1") for number in range(5_000)]
        entries[2_500] = '"k2500":null'
        state, warning = self.read(entries, "")
        self.assertEqual(len(state.entries), 4_999)

        path = self.folder / "state.json"
        self.assertEqual(
            warning,
            (
                f'{path} has invalid entries or members: skipping 1, starting with "k2500" (entry.shape); '
                f"saved a copy of the file as {path}.invalid"
            ),
        )


if __name__ == "__main__":
    unittest.main()
