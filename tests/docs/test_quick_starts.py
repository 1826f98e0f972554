"""The commands of the README and of the quick start work, and print what the pages show.

The commands run as written, except that prebuilt binaries stand in for `cargo run` and `cargo install`, the Rust node
stands in for the reader's node, and the suite runs only a few cases. The pages use fixed ports, so the clusters run in
a network namespace.
"""

import os
import re
import shutil
import signal
import subprocess
import tempfile
from contextlib import suppress

import pytest

from support import NODE, PATIENCE, ROOT, SUITE, built, require, wait_until
from support.namespaces import run_isolated

pytestmark = pytest.mark.binaries

STAND_INS = {
    "cargo run -p mumbai-gossip --": "mumbai-gossip",
    "cargo conformance": "mumbai-conformance",
    "/path/to/my-node": "mumbai-gossip run",
    "mumbai-conformance run --": "mumbai-conformance run --case 'MGP1-LIV-001/*' --",
}


def steps(page, heading):
    """The commands in the section with this heading, each with the output that the page shows for it."""
    section = (ROOT / page).read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    found = []
    for language, block in re.findall(r"```(sh|console)\n(.*?)```", section.replace("\\\n", ""), re.DOTALL):
        if language == "sh":
            found += [(command, "") for command in block.splitlines()]
        else:
            found += [tuple(step.split("\n", 1)) for step in re.split(r"^\$ ", block, flags=re.MULTILINE)[1:]]
    assert found, f"{page} has no commands under {heading}"
    return found


def start(command):
    for written, stand_in in STAND_INS.items():
        command = command.replace(written, stand_in)
    environment = {**os.environ, "PATH": f"{NODE.parent}{os.pathsep}{os.environ['PATH']}", "no_proxy": "localhost"}
    return subprocess.Popen(
        command, shell=True, cwd=ROOT, env=environment, stdout=subprocess.PIPE, text=True, start_new_session=True
    )


def matches(shown, printed):
    """Compares word by word. `…` in the page stands for any one word."""
    words = [r"\S+" if word == "…" else re.escape(word) for word in shown.split()]
    return re.fullmatch(" ".join(words), " ".join(printed.split())) is not None


def start_node(command, shown):
    node = start(command)
    shown = shown or "mumbai-gossip … listening on …"
    printed = "".join(node.stdout.readline() for _ in shown.splitlines())
    assert matches(shown, printed), f"{command} printed {printed!r}"
    return node


def expect(command, shown):
    """Repeats a command until it prints what the page shows, because the cluster is eventually consistent."""
    printed = ""

    def succeeds():
        nonlocal printed
        process = start(command)
        printed = process.communicate()[0]
        return process.returncode == 0 and matches(shown, printed)

    with suppress(AssertionError):
        wait_until(command, succeeds)
        return
    raise AssertionError(f"`{command}` printed\n{printed}\nbut the page shows\n{shown}")


def follow_the_quick_start():
    page = "docs/quick-start.md"
    *starts, members = steps(page, "Start three nodes")
    _, _, c = (start_node(*step) for step in starts)
    for step in [members, *steps(page, "Write a key"), *steps(page, "Find a service")]:
        expect(*step)
    os.killpg(c.pid, signal.SIGKILL)
    for step in steps(page, "Crash a node"):
        expect(*step)


def follow_the_readme():
    *starts, (query, shown) = steps("README.md", "Run a cluster")
    _, python = (start_node(*step) for step in starts)
    expect(query, shown)
    os.killpg(python.pid, signal.SIGINT)
    expect(query, "{}")


def follow_the_token_rotation():
    """The manual's curl command works at each step, even with the previous step's file and a comment."""
    (create, _), (run, _), (curl, _), variables, *rotation = steps("docs/http.md", "Other hosts")[:7]
    curl = curl.replace("bkc.example", "localhost").replace("curl", "curl -fsS -o /dev/null")
    directory = tempfile.mkdtemp()
    expect(f"cd {directory}; {create}", "")
    start_node(f"cd {directory}; exec {run} 2>log", "")
    script = ["set -e", f"cd {directory}", f"until {curl}; do sleep 0.1; done", variables[0]]
    for number, (step, _) in enumerate(rotation, 1):
        script += ['mkdir -p late; echo "$(cat http.token) # a comment" > late/http.token', step]
        script += [f"until [ $(grep -c 'loaded a new token' log) = {number} ]; do sleep 0.1; done"]
        script += [curl, f"(cd late; {curl})"]
    process = start("\n".join(script))
    status = process.wait(PATIENCE)
    shutil.rmtree(directory)
    assert status == 0


@pytest.mark.privileged
@pytest.mark.parametrize("tutorial", [follow_the_quick_start, follow_the_readme, follow_the_token_rotation])
def test_running_a_cluster(tutorial):
    built(NODE)
    require("curl")
    run_isolated(tutorial)


def test_the_readme_tests_a_node():
    built(NODE)
    built(SUITE)
    [(command, _)] = steps("README.md", "Test your implementation")
    suite = start(command)
    report = suite.communicate()[0]
    assert suite.returncode == 0, report
    assert re.search(r"\b[1-9]\d* passed", report), report
