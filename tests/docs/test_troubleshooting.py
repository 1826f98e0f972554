"""The troubleshooting pages quote real messages of the Rust node and of the suite."""

import re
import shlex
import sys

import pytest

from support import NODE, ROOT, SUITE, built, run

PAGE = (ROOT / "docs/troubleshooting.md").read_text("utf-8")
QUOTED = [line for block in re.findall(r"```log\n(.*?)```", PAGE, re.DOTALL) for line in block.splitlines()]


@pytest.fixture(scope="module")
def source():
    """The node's source code, with continued string literals joined and options translated as in the binary's log."""
    files = sorted((ROOT / "rust-node").glob("**/src/**/*.rs"))
    text = re.sub(r"\\\n\s*", "", "\n".join(file.read_text("utf-8") for file in files))
    table = (ROOT / "rust-node/src/cli/flag_names.rs").read_text("utf-8")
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


SUITE_PAGE = (ROOT / "docs/suite-troubleshooting.md").read_text("utf-8")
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


@pytest.mark.binaries
@pytest.mark.parametrize("message", re.findall(r"^\| `(.+?)` \|", CHECKLIST, re.MULTILINE))
def test_a_cause_in_the_checklist_leads_to_its_message(message, tmp_path):
    (tmp_path / "my-node").symlink_to(built(NODE))
    (tmp_path / "python").symlink_to(sys.executable)
    (tmp_path / "pong.py").write_text(WRONG_PONG)
    printed = run(built(SUITE), "smoke", *shlex.split(CAUSES[message]), status=3, cwd=tmp_path).stdout
    assert message in " ".join(printed.split())
