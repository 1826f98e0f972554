"""Writes docs/report.png: the HTML report of a real run on a Python node that accepts entries from a DEAD member.

Needs Chromium, and a suite that has been built:

    PYTHONPATH=tests target/venv/bin/python tests/docs/report_picture.py
"""

import os
import shutil
import tempfile
from pathlib import Path

from playwright.sync_api import sync_playwright

from support import ROOT, SUITE, built, run
from support.samples import write_broken_node

PICTURE = ROOT / "docs/report.png"
WIDTH = 1100
NODE = "python3 -m mumbai_gossip run --id {id} --host {host} --port {port} --seed {seed}"
FAULT = "accepts entries from a DEAD member"
CASE = "MGP1-LIV-006/dead-member/over-udp"


def write_report(directory: Path) -> Path:
    """Runs one test case, and expects a failure."""
    options = ["--name", "my-node", "--profile", "core,anti-entropy", "--case", CASE]
    path = f"{Path(built(SUITE)).parent}{os.pathsep}{os.environ['PATH']}"
    run(SUITE.name, "run", *options, "--html", "report.html", "--wire", NODE, status=1, cwd=directory, PATH=path)
    return directory / "report.html"


def take_picture(report: Path) -> None:
    """Saves the page from its top to the end of the failures."""
    with sync_playwright() as driver:
        browser = driver.chromium.launch(executable_path=os.environ.get("CHROMIUM") or shutil.which("chromium"))
        page = browser.new_page(viewport={"width": WIDTH, "height": 600}, color_scheme="light")
        page.goto(report.as_uri())
        page.wait_for_selector("#problems")
        height = page.evaluate("document.querySelector('#problems').getBoundingClientRect().bottom + 24")
        page.screenshot(path=PICTURE, full_page=True, clip={"x": 0, "y": 0, "width": WIDTH, "height": height})
        browser.close()


def main() -> None:
    """Regenerates the picture."""
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        write_broken_node(directory, FAULT)
        take_picture(write_report(directory))
    print(f"wrote {PICTURE}")


if __name__ == "__main__":
    main()
