"""Scripts that call the suite keep their options, exit statuses and machine-readable output.

These tests are written by hand, because the releases test the suite through its internal modules.
"""

import json
import os
import re
import shlex
import shutil
from pathlib import Path
from xml.etree import ElementTree

import pytest

from shapes import lost_fields
from support import NODE, SUITE, run
from support.releases import CHECKOUT, FIRST, RELEASES

DATA = Path(__file__).with_name("data")
CASE = "MGP1-JSN-004/datagrams"
TIMINGS = ("gossip-interval", "suspect-timeout", "failure-timeout", "verify-timeout", "reconnect-interval")
PLACEHOLDERS = ("id", "port", "seed", "set", "cluster", *(f"{name}-ms" for name in (*TIMINGS, "dead-retention")))
FLAGS = ["run", *(word for name in PLACEHOLDERS for word in (f"--{name}", f"{{{name.replace('-', '_')}}}"))]
CORRECT = [str(NODE), *FLAGS]
# This node accepts duplicate names in JSON, so it fails CASE.
CARELESS = ["careless-node", *FLAGS]


@pytest.fixture
def suite(tmp_path):
    """Runs the suite in the test's directory, and returns its standard output."""
    variables = {"PATH": f"{DATA}:{os.environ['PATH']}", "PYTHONPATH": str(FIRST.source / "python-node")}
    return lambda *arguments, status=0: run(SUITE, *arguments, status=status, cwd=tmp_path, **variables).stdout


def read_json(path):
    return json.loads(path.read_text())


def adapter_of(release):
    return shlex.join([*release.python(), str(release.source / "python-node/adapter.py")])


def test_a_correct_node_passes_however_it_is_named(suite, peers):
    counts = "1 passed, 0 failed, 0 warnings, 0 inconclusive, 0 errors, 0 skipped, seed 1"
    assert counts in suite("run", "--case", CASE, "--", *CORRECT)
    assert counts in suite("run", "--case", CASE, "--wire", shlex.join(CORRECT))
    assert counts in suite("run", "--case", CASE, "--target", peers.start("rust", CHECKOUT).address)
    suite("smoke", "--", *CORRECT)


def test_a_failed_run_exits_with_1_and_its_files_keep_their_fields(suite, tmp_path):
    output = suite(
        "run", "--case", CASE, "--skip", "MGP1-FRM-*", "--seed", 5, "--name", "careless",
        "--profile", "core,membership", "--start-timeout", 20, "--answer-timeout", 10, "--case-timeout", 60,
        "--run-timeout", 90, "--max-failures", 5, "--jobs", 2, "--timings", "--json", "out/report.json",
        "--junit", "out/junit.xml", "--html", "out/report.html", "--markdown", "out/report.md",
        "--badge", "out/badge.svg", "--bundle", "out/bundles", "--write-known-failures", "out/known.toml",
        "--", *CARELESS, status=1,
    )  # fmt: skip
    assert f"FAIL careless {CASE}\n" in output
    assert lost_fields(read_json(DATA / "report.json"), read_json(tmp_path / "out/report.json")) == []

    testsuite = ElementTree.parse(tmp_path / "out/junit.xml").find("testsuite[@name='careless.wire']")
    assert [testsuite.get(count) for count in ("tests", "skipped", "errors", "failures")] == ["1", "0", "0", "1"]
    failure = testsuite.find(f"testcase[@name='{CASE}'][@classname='careless.wire.json'][@time]/failure[@message]")
    assert failure.get("type") == "MGP1-JSN-004"

    bundle = tmp_path / "out/bundles/careless/MGP1-JSN-004.datagrams"
    assert {"bundle.json", "datagrams.ndjson", "datagrams.pcap"} <= {file.name for file in bundle.iterdir()}
    assert lost_fields(read_json(DATA / "bundle/bundle.json"), read_json(bundle / "bundle.json")) == []
    suite("run", "--impl", "out/known.toml", "--case", CASE)


def test_a_known_failure_of_the_first_release_is_accepted_until_the_case_passes(suite, tmp_path):
    assert f"KNOWN careless {CASE}" in suite("run", "--impl", DATA / "my-node.toml", "--case", CASE)
    (tmp_path / "fixed.toml").write_text((DATA / "my-node.toml").read_text().replace("careless-node", str(NODE)))
    suite("run", "--impl", "fixed.toml", "--case", CASE, status=1)


def test_wrong_options_exit_with_2_and_a_node_that_does_not_start_with_3(suite):
    suite("run", "--nope", status=2)
    suite("search", "--nope", status=2)
    suite("run", "--case", CASE, "--start-timeout", 1, "--", "false", "{id}", "{port}", status=3)


def test_the_adapter_of_the_first_release_passes_the_store_cases(suite, tmp_path):
    # Later cases have revealed two bugs of that release. It deleted a previous run's registration too late, and it
    # overfilled the store when it renewed an evicted registration.
    bugs = ("MGP1-STO-015/before-it-is-synchronized", "MGP1-STO-012/renews-evicted-registration")
    selection = ["--case", "MGP1-STO-*", *(f"--skip={case}" for case in bugs)]
    suite("run", *selection, "--adapter", adapter_of(FIRST), "--json", "report.json")
    passed = {it["through"] for it in read_json(tmp_path / "report.json")["outcomes"] if it["verdict"] == "pass"}
    assert passed >= {"codec", "core", "cluster"}


def test_commands_that_only_print_keep_their_arguments(suite, tmp_path):
    assert suite("--version").startswith("mumbai-conformance ")
    suite("init", "new.toml")
    assert {"name", "profiles", "wire"} <= set(re.findall(r"^(\w+) = ", (tmp_path / "new.toml").read_text(), re.M))
    assert re.search(r"^MGP1-FRM-004 +core +MUST ", suite("list", "--requirements"), re.MULTILINE)
    listed = suite("list", "--case", "MGP1-LIV-001/plain-ping", "--case", CASE, "--skip", "MGP1-JSN-*", "--seed", 2)
    assert [line.split()[0] for line in listed.splitlines()] == ["case", "MGP1-LIV-001/plain-ping"]
    for topic in ([], ["MGP1-FRM-004"], ["5"], ["adapter"], ["scenarios"]):
        assert suite("spec", *topic)
    assert "MGP1-JSN-004 (core)" in suite("explain", "MGP1-JSN-004", "--no-run")


def test_search_and_simulate_keep_their_options(suite):
    for nodes in (["--mix", "rust"], ["--adapter", adapter_of(RELEASES[1])]):
        output = suite("search", *nodes, "--time", "90s", "--schedules", 2, "--seed", 1, "--jobs", 1, "--output", "out")
        assert re.search(r"^2 schedules", output, re.MULTILINE)
    output = suite(
        "simulate", "cluster", "--nodes", 5, "--mix", "rust", "--loss", 0.1, "--seed", 2, "--duration", "10s",
        "--writes", 3, "--parameter", "fanout=4",
    )  # fmt: skip
    assert "writes everywhere   3 of 3" in output


def test_audit_outside_a_checkout_exits_with_2(tmp_path):
    installed = shutil.copy(SUITE, tmp_path)
    result = run(installed, "audit", "--fault", "*", "--sample", 1, "--json", "audit.json", status=2, cwd=tmp_path)
    assert "checkout" in result.stderr
