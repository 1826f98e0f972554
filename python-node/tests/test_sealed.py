"""Keys: their file, their replacement in a running cluster, and nodes without them."""

import os
import signal
import socket
import subprocess
import sys
import tempfile
import time
import unittest
from collections import Counter
from importlib.util import find_spec
from pathlib import Path
from typing import NamedTuple
from unittest import mock

from process import COMMAND, OTHERS, NodeProcess, run
from support import eventually

from mumbai_gossip import ConfigError, ProductionGossipProtocol
from mumbai_gossip._runtime.key_file import KeyFile
from mumbai_gossip._wire.sealed import Keyring

HAS_LIBRARY = find_spec("cryptography") is not None

# Two keys, and their ids.
OLD = "00" * 32
NEW = "1f" * 32
OLD_ID = "6620b31f"
NEW_ID = "d93409d9"
# A clock difference in milliseconds that is beyond the default `seal_window` of 300 seconds.
BEYOND_WINDOW = 401_000


def wall_clock() -> int:
    return time.time_ns() // 1_000_000


def assert_usage_error(test: unittest.TestCase, got: subprocess.CompletedProcess[str], said: str) -> None:
    """Asserts that a command has exited with status 2, and with only one line that contains `said`."""
    test.assertEqual(got.returncode, 2, got.stderr)
    test.assertEqual(got.stdout, "", got.stderr)
    test.assertEqual(got.stderr.count("\n"), 1, got.stderr)
    test.assertIn(said, got.stderr)


class WithoutTheLibrary(unittest.TestCase):
    def test_commands_that_need_cryptography_say_how_to_install_it(self) -> None:
        code = "import sys; sys.modules['cryptography'] = None; from mumbai_gossip.cli import main; sys.exit(main())"
        for arguments in (["keygen"], ["run", "--id", "a", "--key-file", "/none"]):
            got = run(*arguments, command=[sys.executable, "-c", code])
            assert_usage_error(self, got, "pip install 'cryptography>=51'")

    def test_every_name_in_every_module_can_be_read(self) -> None:
        # Tools such as freezegun read all names of all loaded modules, which runs their lazy imports.
        code = """
import importlib, inspect, pkgutil, sys
sys.modules["cryptography"] = None
import mumbai_gossip
for module in pkgutil.walk_packages(mumbai_gossip.__path__, "mumbai_gossip."):
    inspect.getmembers(importlib.import_module(module.name))
"""
        got = run(command=[sys.executable, "-c", code])
        self.assertEqual(got.returncode, 0, got.stderr)


class InvalidStart(NamedTuple):
    """A key file and further flags with which a node does not start."""

    # The contents of the file, or None if there is no file.
    text: str | None
    said: str
    flags: tuple[str, ...] = ()


