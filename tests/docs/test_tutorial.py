"""The commands of docs/test-your-node.md run as written, and print the verdicts that the page shows.

The Rust node, which starts fastest, stands in for the reader's node. The Python node's adapter stands in for the
reader's adapter, because the Rust adapter exists only inside the suite. The Python node also provides `decode`.

The decoder of docs/adapter.md and the recipes of docs/implementation-file.md, to which the tutorial links, run as
written too.
"""

import json
import os
import re
import shlex
import shutil
import sys
import tomllib
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import pytest

from support import NODE, ROOT, SUITE, built, run
from support.samples import is_shown

PAGE = (ROOT / "docs/test-your-node.md").read_text()
ADAPTER_PAGE = (ROOT / "docs/adapter.md").read_text()
ADAPTER = "import adapter, sys; adapter.PROFILES = {profiles}; adapter.serve(sys.stdin.buffer, sys.stdout.buffer)"


@dataclass
class Stage:
    """One version of the reader's file, and the commands that use it, each with the output that the page shows."""

    file: dict[str, object]
    commands: list[tuple[str, str]]


def read_stages():
    """A TOML block adds or replaces fields of the file, and so begins a new stage."""
    stages, file = [Stage({}, [])], {}
    for language, block in re.findall(r"```(toml|console)\n(.*?)```", ADAPTER_PAGE + PAGE, re.DOTALL):
        if language == "toml":
            file = file | tomllib.loads(block)
            stages.append(Stage(file, []))
        else:
            stages[-1].commands += [part.split("\n", 1) for part in re.split(r"^\$ ", block, flags=re.MULTILINE)[1:]]
    return stages


def write_project(file, directory):
    adapter = shlex.join([sys.executable, "-c", ADAPTER.format(profiles=file.get("profiles"))])
    directory.mkdir()
    node = directory / "my-node"
    decoder = shlex.join([sys.executable, "-m", "mumbai_gossip", "decode"])
    commands = f'adapter) exec {adapter};; decode) exec {decoder};; *) exec {shlex.quote(built(NODE))} run "$@";;'
    node.write_text(f"#!/bin/sh\ncase $1 in {commands} esac\n")
    (directory / "decoder.py").write_text(re.search(r"```python\n(.*?)```", ADAPTER_PAGE, re.DOTALL)[1])
    node.chmod(0o755)
    (directory / "my-node.toml").write_text("".join(f"{name} = {json.dumps(value)}\n" for name, value in file.items()))


def follow(stage, directory):
    path = f"{SUITE.parent}{os.pathsep}{os.environ['PATH']}"
    variables = {"PATH": path, "PYTHONPATH": str(ROOT / "python-node"), "NO_COLOR": "1"}
    for command, shown in stage.commands:
        printed = run("sh", "-c", command, cwd=directory, **variables).stdout
        assert is_shown(shown, printed), f"`{command}` printed\n{printed}\nbut the page shows\n{shown}"


@pytest.mark.binaries
def test_the_tutorial_leads_from_partial_to_conformant(tmp_path):
    built(SUITE)
    stages = read_stages()
    promised = [shown for stage in stages for _, shown in stage.commands]
    assert re.findall(r"^  core +(\w+)", "".join(promised), re.MULTILINE) == ["partial", "conformant"]
    directories = [tmp_path / f"stage-{number}" for number in range(len(stages))]
    for stage, directory in zip(stages, directories, strict=True):
        write_project(stage.file, directory)
    # The stages run at the same time, because test cases over UDP mostly wait.
    with ThreadPoolExecutor(len(stages)) as pool:
        list(pool.map(follow, stages, directories))


@pytest.mark.binaries
@pytest.mark.parametrize("adapter", ["decoder.py", "python-node/tests/loop_adapter.py", "python-node/adapter.py"])
def test_each_adapter_that_the_page_shows_passes_smoke(tmp_path, adapter):
    assert adapter in ADAPTER_PAGE
    directory = tmp_path / "project"
    write_project({}, directory)
    (directory / "python-node").symlink_to(ROOT / "python-node")
    command = shlex.join([sys.executable, adapter])
    run(built(SUITE), "smoke", "--adapter", command, cwd=directory, PYTHONPATH=str(ROOT / "python-node"))


