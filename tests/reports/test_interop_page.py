"""Tests the HTML page of `mumbai-conformance interop` in headless Chromium, and its JSON against the schema."""

import json
import subprocess

import pytest

from support import SUITE, built
from support.pages import SIZES, Checks, check_looks
from support.report_schemas import strict_validator

HOSTILE = '<img src=x onerror="document.title=1"></pre>'
FLAGS = "--id {id} --port {port} --seed {seed} --gossip-interval-ms {gossip_interval_ms}"


@pytest.fixture(scope="module")
def report(tmp_path_factory):
    """A real run with a cell that passes, one that fails and one that is skipped."""
    directory = tmp_path_factory.mktemp("interop")
    # The script stands in for a node that exits with status 3 on SIGTERM, so `leave` fails.
    (directory / "node.sh").write_text(f"echo '{HOSTILE}' >&2\ntrap 'kill $!; wait; exit 3' TERM\n\"$@\" & wait\n")
    options = "--scenario join --scenario leave --scenario loss --impl rust --name wrapped --nodes wrapped,rust"
    command = [built(SUITE), "interop", *options.split(), "--html", "page.html", "--json", "report.json"]
    command += ["--bundle", "failures", "--", "sh", "node.sh", SUITE, "reference-node", "run", *FLAGS.split()]
    run = subprocess.run(command, cwd=directory, capture_output=True, text=True, timeout=600, check=False)
    assert run.returncode == 1, run.stdout + run.stderr
    return directory / "page.html"


def test_the_matrix_links_a_failure_to_its_logs_and_shows_them_as_text(report, browser, screenshots):
    checks = Checks()
    for size, scheme in [("wide", "light"), ("narrow", "dark")]:
        width, height = SIZES[size]
        page = browser.new_page(viewport={"width": width, "height": height}, color_scheme=scheme)
        page.goto(report.as_uri())
        assert page.locator(".interop td").all_inner_texts()[1:] == ["FAIL", "skipped"]
        assert page.locator(".interop td.is-pass").count() == 1
        assert "has no {advertise}" in page.inner_text("#notes")

        page.click(".interop .is-fail a")
        page.locator(".problem:target summary").first.click()
        failure = page.inner_text(".problem:target")
        assert "wrapped-1 violates MGP1-LIV-020" in failure
        assert HOSTILE in failure
        assert page.locator("img").count() == 0

        check_looks(page, checks, f"{size}, {scheme}")
        if screenshots:
            page.screenshot(path=screenshots / f"interop-{size}.png", full_page=True)
    assert not checks.broken


def test_the_json_report_matches_its_schema(report):
    validator = strict_validator("interop.schema.json")
    results = json.loads(report.with_name("report.json").read_text())
    validator.validate(results)
    results["cells"][1]["firstAttemptCell"]["status"] = "perhaps"
    assert not validator.is_valid(results)
