"""Uses every command, flag and environment variable of the programs, and the formats that scripts read."""

import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import time
import tomllib
from pathlib import Path

from promises import (
    HERE,
    LANGUAGES,
    WORK,
    Node,
    Process,
    broken,
    command,
    contains,
    environment,
    expect,
    free_port,
    free_tcp_port,
    held,
    known,
    promise,
    read_json,
    run,
    same_shape,
    wait_for,
)
from releases import FIRST, NEW, RELEASES, ROOT

RUST = NEW.rust
KEYS = WORK / "cluster.key"
PING = {"protocolVersion": 1, "type": "PING", "senderId": "p1", "address": "127.0.0.1:9001", "updated": 7, "timestamp": 8,
        "data": {"pingId": "x"}}
LEGACY_PING = {"type": "PING", "senderId": "p1", "data": {"pingId": "x"}, "timestamp": 8, "messageId": "m"}

# Flags of `run` in all three programs, with values that a node can have at the same time.
PARAMETERS = {
    "gossip-interval-ms": 500, "suspect-timeout-ms": 3000, "failure-timeout-ms": 5000, "verify-timeout-ms": 1500,
    "reconnect-interval-ms": 9000, "dead-retention-ms": 50000, "remembered-retention-ms": 80000000, "sync-interval-ms": 9000,
    "broadcast-interval-ms": 11, "fanout": 4, "max-packet-size": 1500, "compression-threshold": 300, "max-members": 100,
    "max-entries": 1000, "max-tombstones": 1000, "max-future-skew-ms": 80000000, "tombstone-retention-ms": 80000000,
    "seal-window-ms": 200000, "clock-warning-ms": 4000,
}


def flags(observer, state_dir):
    port = free_port()
    return {
        "id": ["n"], "host": ["127.0.0.1"], "port": [port], "advertise": [f"127.0.0.1:{port}"], "seed": [observer],
        "cluster": ["compat"], "legacy": ["true"], "metadata": ["office=worli", "floor=5"], "set": ["text=a b", 'json={"a":1}'],
        "register": ["service/n=8080"], "key-file": [KEYS], "plain": ["accept"], "state-dir": [state_dir], "log": ["debug"],
        "log-format": ["json"], **{name: [value] for name, value in PARAMETERS.items()},
    }


class Observer:
    """A Rust node that shows by HTTP what it has heard of the node under test."""

    def __init__(self):
        self.port = free_tcp_port()
        self.node = Node("rust", "--cluster", "compat", "--key-file", KEYS, "--http", self.port, id="observer")

    def get(self, *arguments):
        answer = run([RUST, *arguments, "--http", self.port])
        return json.loads(answer.stdout) if answer.returncode == 0 else None

    def sees_node(self):
        members = wait_for("the node is a member", lambda: [it for it in self.get("members", "--json") or () if it["id"] == "n"])
        expect(members[0]["metadata"], {"office": "worli", "floor": 5}, "metadata")
        wait_for("the registration arrives", lambda: self.get("get", "service/n") == 8080)
        wait_for("entries arrive", lambda: (self.get("get", "text"), self.get("get", "json")) == ("a b", {"a": 1}))


def start_with_flags(language, chosen):
    """Starts a node with all flags. It leaves out those that the program no longer knows, and names them."""
    while True:
        arguments = [part for name, values in chosen.items() for value in values for part in (f"--{name}", value)]
        node = Process([*command(language), "run", *arguments])
        try:
            first = node.line()
        except AssertionError as why:
            refused = next((name for name in chosen if re.search(rf"--{name}(?![\w-])", str(why))), None)
            if refused is None:
                raise
            broken(f"{language}: run --{refused}", why)
            del chosen[refused]
            continue
        for name in chosen:
            held(f"{language}: run --{name}")
        return node, first


