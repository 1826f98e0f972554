"""The troubleshooting pages quote real messages of the Rust node and of the suite, and their debugger recipes work."""

import re
import shlex
import subprocess
import sys

import pytest

from support import JAR, NODE, PATIENCE, ROOT, SUITE, built, free_port, require, run

PAGE = (ROOT / "docs/troubleshooting.md").read_text()
QUOTED = [line for block in re.findall(r"```log\n(.*?)```", PAGE, re.DOTALL) for line in block.splitlines()]


@pytest.fixture(scope="module")
def source():
    """The node's source code, with continued string literals joined and options translated as in the binary's log."""
    files = sorted((ROOT / "rust-node").glob("**/src/**/*.rs"))
    text = re.sub(r"\\\n\s*", "", "\n".join(file.read_text() for file in files))
    table = (ROOT / "rust-node/src/cli/flag_names.rs").read_text()
    for option, flag in re.findall(r'\("(`.+`)", "(--.+)"\)', table):
        text = text.replace(option, flag)
    return text


def test_the_page_quotes_log_lines():
    assert QUOTED


@pytest.mark.parametrize("line", QUOTED)
def test_a_quoted_log_line_exists(source, line):
    pattern = ".*".join(map(re.escape, line.strip("…").split("…")))
    exists = re.search(pattern, source) is not None
    assert exists, "no such message in rust-node/src; update docs/troubleshooting.md"


SUITE_PAGE = (ROOT / "docs/suite-troubleshooting.md").read_text()
CHECKLIST = SUITE_PAGE.partition("## The node does not start")[2].partition("\n## ")[0]

# This node answers each PING with a PONG in which its last argument replaces some fields.
WRONG_PONG = """
import json, socket, sys
node_id, port, fields = sys.argv[1:]
udp = socket.socket(type=socket.SOCK_DGRAM)
udp.bind(("127.0.0.1", int(port)))
while True:
    ping, source = udp.recvfrom(65535)
    pong = json.loads(ping) | {"type": "PONG", "senderId": node_id, "address": f"127.0.0.1:{port}"}
    udp.sendto(json.dumps(pong | json.loads(fields)).encode(), source)
"""

# For each message of the checklist, the arguments of `smoke` with its usual cause.
CAUSES = {
    "does not exist in": "-- ./unbuilt --id {id} --port {port}",
    "exited immediately": "-- ./my-node run --unknown {id} --port {port}",
    "nothing listens on UDP": "--start-timeout 1 -- env PORT={port} ./my-node run --id {id} --host {host} --port 0",
    "it sent nothing": "--start-timeout 5 -- ./my-node run --id {id} --host {host} --port {port} --cluster blue",
    "is invalid (": """-- ./python pong.py {id} {port} '{"timestamp": "now"}'""",
    "the PONG has the senderId": """-- ./python pong.py {id} {port} '{"senderId": "other"}'""",
    "the last PONG has the pingId": """-- ./python pong.py {id} {port} '{"data": {"pingId": "other"}}'""",
    "do not pass signals on": """-- sh -c './my-node run "$@"; exit' sh --id {id} --host {host} --port {port}""",
}


def test_each_message_in_the_checklist_has_a_cause():
    assert re.findall(r"^\| `(.+?)` \|", CHECKLIST, re.MULTILINE) == list(CAUSES)


@pytest.mark.binaries
@pytest.mark.parametrize("message", CAUSES)
def test_a_cause_in_the_checklist_leads_to_its_message(message, tmp_path):
    (tmp_path / "my-node").symlink_to(built(NODE))
    (tmp_path / "python").symlink_to(sys.executable)
    (tmp_path / "pong.py").write_text(WRONG_PONG)
    printed = run(built(SUITE), "smoke", *shlex.split(CAUSES[message]), status=3, cwd=tmp_path).stdout
    assert message in " ".join(printed.split())


# This function of the Rust node stands in for the reader's `handle_datagram`.
FUNCTION = "wire::decode_extended"


def recipe(pattern):
    """Returns the only text on the suite's page that matches the pattern's group, with continued lines joined."""
    [found] = re.findall(pattern, SUITE_PAGE.replace("\\\n", ""))
    return found


@pytest.fixture
def working_gdb():
    require("gdb")
    trial = run("gdb", "-batch", "-ex", "run", "--args", "true", status=None)
    if "exited normally" not in trial.stdout:
        pytest.skip(f"gdb cannot trace a process here, which needs ptrace: {trial.stderr.strip()}")


@pytest.mark.binaries
@pytest.mark.usefixtures("working_gdb")
def test_gdb_logs_stack_traces_at_the_breakpoint_while_the_case_passes(tmp_path):
    (tmp_path / "my-node").symlink_to(built(NODE))
    # `rbreak` takes a pattern, because a Rust symbol has a hash after the name of its crate.
    script = recipe(r"```gdb\n([^`]*)```").replace("break handle_datagram", f"rbreak {FUNCTION}$")
    (tmp_path / "trace.gdb").write_text(script)
    command = recipe(r"mumbai-conformance (run .* -- gdb .*)").replace("./my-node", "./my-node run")

    assert "1 passed" in run(built(SUITE), *shlex.split(command), cwd=tmp_path).stdout
    traces = re.findall(rf"^#0 .*{FUNCTION}", (tmp_path / "gdb.log").read_text(), re.MULTILINE)
    assert len(traces) > 1


@pytest.mark.binaries
@pytest.mark.usefixtures("working_gdb")
def test_an_adapter_under_gdbserver_passes_once_gdb_continues_it(tmp_path):
    require("gdbserver")
    # `./my-node adapter` is then Python with the script of the Python node's adapter.
    (tmp_path / "my-node").symlink_to(sys.executable)
    (tmp_path / "adapter").symlink_to(ROOT / "python-node/adapter.py")
    port = str(free_port())
    arguments = shlex.split(recipe(r"mumbai-conformance (run .*'gdbserver .*)").replace("2345", port))
    connect = shlex.split(recipe(r"`(gdb -ex .*?)`").replace("2345", port))

    with subprocess.Popen([built(SUITE), *arguments], cwd=tmp_path, stdout=subprocess.PIPE, text=True) as suite:
        try:
            patience = f"set tcp connect-timeout {PATIENCE:.0f}"
            run(*connect, "-batch", "-iex", patience, "-ex", "continue", status=None, cwd=tmp_path)
            printed, _ = suite.communicate(timeout=PATIENCE)
        finally:
            # The recipe's own timeouts are an hour long.
            suite.terminate()
    assert "1 passed" in printed


@pytest.mark.binaries
def test_a_java_adapter_works_with_the_debug_agent():
    require("java")
    option = recipe(r"`-agentlib:jdwp` the option `(.+?)`")
    agent = f"-agentlib:jdwp=transport=dt_socket,server=y,suspend=n,address=127.0.0.1:0,{option}"
    class_path = f"{built(JAR)}:{JAR.with_name('mumbai-gossip-adapter.jar')}"
    adapter = shlex.join(["java", agent, "-cp", class_path, "mumbai.gossip.adapter.Adapter"])
    assert "it answers hello: a valid response" in run(built(SUITE), "smoke", "--adapter", adapter).stdout
