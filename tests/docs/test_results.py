"""The recipes and the crash sample about results, retries, reports and disputed cases work as shown."""

import json
import os
import re
import shlex
import shutil
import sys
import textwrap

import pytest

from support import ROOT, SUITE, built, require, run
from support.samples import is_shown, write_broken_node

pytestmark = pytest.mark.binaries

CASE = "MGP1-JSN-004/datagrams"
ABORT = """import os; os.write(2, b"fatal: duplicate field 'type'\\n"); os.abort()"""


def block(page, language, text):
    """Returns the page's only code block in this language that contains the text."""
    markdown = (ROOT / "docs" / page).read_text()
    blocks = re.findall(rf"```{language}\n(.*?)^ *```", markdown, re.DOTALL | re.MULTILINE)
    [found] = [textwrap.dedent(block) for block in blocks if text in block]
    return found


@pytest.fixture
def shell(tmp_path):
    """Runs a script beside `my-node.toml`, whose node is the Python package in the same directory."""
    built(SUITE)
    node = f"{shlex.quote(sys.executable)} -m mumbai_gossip run --id {{id}} --port {{port}} --seed {{seed}}"
    (tmp_path / "my-node.toml").write_text(f'name = "my-node"\nprofiles = ["core"]\nwire = {json.dumps(node)}\n')
    variables = {"PATH": f"{SUITE.parent}{os.pathsep}{os.environ['PATH']}", "XDG_CACHE_HOME": str(tmp_path)}
    return lambda script, status=0: run("sh", "-c", script, status=status, cwd=tmp_path, NO_COLOR="1", **variables)


def test_a_node_that_aborts_prints_the_crash(shell, tmp_path):
    package = shutil.copytree(ROOT / "python-node/mumbai_gossip", tmp_path / "mumbai_gossip")
    parser = package / "_wire/json_text.py"
    parser.write_text(parser.read_text().replace('raise Rejected("json.duplicate")', ABORT))

    command, shown = block("results.md", "console", "SIGABRT").removeprefix("$ ").split("\n", 1)
    printed = shell(f"ulimit -c 0; {command}", status=1).stdout
    assert is_shown(shown, printed), printed


def test_the_loop_stops_at_the_first_failure_and_leaves_its_bundle(shell, tmp_path):
    write_broken_node(tmp_path)
    printed = shell(block("results.md", "sh", "seq").replace("CASE", CASE)).stdout
    assert printed.count("0 passed, 1 failed") == 1, printed
    assert (tmp_path / "bundles/my-node/MGP1-JSN-004.datagrams/datagrams.ndjson").is_file()


def test_the_json_query_lists_a_failure_with_its_replay_command(shell, tmp_path):
    require("jq")
    write_broken_node(tmp_path)
    script = block("results.md", "sh", "select(").replace("--json", f"--case {CASE} --json")
    replay = f"mumbai-conformance run --case {CASE} --seed 1 --impl my-node.toml"
    assert json.loads(shell(script).stdout) == {"case": CASE, "broken": "MGP1-JSN-004", "replay": replay}


def test_verbose_shows_the_steps_of_a_node_without_an_adapter(shell, tmp_path):
    write_broken_node(tmp_path)
    printed = shell(block("results.md", "sh", "--verbose")).stdout
    assert is_shown("PASS my-node …\nsteps …\n…sent to…", printed), printed


def test_the_strictest_check_accepts_only_conformant_profiles_without_warnings(shell, tmp_path):
    require("jq")
    write_broken_node(tmp_path)
    command, check = block("results.md", "sh", "--require-conformant").split("&&")
    # The case passes, but a selection is only `partial`.
    assert shell(f"{command} --case MGP1-LIV-001/plain-ping", status=None).returncode != 0

    file = tmp_path / "report.json"
    report = json.loads(file.read_text())
    for label, change, status in [
        ("no warning", {}, 0),
        ("a warning about the run", {"warnings": ["a warning"]}, 1),
        ("a case with a warning", {"counts": {"warning": 1}}, 1),
    ]:
        file.write_text(json.dumps(report | change))
        assert shell(check, status=None).returncode == status, label


def test_a_disputed_case_is_explained_shown_on_the_rust_node_and_saved(shell, tmp_path):
    write_broken_node(tmp_path)
    explain, compare, save = block("suite-troubleshooting.md", "sh", "explain").splitlines()

    explained = shell(explain).stdout
    assert "MUST reject a text" in " ".join(explained.split())
    compared = shell(compare).stdout
    assert is_shown(f"PASS rust {CASE}…\nsteps …", compared), compared
    shell(save, status=1)
    assert (tmp_path / "bundles/my-node/MGP1-JSN-004.datagrams/failure.txt").is_file()
