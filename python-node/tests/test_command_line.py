"""The commands `run` and `decode`, their errors, and the adapter."""

import json
import logging
import signal
import socket
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from process import ADAPTER, COMMAND, ENVIRONMENT, OTHERS, NodeProcess, run
from support import eventually

from mumbai_gossip import ProductionGossipProtocol
from mumbai_gossip._cli.misplaced import Misplaced
from mumbai_gossip._cli.options import OPTIONS, gather
from mumbai_gossip._cli.run import JsonLines


class Usage(unittest.TestCase):
    def expect_line(self, status: int, said: str, *arguments: str) -> None:
        with self.subTest(arguments):
            got = run("run", *arguments)
            self.assertEqual(got.returncode, status, got.stderr)
            self.assertEqual(got.stdout, "", got.stderr)
            self.assertEqual(got.stderr.count("\n"), 1, got.stderr)
            self.assertIn(said, got.stderr)

    def test_errors_are_one_line(self) -> None:
        self.expect_line(2, "--id is missing")
        for said, *arguments in [
            ("70000", "--port", "70000"),
            ("`x`", "--port", "x"),
            ("fanout", "--fanout", "0"),
            ("--fan", "--fan", "3"),
            ("--suspect-timeout-ms must be greater than --gossip-interval-ms (1000)", "--suspect-timeout-ms", "5"),
            ("--failure-timeout-ms", "--suspect-timeout-ms", "9000"),
            ("HOST:PORT", "--seed", "127.0.0.1"),
            ("repeat --seed", "--seed", "127.0.0.1:1,127.0.0.1:2"),
            ("repeat --seed", "--seed", "a,b:9100"),
            ("one host name", "--seed", "[a b]:9100"),
            ("never 0", "--seed", "127.0.0.1:0"),
            ("KEY=VALUE", "--set", "k"),
            ("entry.size", "--register", f"k={'x' * 700}"),
            ("loud", "--log", "loud"),
            ("xml", "--log-format", "xml"),
            ("did you mean --seed?", "--seeds", "127.0.0.1:9100"),
            ("cluster", "--cluster", "a b"),
            ("/none", "--config", "/none"),
            ("512", "--metadata", f"k={'x' * 600}"),
            ("peers cannot reach 0.0.0.0;", "--host", "0.0.0.0", "--allow-unencrypted"),
            ("node id", "--id", "a b"),
            ("raise --max-entries", "--max-entries", "1", "--set", "a=1", "--set", "b=2"),
            ("twice", "--set", 'k={"a":1,"a":2}'),
            ("cannot store 'k': the entry is 594 bytes, but the limit is 585", "--set", f"k={'x' * 590}"),
        ]:
            self.expect_line(2, said, "--id", "a", *arguments)

        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as taken:
            taken.bind(("127.0.0.1", 0))
            port = str(taken.getsockname()[1])
            self.expect_line(1, port, "--id", "a", "--port", port, "--log", "INFO")

    def test_errors_that_can_end_by_themselves_are_status_1(self) -> None:
        for flag in ("--host", "--advertise"):
            self.expect_line(1, "cannot resolve `unknown.invalid`", "--id", "a", flag, "unknown.invalid")

        with tempfile.TemporaryDirectory() as folder:
            # The state file cannot be written, as on a full disk.
            (Path(folder) / "state.json.new").mkdir()
            self.expect_line(1, "cannot write", "--id", "a", "--state-dir", folder)

    def test_decode_writes_a_line_for_every_line(self) -> None:
        old = b'{"type":"PING","senderId":"a","timestamp":1,"data":{"pingId":"p"}}'.hex()
        self.assertEqual(
            run("decode", lines=f"\r\nxyz\r\n7B\r\n{old}\n").stdout.splitlines(),
            [
                '{"reason":"size.empty","verdict":"rejected"}',
                '{"error":"line 2 is not hexadecimal"}',
                '{"reason":"json.syntax","verdict":"rejected"}',
                '{"reason":"version.unsupported","verdict":"rejected"}',
            ],
        )

        self.assertEqual(json.loads(run("decode", "--legacy", lines=old).stdout)["message"]["dialect"], "v0-java")

    def test_the_adapter_continues_after_errors(self) -> None:
        requests = ["x", '{"id":1,"op":"no"}', '{"id":2,"op":"tick","node":"n"}', '{"id":3,"op":"create"}']
        got = run(lines="\n".join([*requests, '{"id":4,"op":"hello"}', ""]), command=ADAPTER)

        *errors, hello = map(json.loads, got.stdout.splitlines())
        self.assertEqual(
            [(error["id"], error["error"]["code"]) for error in errors],
            [
                (None, "bad-request"),
                (1, "unknown-op"),
                (2, "unknown-node"),
                (3, "bad-request"),
            ],
        )
        self.assertEqual(hello["id"], 4)
        self.assertEqual(hello["ok"]["adapter"], 1)
        self.assertEqual(got.returncode, 0)