@unittest.skipUnless(HAS_LIBRARY, "the package cryptography is not installed")
class KeyFiles(unittest.TestCase):
    def setUp(self) -> None:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.path = Path(folder.name) / "keys"
        self.write(OLD)
        self.warnings: list[str] = []

    def write(self, text: str | None) -> None:
        """Replaces the contents of the key file. None deletes the file."""
        if text is None:
            self.path.unlink()
        else:
            self.path.touch(0o600)
            self.path.write_text(text)

    def open(self) -> KeyFile:
        return KeyFile(str(self.path), "refuse", self.warnings.append)

    def test_a_half_written_file_is_not_used(self) -> None:
        file = self.open()
        for half in (f"{NEW}\n", f"{NEW}\n{OLD[:20]}"):
            self.write(half)
            self.assertFalse(file.check())

        self.write(f"{NEW}\n{OLD}")
        self.assertFalse(file.check(), "it could still be half written")
        self.assertEqual(file.keyring.ids, [OLD_ID])

        self.assertTrue(file.check())
        self.assertEqual(file.keyring.ids, [NEW_ID, OLD_ID])
        self.assertEqual(self.warnings, [])

    def test_an_invalid_or_missing_file_replaces_no_keys(self) -> None:
        file = self.open()

        for text, said in (
            ("", "there is no key"),
            (f"{NEW}\n{OLD[:63]}", "line 2 has a length of 63"),
            (None, "No such file"),
        ):
            self.write(text)
            file.check()
            self.assertFalse(file.check())
            self.assertEqual(file.keyring.ids, [OLD_ID])
            self.assertIn(f"{self.path}: {said}", self.warnings[-1])

        self.write(NEW)
        file.check()
        self.assertTrue(file.check())

    @unittest.skipUnless(os.name == "posix", "files have no mode")
    def test_a_file_that_all_users_can_read_gives_a_warning(self) -> None:
        file = self.open()

        def warnings_after_chmod(mode: int) -> int:
            self.path.chmod(mode)
            file.check()
            return len(self.warnings)

        self.assertEqual(warnings_after_chmod(0o640), 0, "the group may read it")
        self.assertEqual(warnings_after_chmod(0o644), 1, "all users can read it")
        self.assertEqual(warnings_after_chmod(0o644), 1, "the warning is not repeated")
        self.assertEqual(warnings_after_chmod(0o600), 1, "it is private again")
        self.assertEqual(warnings_after_chmod(0o644), 2, "it was opened to all users again")

        self.open()
        self.assertEqual(len(self.warnings), 3, "a new node warns too")

    def test_a_key_that_was_appended_to_a_comment_is_a_warning(self) -> None:
        self.write(f"{NEW} # {NEW_ID}\n# {OLD} # {OLD_ID}\n")
        file = self.open()
        self.assertEqual(self.warnings, [])

        for end in (f"{NEW} # {NEW_ID}", "# keys", "# 1", f"#{OLD}"):
            self.write(f"{OLD}\n{end}{NEW} # {NEW_ID}\n")
            self.assertFalse(file.check(), "it could still be half written")
            self.assertTrue(file.check())

        self.open()
        self.assertEqual(len(self.warnings), 5, "one for each change, and one for the new node")
        for warning in self.warnings:
            self.assertIn("line 2 has a key in its comment", warning)
            self.assertNotIn(NEW, warning)

    def test_a_carriage_return_ends_a_line_only_before_a_line_feed(self) -> None:
        self.assertEqual(Keyring(f"{OLD}\r\n").ids, Keyring(OLD).ids)
        with self.assertRaisesRegex(ConfigError, "line 1"):
            Keyring(f"{OLD}\r")

    def test_errors_and_objects_show_no_key(self) -> None:
        keyring = Keyring(OLD)
        shown = [repr(vars(keyring))]

        for text in (f"{NEW}0", f"{NEW[:-1]}x", f"{NEW}\n{NEW}", f"0x{NEW}"):
            with self.assertRaises(ConfigError) as error:
                keyring.replace(text)
            shown.append(str(error.exception))

        with self.assertRaisesRegex(ConfigError, "path looks like a key") as error:
            KeyFile(NEW, "refuse", self.warnings.append)
        shown.append(str(error.exception))

        self.assertNotRegex(" ".join(shown), "(00|1f){5}")

    def test_errors_at_start_are_one_line_that_names_the_file(self) -> None:
        starts = {
            "an empty file": InvalidStart("", said="no key"),
            "a short key": InvalidStart("\nabc", said="line 2 has a length of 3"),
            "the same key twice": InvalidStart(f"{OLD}\n{OLD}", said="line 2"),
            "no file": InvalidStart(None, said="No such file"),
            "version 0 needs plaintext": InvalidStart(OLD, said="legacy", flags=("--legacy",)),
            "an unknown mode": InvalidStart(OLD, said="'no'", flags=("--plain", "no")),
            "a short retention": InvalidStart(OLD, said="--seal-window-ms", flags=("--tombstone-retention-ms", "1000")),
        }
        for name, start in starts.items():
            with self.subTest(name):
                self.write(start.text)
                got = run("run", "--id", "a", "--key-file", str(self.path), *start.flags)

                assert_usage_error(self, got, start.said)
                if not start.flags:
                    self.assertIn(str(self.path), got.stderr)

        got = run("run", "--id", "a", "--plain", "accept")
        self.assertIn("key file", got.stderr)

        got = run("run", "--id", "a", "--key-file", OLD)
        self.assertIn("looks like a key", got.stderr)
        self.assertNotIn(OLD[:8], got.stderr)

    def test_running_nodes_follow_their_file(self) -> None:
        for name, command in {"python": COMMAND, **OTHERS}.items():
            with self.subTest(name):
                self.replace_the_key(command)

    def replace_the_key(self, command: list[str]) -> None:
        """Replaces the key of a node in this process and another one."""
        self.write(run("keygen", command=command).stdout)
        with (
            self.assertLogs("mumbai_gossip", "INFO") as logs,
            ProductionGossipProtocol("a", "127.0.0.1", 0, key_file=str(self.path)) as a,
        ):
            arguments = ["--seed", a.address, "--key-file", str(self.path), "--set", "k=1"]
            process = NodeProcess("b", *arguments, command=command)
            self.addCleanup(process.close)
            eventually(lambda: a.get_cluster_data("k") == 1, "the entry arrives")

            old = self.path.read_text()
            self.write(f"{old}{NEW}\n")
            eventually(lambda: any(NEW_ID in line for line in logs.output), "a uses the new file")

            self.write(f"{NEW}\n{old}")
            eventually(lambda: NEW_ID in a.get_cluster_status()["accepted_by_key"], "b seals with the new key")

            status, log = process.end(signal.SIGTERM)

        self.assertEqual(status, 0)
        self.assertNotRegex(log + " ".join(logs.output), "[0-9a-f]{64}", "no log shows a key")


