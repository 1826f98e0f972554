"""The manual's verdict, failure and count are what the suite prints, and quoted examples match their sources."""

import json
import os
import re
import shlex
import sys

import pytest

from support import ROOT, SUITE, built, run
from support.releases import CHECKOUT
from support.samples import is_shown, write_broken_node

README = (ROOT / "README.md").read_text()


def suite(*arguments, **options):
    """Finds the suite on PATH, because a `replay` line repeats the name by which the suite was started."""
    built(SUITE)
    path = f"{SUITE.parent}{os.pathsep}{os.environ['PATH']}"
    return run(SUITE.name, *arguments, PATH=path, NO_COLOR="1", **options).stdout


@pytest.mark.binaries
def test_the_run_of_the_rust_node_prints_the_verdict():
    arguments, shown = re.search(r"```console\n\$ cargo conformance (.*?)\n(.*?)```", README, re.DOTALL).groups()
    # A busy machine can make a retry necessary.
    printed = re.sub(r"; \d+ (test cases )?passed (only )?after a retry[^.\n]*", "", suite(*shlex.split(arguments)))
    assert is_shown(shown, printed), printed


@pytest.mark.binaries
def test_a_broken_node_prints_the_failure_that_the_page_shows(tmp_path):
    write_broken_node(tmp_path)
    node = tmp_path / "my-node"
    node.write_text(f'#!/bin/sh\nexec {shlex.quote(sys.executable)} -m mumbai_gossip run "$@"\n')
    node.chmod(0o755)
    page = (ROOT / "docs/results.md").read_text()
    [(shown, case)] = re.findall(r"```text\n(FAIL my-node (\S+).*?)```", page, re.DOTALL)

    command = ["./my-node", "--id", "{id}", "--port", "{port}", "--seed", "{seed}"]
    printed = suite("run", "--case", case, "--", *command, status=1, cwd=tmp_path)

    assert is_shown(shown, printed), printed


@pytest.mark.binaries
def test_the_count_is_that_of_the_list():
    cases = len(re.findall(r"^MGP1-", suite("list"), re.MULTILINE))
    assert f"about {round(cases, -2):,} test cases" in " ".join(README.split())


def test_the_datagram_is_in_the_worked_example() -> None:
    [shown] = CHECKOUT.code_blocks("README.md", "json")
    canonical = json.dumps(json.loads(shown), sort_keys=True, separators=(",", ":"))
    assert canonical in [it.replace("\n", "") for it in CHECKOUT.code_blocks("spec/v1/13-worked-example.md", "json")]


def test_the_suites_readme_quotes_a_real_vector_and_test_case() -> None:
    [vector], [case] = (CHECKOUT.code_blocks("conformance/README.md", language) for language in ("json", "rust"))
    assert json.loads(vector) in json.loads(CHECKOUT.read("fixtures/v1/decode/framing.json"))["vectors"]
    assert case in CHECKOUT.read("conformance/runner/src/cases/udp/series/basic_messages.rs")