class MisplacedSettings(unittest.TestCase):
    def file(self, text: str) -> str:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        path = Path(folder.name) / "config.toml"
        path.write_text(text)
        return str(path)

    def misplaced(self, text: str) -> list[Misplaced]:
        return list(gather({**dict.fromkeys(OPTIONS), "config": self.file(text)})["misplaced"])

    def test_a_setting_below_a_section_is_found_with_its_line(self) -> None:
        for section in ("[metadata]", "[set]", "[register.'api/1']", "[[set.list]]"):
            found = self.misplaced(f"port = 1\n{section}\nzone = 'a'\n\n key_file = 'k'\r\n'fanout' = 2")
            lines_and_keys = [(setting.place[-6:], setting.key) for setting in found]
            self.assertEqual(lines_and_keys, [("line 5", "key_file"), ("line 6", "fanout")])

    def test_data_that_cannot_be_a_misplaced_setting_is_not_found(self) -> None:
        above = "metadata.port = 1\nregister = {port = 1}\n"
        below = "api = {port = 1}\n# port = 1\ntext = '''\nport = 1\n'''\n[set.seed]"
        self.assertEqual(self.misplaced(f"{above}[set]\n{below}"), [])

    def test_a_correct_file_has_no_misplaced_setting(self) -> None:
        for text in (
            "[register.'api/1']\nhost = 'h'\nport = 1",
            "[metadata]\ncluster = 'c'\nkey_field = 1",
            "[set.tls]\ncert_file = 'c'\nkeyfile = 'k'",
            "[register.'api/1']\nhttp = true",
            "# Example: key_file = 'k'\n# key_file = 'k'",
            "set.a = '''\n# endkey_file = 'k'\n'''",
            "port = 1\n[metadata]\nport = 2",
            "[set]\na = { b = '}', # }\nlog = 1 }",
        ):
            self.assertEqual(self.misplaced(text), [])

    def test_a_key_file_that_was_appended_to_a_comment_is_found(self) -> None:
        for text in ("port = 1 # endkey_file = 'k'\nfanout = 2", "# end key_file='k'\n"):
            [found] = self.misplaced(text)
            self.assertIn("line 1: `key_file` is part of a comment", found.describe())

    def test_a_misspelled_key_file_is_recognized(self) -> None:
        for key in ("keyfile", "Key-File", "key_flie", "keys_file", "key_fil"):
            [found] = self.misplaced(f"[metadata]\n{key} = 'k'")
            self.assertIn("as `key_file`", found.describe())

    def test_a_misplaced_setting_is_an_error_with_its_line(self) -> None:
        for command in ("run", "validate"):
            for text in ("[metadata]\nkey_file = 'k'", "[set]\nseed = ['a:1']", "\n# endkey_file = 'k'"):
                got = run(command, "--id", "a", "--log", "off", "--config", self.file(text))
                self.assertEqual(got.returncode, 2)
                self.assertRegex(got.stderr, "line 2: `(key_file|seed)` is .*; move it")

    def test_an_id_is_data_if_the_node_has_its_id_from_elsewhere(self) -> None:
        self.assertEqual(run("validate", "--id", "a", "--config", self.file("[metadata]\nid = 7")).returncode, 0)

    def test_an_id_below_a_section_is_named_instead_of_reported_missing(self) -> None:
        self.assertIn("line 2: `id` is below a [section]", run("run", "--config", self.file("[set]\nid = 'a'")).stderr)