@unittest.skipUnless(HAS_LIBRARY, "the package cryptography is not installed")
class Warnings(unittest.TestCase):
    def expect(self, warning: str, datagram: bytes, plain: str | None) -> None:
        """Sends a datagram to a node, and waits for a warning. The node has the old key, unless `plain` is None."""
        with tempfile.TemporaryDirectory() as folder:
            path = Path(folder) / "keys"
            path.write_text(OLD)

            outside = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
            with (
                self.assertLogs("mumbai_gossip", "WARNING") as logs,
                outside,
                ProductionGossipProtocol("a", "127.0.0.1", 0, key_file=str(path) if plain else None, plain=plain) as a,
            ):
                outside.sendto(datagram, ("127.0.0.1", a.port))
                eventually(lambda: any(warning in line for line in logs.output), warning)

    def test_a_clock_that_is_too_far_off_is_named(self) -> None:
        from_the_future = Keyring(OLD).seal(b"{}", wall_clock() + BEYOND_WINDOW)
        self.expect("differs by +40", from_the_future, plain="refuse")

    def test_accepted_plain_datagrams_are_counted(self) -> None:
        message = (
            b'{"protocolVersion":1,"type":"GOSSIP","senderId":"b","address":"127.0.0.1:9","updated":1,"timestamp":1,'
            b'"data":{}}'
        )
        self.expect("plain 1", message, plain="accept")

    def test_refused_datagrams_of_nodes_with_other_keys_name_the_remedy(self) -> None:
        plaintext = b"{}"
        sealed = Keyring(NEW).seal(plaintext, wall_clock())

        self.expect(
            "seal.missing 1 (a plaintext datagram; start its sender with `key_file`)", plaintext, plain="refuse"
        )
        self.expect(
            "seal.key 1 (encrypted with an unknown key; give its sender this node's key file)", sealed, plain="refuse"
        )
        self.expect("an encrypted datagram; start this node with `key_file`", sealed, plain=None)

    def test_a_copy_of_an_old_datagram_of_a_member_is_no_wrong_clock(self) -> None:
        old = Keyring(OLD).seal(b"{}", wall_clock() - BEYOND_WINDOW)
        with tempfile.TemporaryDirectory() as folder:
            path = Path(folder) / "keys"
            path.write_text(OLD)
            with (
                socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as outside,
                self.assertLogs("mumbai_gossip", "WARNING") as logs,
                ProductionGossipProtocol("a", "127.0.0.1", 0, key_file=str(path)) as a,
                ProductionGossipProtocol("b", "127.0.0.1", 0, [("127.0.0.1", a.port)], key_file=str(path)) as b,
            ):
                eventually(lambda: "b" in a.get_cluster_status()["cluster_nodes"], "b is a member")

                # The same old datagram comes from the member and from a stranger. A plaintext one marks the end.
                assert b._runtime is not None
                b._runtime._sockets.send(old, f"127.0.0.1:{a.port}")
                outside.sendto(old, ("127.0.0.1", a.port))
                outside.sendto(b"{}", ("127.0.0.1", a.port))
                eventually(lambda: any("seal.missing" in line for line in logs.output), "the last datagram is refused")
                port = outside.getsockname()[1]

        clocks = [line for line in logs.output if "differs" in line]
        self.assertEqual(len(clocks), 1)
        self.assertIn(f"127.0.0.1:{port} differs by -40", clocks[0])
        self.assertNotIn("seal.time", " ".join(logs.output))

    def test_the_old_key_gives_no_warning_until_a_minute_after_its_replacement(self) -> None:
        with (
            self.assertLogs("mumbai_gossip", "WARNING") as logs,
            mock.patch("mumbai_gossip._runtime.event_log.time") as clock,
            ProductionGossipProtocol("a", "127.0.0.1", 0) as a,
        ):
            assert a._runtime is not None
            event_log = a._runtime._event_log

            def report(second: int, *, first_key: str, accepted_with_old_key: int) -> None:
                clock.monotonic.return_value = second
                event_log.other_keys(Counter(old=accepted_with_old_key), first_key)

            report(1_000, first_key="old", accepted_with_old_key=5)
            report(1_001, first_key="new", accepted_with_old_key=9)
            report(1_060, first_key="new", accepted_with_old_key=12)
            # The minute is over, so only the last four datagrams are reported.
            report(1_061, first_key="new", accepted_with_old_key=16)

            eventually(lambda: logs.output, "a warning")
        self.assertIn("old 4", logs.output[0])


if __name__ == "__main__":
    unittest.main()