@pytest.mark.binaries
def test_a_node_without_sync_fails_only_a_basic_case_among_the_cases_about_members(tmp_path):
    package = shutil.copytree(ROOT / "python-node/mumbai_gossip", tmp_path / "mumbai_gossip")
    receive = package / "_protocol/machine/receive.py"
    receive.write_text(receive.read_text().replace('if m.type == "SYNC":', "if False:"))
    file = read_stages()[1].file
    wire = file["wire"].replace("./my-node", f"{shlex.quote(sys.executable)} -m mumbai_gossip run")
    (tmp_path / "my-node.toml").write_text(f'name = "my-node"\nprofiles = ["core"]\nwire = {json.dumps(wire)}\n')

    [command] = re.findall(r"^mumbai-conformance (run .*MGP1-LIV-\*.*)", PAGE, re.MULTILINE)
    arguments = shlex.split(command)
    report = json.loads(run(built(SUITE), *arguments, "--json", "-", status=1, cwd=tmp_path).stdout)

    outcomes = {outcome["case"]: outcome for outcome in report["outcomes"]}
    assert [case for case in outcomes if outcomes[case]["verdict"] == "fail"] == ["MGP1-SYN-002/plain-sync"]
    assert outcomes["MGP1-LIV-001/plain-ping"]["verdict"] == "pass"
    assert "must pass first" in outcomes["MGP1-LIV-001/answers"]["reason"]


def test_missing_and_reordered_lines_are_noticed():
    assert is_shown("a …\n…\nc\n", "a  1\nb\nc\n")
    assert not is_shown("core conformant …\n", "core partial 69 of 81\n")
    assert not is_shown("c\na\n", "a\nc\n")


FILE_PAGE = (ROOT / "docs/implementation-file.md").read_text()

# Each of these nodes records its settings in `started`, and passes them on to the Rust node as flags.
NODE_WITH_VARIABLES = """#!/bin/sh
echo $(env | grep ^NODE_ | sort) >> started
for seed in $(echo "$NODE_SEEDS" | tr , ' '); do set -- "$@" --seed "$seed"; done
exec ./rust-node run --id "$NODE_ID" --host "$NODE_HOST" --port "$NODE_PORT" \\
  ${NODE_GOSSIP_INTERVAL_MS+--gossip-interval-ms $NODE_GOSSIP_INTERVAL_MS} "$@"
"""
NODE_WITH_FILE = """#!/bin/sh
echo "$2" $(cat "$2") >> started
exec ./rust-node run $(sed 's/^/--/; s/_/-/g' "$2")
"""


def follow_recipe(heading, node, directory):
    """Runs a case with two seed nodes after the basic cases, which have none. Returns what each node recorded."""
    section = FILE_PAGE.partition(f"## {heading}\n")[2].partition("\n## ")[0]
    blocks = dict(re.findall(r"```(toml|sh)\n(.*?)```", section, re.DOTALL))
    (directory / "my-node.toml").write_text(f'name = "my-node"\n{blocks["toml"]}')
    if "sh" in blocks:
        (directory / "start-node.sh").write_text(blocks["sh"])
    (directory / "rust-node").symlink_to(built(NODE))
    (directory / "my-node").write_text(node)
    (directory / "my-node").chmod(0o755)

    options = ["--impl", "my-node.toml", "--case", "MGP1-LIV-014/silent-seeds"]
    assert "1 passed" in run(built(SUITE), "run", *options, cwd=directory).stdout
    return (directory / "started").read_text().splitlines()


@pytest.mark.binaries
def test_a_node_gets_its_settings_from_environment_variables(tmp_path):
    starts = follow_recipe("Configure a node with environment variables", NODE_WITH_VARIABLES, tmp_path)
    assert starts[0].endswith("NODE_SEEDS=")
    assert re.search(r"NODE_SEEDS=[\d.:]+,[\d.:]+$", starts[-1])
    assert "NODE_CLUSTER" not in starts[0]


@pytest.mark.binaries
def test_each_node_gets_its_own_configuration_file(tmp_path):
    starts = follow_recipe("Configure a node with a file", NODE_WITH_FILE, tmp_path)
    assert len({start.split()[0] for start in starts}) == len(starts)
    assert {start.count("seed=") for start in starts} == {0, 2}
    assert "cluster=" not in starts[0]
