"""Writes docs/report.png: the HTML report of a whole run on a Python node with one bug.

Needs Chromium, and a suite that has been built. Any arguments go to the suite's `run`.

    PYTHONPATH=tests target/venv/bin/python tests/docs/report_picture.py
"""

import json
import os
import shutil
import sys
import tempfile
import tomllib
from pathlib import Path

from playwright.sync_api import sync_playwright

from support import ROOT, SUITE, built, run
from support.samples import write_broken_node

PICTURE = ROOT / "docs/report.png"
WIDTH = 1100
# Only one timeline reaches this fault, and that timeline is not played over UDP as well.
FAULT = "forgets an archived tombstone when it refuses a write of its key"


def write_implementation(directory: Path) -> None:
    """Writes `my-node.toml`, for a Python node with the fault and with an adapter."""
    write_broken_node(directory, FAULT)
    shutil.copy(ROOT / "python-node/adapter.py", directory)

    reference = tomllib.loads((ROOT / "implementations/python.toml").read_text())
    fields = {"name": "my-node"} | {field: reference[field] for field in ("profiles", "wire", "adapter")}
    lines = [f"{field} = {json.dumps(value)}\n" for field, value in fields.items()]
    (directory / "my-node.toml").write_text("".join(lines))


def write_report(directory: Path, options: list[str]) -> Path:
    """Runs the suite, and expects exactly one failure."""
    # The node's `python3` must be this interpreter, which has `cryptography`.
    path = os.pathsep.join([str(Path(built(SUITE)).parent), str(Path(sys.executable).parent), os.environ["PATH"]])
    reports = ["--html", "report.html", "--json", "report.json"]
    result = run(SUITE.name, "run", "--impl", "my-node.toml", *reports, *options, status=1, cwd=directory, PATH=path)

    counts = json.loads((directory / "report.json").read_text())["counts"]
    if counts["fail"] != 1 or counts["error"] or counts["inconclusive"]:
        sys.exit(f"{result.stdout}\nexpected one failure, but got {counts}; use an idle machine, or change FAULT")
    return directory / "report.html"


def take_picture(report: Path) -> None:
    """Saves the page from its top to the end of the failure, which precedes any retries."""
    with sync_playwright() as driver:
        browser = driver.chromium.launch(executable_path=os.environ.get("CHROMIUM") or shutil.which("chromium"))
        page = browser.new_page(viewport={"width": WIDTH, "height": 600}, color_scheme="light")
        page.goto(report.as_uri())
        page.wait_for_selector("#problems")
        height = page.evaluate("document.querySelector('#problems .list > *').getBoundingClientRect().bottom + 8")
        page.screenshot(path=PICTURE, full_page=True, clip={"x": 0, "y": 0, "width": WIDTH, "height": height})
        browser.close()


def main() -> None:
    """Regenerates the picture."""
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        write_implementation(directory)
        take_picture(write_report(directory, sys.argv[1:]))
    print(f"wrote {PICTURE}")


if __name__ == "__main__":
    main()