def pong(address):
    """The answer of a node to a PING, which has the address that it advertises."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
        udp.bind(("127.0.0.1", 0))
        udp.settimeout(2)
        own = f"127.0.0.1:{udp.getsockname()[1]}"
        now = int(time.time() * 1000)
        host, port = address.split(":")
        for _ in range(5):
            udp.sendto(json.dumps({**PING, "address": own, "updated": now, "timestamp": now}).encode(), (host, int(port)))
            try:
                return json.loads(udp.recv(65_536))
            except TimeoutError:
                pass
    raise AssertionError("no PONG")


def check_node_program(language, observer):
    program = command(language)

    with promise(f"{language}: --version and --help"):
        version = run([*program, "--version"])
        expect((version.returncode, bool(re.match(r"mumbai-gossip \d+\.\d+", version.stdout))), (0, True), version.stdout)
        expect([run([*program, *arguments]).returncode for arguments in (["--help"], ["run", "--help"])], [0, 0])

    with promise(f"{language}: keygen prints a key and its id"):
        result = run([*program, "keygen"])
        expect((result.returncode, bool(re.fullmatch(r"[0-9a-f]{64} # [0-9a-f]{8}\n", result.stdout))), (0, True), result.stdout)

    with promise(f"{language}: decode answers each line with one line of JSON"):
        lines = [json.dumps(PING).encode().hex(), "7b7d", "", "xyz", json.dumps(LEGACY_PING).encode().hex()]
        result = run([*program, "decode"], "\n".join(lines) + "\n")
        answers = [json.loads(line) for line in result.stdout.splitlines()]
        message = {**PING, "cluster": ""}
        expect((answers[0]["verdict"], answers[0]["skipped"], known(answers[0]["message"], *message)), ("accepted", [], message))
        expect([(it["verdict"], it["reason"]) for it in answers[1:3]], [("rejected", "version.unsupported"), ("rejected", "size.empty")])
        expect(("error" in answers[3], answers[4]["reason"], result.returncode), (True, "version.unsupported", 0))

    # The Java program has no BOOL here.
    values = {"true": "accepted", "false": "rejected"} if language != "java" else {}
    with promise(f"{language}: decode --legacy{' [BOOL]' if values else ''}"):
        line = json.dumps(LEGACY_PING).encode().hex()
        expect(json.loads(run([*program, "decode", "--legacy"], line).stdout)["verdict"], "accepted")
        for value, verdict in values.items():
            expect(json.loads(run([*program, "decode", "--legacy", value], line).stdout)["verdict"], verdict)

    with promise(f"{language}: the flags of run have their effects"):
        node, first = start_with_flags(language, flags(observer.node.address, WORK / f"state-{language}"))
        with node:
            contains(first, "mumbai-gossip n listening on 127.0.0.1:")
            observer.sees_node()
            for line in node.log().splitlines():
                same_shape({"time": "", "level": "", "node": "n", "message": ""}, json.loads(line))
            assert re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d+Z", json.loads(line)["time"]), line
            assert json.loads(line)["level"] in ("error", "warn", "info", "debug", "trace"), line
            expect(node.stop(), 0, "status after SIGTERM")
        expect(read_json(WORK / f"state-{language}" / "state.json")["cluster"], "compat")

    with promise(f"{language}: run --config FILE has the same names in snake_case, and flags win"):
        config = WORK / f"{language}.toml"
        chosen = flags(observer.node.address, WORK / f"state2-{language}")
        tables = {name: chosen.pop(name) for name in ("metadata", "set", "register")}
        chosen["cluster"] = ["another"]
        lines = [f"{name.replace('-', '_')} = {json.dumps(values if name == 'seed' else values[0], default=str)}" for name, values in chosen.items()]
        lines = [line.replace('"true"', "true") for line in lines]
        for table, values in tables.items():
            lines += [f"[{table}]", *('"{}" = {}'.format(*toml(value)) for value in values)]
        config.write_text("\n".join(lines))
        with Process([*program, "run", "--config", config, "--cluster", "compat"]) as node:
            node.line()
            observer.sees_node()

    with promise(f"{language}: MUMBAI_GOSSIP_ID and MUMBAI_GOSSIP_ADVERTISE"):
        port = free_port()
        with Process([*program, "run", "--port", port], MUMBAI_GOSSIP_ID="from-env", MUMBAI_GOSSIP_ADVERTISE="127.0.0.3:99") as node:
            expect(node.line(), f"mumbai-gossip from-env listening on 127.0.0.1:{port}")
            answer = pong(f"127.0.0.1:{port}")
            expect((answer["senderId"], answer["address"]), ("from-env", "127.0.0.3:99"))

    with promise(f"{language}: SIGINT and SIGHUP end a node with status 0"):
        for number in (signal.SIGINT, signal.SIGHUP):
            with Node(language, "--log", "off") as node:
                node.process.send_signal(number)
                expect((node.process.wait(20), node.log()), (0, ""), str(number))

    if language != "java":  # The JDK has no such sockets.
        with promise(f"{language}: NOTIFY_SOCKET hears when the node is ready and when it stops"):
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
                systemd.bind(str(WORK / f"notify-{language}"))
                systemd.settimeout(20)
                with Node(language, NOTIFY_SOCKET=str(WORK / f"notify-{language}")):
                    contains(systemd.recv(1000), b"READY=1")
                contains(systemd.recv(1000), b"STOPPING=1")

    with promise(f"{language}: wrong usage gives one line and status 2, a taken port status 1"):
        for arguments in (["run", "--nope"], ["nope"], ["run"], ["run", "--id", "a", "--fanout", "99"], ["run", "--id", "a b"]):
            result = run([*program, *arguments])
            lines = result.stderr.splitlines()
            expect((result.returncode, len(lines), lines[0].startswith("mumbai-gossip: ")), (2, 1, True), f"{arguments}: {result.stderr}")
        result = run([*program, "run", "--id", "a", "--port", observer.node.address.split(":")[1]])
        expect((result.returncode, len(result.stderr.splitlines())), (1, 1), result.stderr)


def toml(pair):
    """Key and value of `KEY=VALUE` for a TOML file."""
    key, value = pair.split("=", 1)
    return key, value.replace('":', '"=') if value[0] == "{" else value if value.isdigit() else json.dumps(value)


def check_client():
    """The commands of the Rust program that use a running node."""
    http, token = free_tcp_port(), WORK / "http.token"
    token.write_text("0123456789abcdef0123456789abcdef\n")

    with promise("rust: run --http prints a second line"), Node("rust", "--http", http, "--http-drain", "1") as node:
        expect(node.line(), f"serving http://127.0.0.1:{http}")

        def ask(*arguments):
            return run([RUST, *arguments, "--http", http])

        def change(watch):
            return known(json.loads(watch.line()), "key", "before", "after")

        with promise("rust: members prints a table, and --json the fields of HTTP"):
            table = ask("members").stdout.splitlines()
            expect(table[0].split()[:5], ["NODE", "ADDRESS", "STATE", "SILENT", "METADATA"])
            expect(table[1].split()[:5], ["rust", node.address, "ALIVE", "-", "{}"])
            example = {"id": "", "address": "", "state": "", "silence": 0.0, "metadata": {}, "self": True}
            same_shape([example], json.loads(ask("members", "--json").stdout))

        with promise("rust: set, get and delete"):
            expect([ask("set", key, value).returncode for key, value in (("a/json", '{"x": 1}'), ("a/text", "hello"))], [0, 0])
            expect((ask("get", "a/json").stdout, ask("get", "a/text").stdout), ('{"x":1}\n', '"hello"\n'))
            expect(json.loads(ask("get", "--prefix", "a/").stdout), {"a/json": {"x": 1}, "a/text": "hello"})
            expect(json.loads(ask("get").stdout), {"a/json": {"x": 1}, "a/text": "hello"})
            expect([ask("delete", "a/text").returncode, ask("delete", "a/text").returncode, ask("get", "a/text").returncode], [0, 1, 1])

        with promise("rust: set --register and --ttl"):
            expect([ask("set", "r", "1", "--register").returncode, ask("set", "t", "1", "--ttl", "1").returncode], [0, 0])
            wait_for("the entry ends after its ttl", lambda: ask("get", "t").returncode == 1)
            expect(ask("get", "r").stdout, "1\n")

        with promise("rust: watch prints the state and then each change"), Process([RUST, "watch", "w/", "--http", http]) as watch:
            same_shape({"members": [{"id": ""}], "entries": {}}, json.loads(watch.line()))
            ask("set", "w/a", "1")
            expect(change(watch), {"key": "w/a", "after": 1})
            ask("delete", "w/a")
            expect(change(watch), {"key": "w/a", "before": 1})

        with promise("rust: --http takes a port, HOST:PORT and a URL"):
            expect([run([RUST, "members", "--http", address]).returncode for address in (f"127.0.0.1:{http}", f"http://127.0.0.1:{http}")], [0, 0])

    with promise("rust: --http-token-file and MUMBAI_GOSSIP_HTTP_TOKEN"):
        secret = token.read_text().strip()
        for flags, variables in ((["--http-token-file", token], {}), ([], {"MUMBAI_GOSSIP_HTTP_TOKEN": secret})):
            with Node("rust", "--http", http, *flags, **variables) as node:
                node.line()
                answers = [run([RUST, "members", "--http", http]), run([RUST, "members", "--http", http, "--http-token-file", token]),
                           run([RUST, "members", "--http", http], MUMBAI_GOSSIP_HTTP_TOKEN=secret)]
                expect([answer.returncode for answer in answers], [1, 0, 0])

    with promise("rust: commands without a node end with status 1"):
        expect(run([RUST, "members", "--http", free_tcp_port()]).returncode, 1)


def check_suite():
    """`mumbai-conformance`. Its examples use a node that breaks a rule, and the Rust node."""
    path = {"PATH": f"{HERE / 'data'}:{os.environ['PATH']}", "PYTHONPATH": str(FIRST.python)}
    flags = ["run", *(part for name in ("id", "port", "seed", "set", "cluster") for part in (f"--{name}", f"{{{name}}}"))]
    for name in ("gossip-interval", "suspect-timeout", "failure-timeout", "verify-timeout", "reconnect-interval", "dead-retention"):
        flags += [f"--{name}-ms", f"{{{name.replace('-', '_')}_ms}}"]
    careless, good = ["--", "careless-node", *flags], ["--", RUST, *flags]
    case = ["--case", "MGP1-JSN-004/datagrams"]

    def suite(*arguments):
        return run([NEW.suite, *arguments], seconds=100, **path)

    with promise("suite: --version"):
        contains(suite("--version").stdout, "mumbai-conformance ")

    with promise("suite: status 0 for a node that keeps the rules"):
        result = suite("run", *case, *good)
        expect(result.returncode, 0, result.stdout[-300:])
        contains(result.stdout, "1 passed, 0 failed, 0 warnings, 0 inconclusive, 0 errors, 0 skipped, seed 1")

    with promise("suite: status 1 and the rule for a node that breaks it, with all options of run"):
        result = suite(
            "run", *case, "--skip", "MGP1-FRM-*", "--seed", "5", "--name", "careless", "--profile", "core,membership", "--start-timeout", "20",
            "--answer-timeout", "10", "--case-timeout", "60", "--run-timeout", "90", "--max-failures", "5", "--jobs", "2", "--timings",
            "--json", "out/report.json", "--junit", "out/junit.xml", "--html", "out/report.html", "--markdown", "out/report.md",
            "--badge", "out/badge.svg", "--bundle", "out/bundles", "--write-known-failures", "out/known.toml", *careless)
        expect(result.returncode, 1, result.stderr + result.stdout[-300:])
        contains(result.stdout, "FAIL careless MGP1-JSN-004/datagrams\n  rule      MGP1-JSN-004 ", "\n  expected  ", "\n  actual    ")

    with promise("suite: report.json has its fields"):
        same_shape(read_json(HERE / "cli/report.json"), read_json(WORK / "out/report.json"))

    with promise("suite: junit.xml has its elements"):
        text = (WORK / "out/junit.xml").read_text()
        contains(text, '<testsuites name="', '<testsuite name="careless.wire" tests="1" skipped="0" errors="0" failures="1"',
                 '<testcase name="MGP1-JSN-004/datagrams" classname="careless.wire.json" time="', '<failure message="', 'type="MGP1-JSN-004"')

    with promise("suite: a bundle has its files and fields"):
        folder = WORK / "out/bundles/careless/MGP1-JSN-004.datagrams"
        contains([file.name for file in folder.iterdir()], "bundle.json", "datagrams.ndjson", "datagrams.pcap")
        same_shape(read_json(HERE / "data/bundle/bundle.json"), read_json(folder / "bundle.json"))

    with promise("suite: --write-known-failures writes a file for --impl"):
        expect(suite("run", "--impl", "out/known.toml", *case).returncode, 0)

    with promise("suite: an implementation file of the first release"):
        result = suite("run", "--impl", HERE / "cli/my-node.toml", *case)
        expect(result.returncode, 0, result.stderr + result.stdout[-300:])
        contains(result.stdout, "KNOWN careless MGP1-JSN-004/datagrams")

    with promise("suite: a known failure that passes gives status 1"):
        stale = WORK / "stale.toml"
        stale.write_text((HERE / "cli/my-node.toml").read_text().replace("careless-node", str(RUST)))
        expect(suite("run", "--impl", stale, *case).returncode, 1)

    with promise("suite: status 2 for wrong options, 3 for a node that does not start"):
        expect([suite("run", "--nope").returncode, suite("run", *case, "--start-timeout", "1", "--", "false", "{id}", "{port}").returncode], [2, 3])

    with promise("suite: --wire and --target"):
        expect(suite("run", *case, "--wire", " ".join(map(str, good[1:]))).returncode, 0)
        with Node("rust") as node:
            expect(suite("run", *case, "--target", node.address).returncode, 0)

    with promise("suite: smoke"):
        result = suite("smoke", *good)
        expect(result.returncode, 0, result.stdout)
        contains(result.stdout, "  ok   a node starts and answers a PING")

    with promise("suite: --adapter, with an adapter of the first release"):
        adapter = f"{sys.executable} {FIRST.python / 'adapter.py'}"
        result = suite("run", "--case", "MGP1-STO-*", "--adapter", adapter)
        expect(result.returncode, 0, result.stderr + result.stdout[-300:])
        contains(result.stdout, *(f"| {Path(sys.executable).name:14} | {column} " for column in ("codec", "core", "cluster")))

    with promise("suite: init writes an implementation file"):
        expect(suite("init", "new.toml").returncode, 0)
        contains((WORK / "new.toml").read_text(), "\nname = ", "\nprofiles = ", "\nwire = ", "\n[environment]")

    with promise("suite: list, with --requirements, --case and --skip"):
        contains(suite("list").stdout, "\nMGP1-JSN-004/datagrams ", "\nMGP1-LIV-001/plain-ping ")
        contains(suite("list", "--requirements").stdout, "\nMGP1-FRM-004 core         MUST ")
        result = suite("list", "--case", "MGP1-LIV-001/plain-ping", *case, "--skip", "MGP1-JSN-*", "--seed", "2")
        expect((result.returncode, [line.split()[0] for line in result.stdout.splitlines()]), (0, ["case", "MGP1-LIV-001/plain-ping"]))

    with promise("suite: spec and explain"):
        expect([suite("spec", *text).returncode for text in ([], ["MGP1-FRM-004"], ["5"], ["adapter"], ["scenarios"])], [0] * 5)
        contains(suite("explain", "MGP1-JSN-004", "--no-run").stdout, "MGP1-JSN-004 (core)")

    with promise("suite: search with all options"):
        adapter = f"{sys.executable} {RELEASES[1].python / 'adapter.py'}"
        for nodes in (["--mix", "rust"], ["--adapter", adapter]):
            result = suite("search", *nodes, "--time", "90s", "--schedules", "2", "--seed", "1", "--jobs", "1", "--output", "found")
            expect(result.returncode, 0, result.stderr + result.stdout[-300:])
            assert re.search(r"^2 schedules", result.stdout, re.M), result.stdout
        expect(suite("search", "--nope").returncode, 2)

    with promise("suite: simulate cluster with all options"):
        result = suite("simulate", "cluster", "--nodes", "5", "--mix", "rust", "--loss", "0.1", "--seed", "2", "--duration", "10s",
                       "--writes", "3", "--parameter", "fanout=4")
        expect(result.returncode, 0, result.stderr)
        contains(result.stdout, "member lists full", "writes everywhere   3 of 3", "live members DEAD   0", "same state")

    with promise("suite: a scenario file of the first release"):
        result = suite("simulate", "replay", HERE / "cli/monsoon.toml")
        expect(result.returncode, 0, result.stderr)
        contains(result.stdout, "writes everywhere   4 of 4")

    with promise("suite: audit --fault --sample --json, outside of a checkout, says where it works"):
        installed = shutil.copy(NEW.suite, WORK)
        result = run([installed, "audit", "--fault", "*", "--sample", "1", "--json", "audit.json"])
        expect((result.returncode, "this needs a checkout" in result.stderr), (2, True), result.stderr)


def check_packages():
    """What others write into their own build files."""
    python, suite = (tomllib.loads((ROOT / folder / "pyproject.toml").read_text())["project"] for folder in ("python-node", "conformance"))
    with promise("the Python package has an extra `sealed` and the command mumbai-gossip-python, for Python 3.10"):
        expect((python["name"], python["requires-python"]), ("mumbai-gossip", ">=3.10"))
        expect((python["scripts"]["mumbai-gossip-python"], "sealed" in python["optional-dependencies"]), ("mumbai_gossip.cli:main", True))
    with promise("the Python package of the suite has its command"):
        expect(suite["name"], "mumbai-conformance")


def main():
    KEYS.write_text("1f" * 32 + "\n")
    demos = {language: subprocess.Popen([*command(language), "demo", *more], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, env=environment())
             for language, more in (("java", []), ("python", ["--first-port", "0"]))}
    observer = Observer()
    with observer.node:
        for language in LANGUAGES:
            check_node_program(language, observer)
    check_client()
    check_suite()
    check_packages()
    for language, demo in demos.items():
        with promise(f"{language}: demo ends with status 0"):
            expect(demo.wait(60), 0)


main()
