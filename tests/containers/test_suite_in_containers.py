"""The suite tests a node and an adapter with the manual's commands, and leaves no container running or says which."""

import json
import re
import shlex
import signal
from pathlib import Path

import pytest
from engine import PATIENCE, Engine, manual, with_engine
from images import PYTHON

from support import SUITE, built, require, wait_until

pytestmark = pytest.mark.privileged

PAGE = "docs/suite-troubleshooting.md"
IMAGE = "localhost/my-node"
COMMAND = manual(PAGE, "--adapter 'podman").replace("\\\n", "")
CLEAN_UP = manual(PAGE, "--filter label=")
WORDS = shlex.split(COMMAND)
ADAPTER = WORDS[WORDS.index("--adapter") + 1]
NODE = COMMAND.partition(" -- ")[2]
TIMING = " ".join(
    f"--{name}-ms {{{name.replace('-', '_')}_ms}}"
    for name in ("gossip-interval", "suspect-timeout", "failure-timeout", "verify-timeout", "reconnect-interval")
)

SLEEPER = "import time; time.sleep(600)"
# This program holds its port, but neither answers nor exits.
HUNG_NODE = """
import signal, socket, sys, time
signal.signal(signal.SIGTERM, signal.SIG_IGN)
udp = socket.socket(type=socket.SOCK_DGRAM)
udp.bind(("127.0.0.1", int(sys.argv[sys.argv.index("--port") + 1])))
time.sleep(600)
"""


def with_script(command: str, script: str) -> str:
    """Replaces the image's program by a Python script."""
    return command.replace(IMAGE, f"--entrypoint {PYTHON} {IMAGE} -c {shlex.quote(script)}")


def results(engine: Engine) -> dict[str, str]:
    report = json.loads((engine.directory / "report.json").read_text())
    return {outcome["case"]: outcome["verdict"] for outcome in report["outcomes"]}


def assert_nothing_is_left(engine: Engine, output: str) -> None:
    assert engine.running() == [], output
    assert "running" not in "".join(re.findall(r"^warning: .*", output, re.MULTILINE)), output


def passing_run(engine: Engine, client: str) -> None:
    cases = "--case MGP1-LIV-001/plain-ping --case MGP1-JSN-004/top-level"
    command = COMMAND.replace(" -- ", f" {cases} --json report.json -- ").replace("podman", client)
    output = engine.shell(command)
    assert results(engine)["MGP1-LIV-001/plain-ping"] == "pass"
    assert "my-node" in output
    assert_nothing_is_left(engine, output)


def the_manuals_command_passes(engine: Engine) -> None:
    passing_run(engine, "podman")


def the_manuals_command_passes_with_dockers_client(engine: Engine) -> None:
    engine.serve_docker_clients()
    passing_run(engine, "docker")


def a_case_that_pauses_the_node_is_skipped(engine: Engine) -> None:
    (engine.directory / "wrapper.sh").write_text('"$@"; exit')
    options = "--case MGP1-LIV-013/paused-process --case MGP1-LIV-001/plain-ping --json report.json"
    for wrapper in ("", "sh wrapper.sh"):
        output = engine.shell(f"mumbai-conformance run {options} -- {wrapper} {NODE} {TIMING}", status=3)
        assert_nothing_is_left(engine, output)
        assert results(engine)["MGP1-LIV-013/paused-process"] == "skipped"
        assert "SIGSTOP does not reach" in (engine.directory / "report.json").read_text()


def interop_skips_the_crash(engine: Engine) -> None:
    options = "--impl rust --scenario join --scenario crash --json report.json"
    output = engine.shell(f"mumbai-conformance interop {options} -- {NODE} {TIMING}", status=3)
    assert_nothing_is_left(engine, output)
    cells = json.loads((engine.directory / "report.json").read_text())["cells"]
    assert [cell["status"] for cell in cells] == ["pass", "skipped"]


def a_run_reaches_its_time_limit(engine: Engine) -> None:
    output = engine.shell(f"mumbai-conformance run --run-timeout 15 --jobs 6 -- {NODE} {TIMING}", status=None)
    assert "--run-timeout" in output
    assert_nothing_is_left(engine, output)


def a_run_is_interrupted(engine: Engine) -> None:
    suite = engine.start(f"mumbai-conformance run --jobs 8 -- {NODE} {TIMING}", "suite.log")
    wait_until("several nodes are running", lambda: len(engine.running()) >= 4, PATIENCE)
    suite.send_signal(signal.SIGINT)
    assert suite.wait(PATIENCE) == 130
    assert_nothing_is_left(engine, (engine.directory / "suite.log").read_text())


def a_hung_adapter_is_stopped(engine: Engine) -> None:
    adapter = shlex.quote(with_script(ADAPTER, SLEEPER))
    output = engine.shell(f"mumbai-conformance smoke --start-timeout 15 --adapter {adapter}", status=None)
    assert "nothing within 15 s" in output
    assert_nothing_is_left(engine, output)


def a_hung_node_is_named_and_the_manuals_command_removes_it(engine: Engine) -> None:
    output = engine.shell(f"mumbai-conformance smoke --start-timeout 15 -- {with_script(NODE, HUNG_NODE)}", status=None)
    named = re.findall(r"the node at 127\.0\.0\.1:(\d+) is still running", output)
    assert named, output
    assert re.findall(r"--port (\d+)", " ".join(engine.running())) == named
    engine.shell(CLEAN_UP)
    assert engine.running() == []
    # The command also works if nothing is left.
    engine.shell(CLEAN_UP)


def a_container_without_the_hosts_network_gets_advice(engine: Engine) -> None:
    node = NODE.replace("--network host", "--network none")
    output = engine.shell(f"mumbai-conformance smoke --start-timeout 10 -- {node}", status=None)
    assert "a container also needs `--network host`" in " ".join(output.split())


def with_image(engine: Engine, scenario, context: Path) -> None:
    engine.build(IMAGE, context)
    scenario(engine)


@pytest.mark.parametrize(
    "scenario",
    [
        the_manuals_command_passes,
        the_manuals_command_passes_with_dockers_client,
        a_case_that_pauses_the_node_is_skipped,
        interop_skips_the_crash,
        a_run_reaches_its_time_limit,
        a_run_is_interrupted,
        a_hung_adapter_is_stopped,
        a_hung_node_is_named_and_the_manuals_command_removes_it,
        a_container_without_the_hosts_network_gets_advice,
    ],
)
def test_the_suite_cleans_up(scenario, my_node: Path) -> None:
    built(SUITE)
    if scenario is the_manuals_command_passes_with_dockers_client:
        require("docker")
    with_engine(with_image, scenario, my_node)