class Run(unittest.TestCase):
    def start(self, node_id: str, *arguments: str, command: list[str] = COMMAND) -> NodeProcess:
        process = NodeProcess(node_id, *arguments, command=command)
        self.addCleanup(process.close)
        return process

    def expect_value(self, of: ProductionGossipProtocol, key: str, value: object) -> None:
        eventually(lambda: of.get_cluster_data(key) == value, f"{key} is {value}")

    def test_a_node_leaves_on_each_signal(self) -> None:
        numbers = [signal.SIGTERM, signal.SIGINT]
        # Under `nohup`, the node rightly ignores SIGHUP.
        if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:
            numbers.append(signal.SIGHUP)

        for number in numbers:
            with self.subTest(number), ProductionGossipProtocol("here", "127.0.0.1", 0) as here:
                process = self.start("there", "--seed", here.address, "--set", 'k={"a":[1]}', "--register", "t=text")
                self.expect_value(here, "k", {"a": [1]})
                self.expect_value(here, "t", "text")

                status, log = process.end(number)
                self.assertEqual(status, 0, log)
                self.assertIn("gossip is not encrypted", log)
                self.assertIn("there: stopped", log)
                self.assertIn(f"received {number.name}", log)
                self.expect_value(here, "t", None)

    def test_the_log_names_members_and_silent_seeds(self) -> None:
        silent = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        with silent, ProductionGossipProtocol("here", "127.0.0.1", 0) as here:
            silent.bind(("127.0.0.1", 0))
            seed = f"127.0.0.1:{silent.getsockname()[1]}"
            seeds = ["--seed", here.address, "--seed", seed]
            flags = [*seeds, "--suspect-timeout-ms", "1500", "--failure-timeout-ms", "2000"]

            for log_format in ("text", "json"):
                with self.subTest(log_format):
                    log = self.start("there", *flags, "--log-format", log_format).read_log(f"no answer from {seed}")
                    member = f"member here at {here.address}: new -> ALIVE"
                    self.assertTrue(any(member in line for line in log), log)

        lines = [json.loads(line) for line in log]
        self.assertIn(("there", "info", member), [(line["node"], line["level"], line["message"]) for line in lines])
        self.assertEqual(lines[-1]["level"], "warn")
        self.assertRegex(lines[0]["time"], r"^20\d\d-\d\d-\d\dT\d\d:\d\d:\d\d\.\d\d\dZ$")

    def test_an_exception_is_one_line_of_json(self) -> None:
        try:
            raise RuntimeError("two\nlines")
        except RuntimeError:
            record = logging.LogRecord("x", logging.ERROR, "", 1, "%s: %s", ("a", "it failed"), sys.exc_info())
        line = JsonLines("a").format(record)
        self.assertNotIn("\n", line)
        self.assertRegex(json.loads(line)["message"], "(?s)^it failed\nTraceback.*RuntimeError: two\nlines$")

    @unittest.skipUnless(hasattr(socket, "AF_UNIX"), "this system has no Unix sockets")
    def test_a_service_manager_learns_of_start_and_end(self) -> None:
        with tempfile.TemporaryDirectory() as folder:
            paths = [f"{folder}/notify"]
            if sys.platform == "linux":
                # Linux also has names outside the file system.
                paths.append(f"@{folder}")

            for path in paths:
                with self.subTest(path), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
                    manager.settimeout(20)
                    manager.bind(path.replace("@", "\0"))

                    with mock.patch.dict(ENVIRONMENT, NOTIFY_SOCKET=path):
                        process = self.start("a")
                    self.assertEqual(manager.recv(100), b"READY=1\nSTATUS=running")
                    self.assertEqual(process.end(signal.SIGTERM)[0], 0)
                    self.assertEqual(manager.recv(100), b"STOPPING=1")

    @unittest.skipUnless(hasattr(socket, "AF_UNIX"), "this system has no Unix sockets")
    def test_a_service_has_started_when_it_has_the_entries_but_does_not_wait_for_a_silent_cluster(self) -> None:
        with tempfile.TemporaryDirectory() as folder, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
            manager.settimeout(20)
            manager.bind(f"{folder}/notify")

            with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as silent:
                silent.bind(("127.0.0.1", 0))
                port = silent.getsockname()[1]
                with mock.patch.dict(ENVIRONMENT, NOTIFY_SOCKET=f"{folder}/notify"):
                    self.start("a", "--seed", f"127.0.0.1:{port}")
                late = b"READY=1\nSTATUS=running, but not ready yet"
                self.assertEqual(manager.recv(100), late)

            with ProductionGossipProtocol("b", "127.0.0.1", port):
                self.assertEqual(manager.recv(100), b"READY=1\nSTATUS=running")

    def test_id_and_advertised_address_can_come_from_the_environment(self) -> None:
        names = {"MUMBAI_GOSSIP_ID": "pod-1", "MUMBAI_GOSSIP_ADVERTISE": "127.0.0.1"}
        with ProductionGossipProtocol("here", "127.0.0.1", 0) as here, mock.patch.dict(ENVIRONMENT, names):
            flags = ["--host", "0.0.0.0", "--allow-unencrypted", "--seed", here.address]
            process = NodeProcess("pod-1", *flags, id_flag=False)
            self.addCleanup(process.close)
            eventually(here.members, "it joins")
            self.assertEqual(here.members()[0][:2], ("pod-1", process.address.replace("0.0.0.0", "127.0.0.1")))

    def test_a_value_that_is_nearly_json_is_reported(self) -> None:
        flags = ["--metadata", "m=[x]", "--set", 's={"d":[1]}', "--register", "r={port: 8080}"]
        log = self.start("a", *flags).read_log("started")
        said = [line.partition("a: ")[2] for line in log if "WARNING" in line]
        self.assertEqual(
            said, [f"{text!r} is not JSON, so it is stored as a string\n" for text in ("[x]", "{port: 8080}")]
        )

    def test_metadata_is_json_or_text(self) -> None:
        with ProductionGossipProtocol("here", "127.0.0.1", 0) as here:
            given = [argument for pair in ("n=5", "b=true", "t=x", "v=1.10") for argument in ("--metadata", pair)]
            self.start("there", "--seed", here.address, *given)
            eventually(lambda: here.get_cluster_status()["cluster_nodes"], "it joins")
            metadata = here.get_cluster_status()["cluster_nodes"]["there"]["metadata"]
            self.assertEqual(json.dumps(metadata), '{"b": true, "n": 5, "t": "x", "v": "1.10"}')

    def test_flags_override_the_file(self) -> None:
        here = ProductionGossipProtocol("here", "127.0.0.1", 0, cluster="c")
        with tempfile.TemporaryDirectory() as folder, here:
            file = Path(folder) / "node.toml"

            file.write_text(
                f'id = "file"\ncluster = "c"\nseed = ["{here.address}"]\ngossip_interval_ms = 100\n'
                'legacy = true\n[metadata]\nzone = "bkc"\n[set]\nk = [1, 2]\n',
                encoding="utf-8-sig",
                newline="\r\n",
            )
            self.start("flag", "--config", str(file))
            self.expect_value(here, "k", [1, 2])
            self.assertEqual(here.get_cluster_status()["cluster_nodes"]["flag"]["metadata"], {"zone": "bkc"})

            for text, said in [
                ("port = ", "Invalid"),
                ("fanout = 3\nfan = 1", "line 2: unknown key `fan`"),
                ("port = 'x'", "line 1: `port` must be a number"),
                ("[set]\nk = inf", "line 2: write `k`"),
                ("http = '7100'", "only the Rust node"),
                ("state-dir = 'a'", "write `state_dir`"),
                ("# café", "save it as UTF-8"),
                ('key_file = "C:\\Users\\a"\n', "in single quotes"),
                ("seed = 'x:1'", '`seed` must be a list such as ["HOST:PORT"]'),
                ("#" * (2 << 20), "more than 1 MB"),
                ("p\0o\0r\0t\0", "it is UTF-16"),
                ("set.a = " + "[" * 2_000 + "]" * 2_000, "more than 80 levels deep"),
                ("set" + ".a" * 900 + " = 1", "more than 80 levels deep"),
            ]:
                file.write_text(text, encoding="cp1252")
                got = run("run", "--id", "a", "--config", str(file))
                self.assertEqual(got.returncode, 2, got.stderr)
                self.assertEqual(got.stderr.count("\n"), 1, got.stderr)
                self.assertIn(said, got.stderr)

            file.write_text("port = 0", encoding="utf-16")
            self.assertIn("it is UTF-16", run("run", "--id", "a", "--config", str(file)).stderr)

    @unittest.skipUnless(OTHERS, "neither MUMBAI_GOSSIP_RUST nor MUMBAI_GOSSIP_JAVA names a node")
    def test_nodes_in_other_languages_take_part(self) -> None:
        for name, command in OTHERS.items():
            with self.subTest(name), ProductionGossipProtocol("python", "127.0.0.1", 0) as here:
                other = self.start(name, "--seed", here.address, "--set", 'k={"a":1e3}', command=command)
                third = self.start("third", "--seed", other.address, "--register", "r=1", command=command)
                self.expect_value(here, "k", {"a": 1_000})
                self.expect_value(here, "r", 1)
                eventually(lambda: here.is_synchronized, "the stores are compared")
                self.assertEqual(third.end(signal.SIGTERM)[0], 0)
                self.expect_value(here, "r", None)


if __name__ == "__main__":
    unittest.main()
