"""Fixtures for the system tests."""

import os
import shutil
import sys
from pathlib import Path

import pytest

from support import NODE, TARGET, built
from support.privileges import pytest_runtest_call, pytest_runtest_setup  # noqa: F401 (pytest finds hooks by name)
from support.site import Site

# Tools that pip installed are beside the interpreter, and .ci/run unpacks others into target/tools.
os.environ["PATH"] = os.pathsep.join([str(Path(sys.executable).parent), str(TARGET / "tools"), os.environ["PATH"]])


@pytest.fixture
def site(tmp_path):
    """Agents, services and proxies on loopback. If the test fails, pytest shows the end of each log."""
    site = Site(built(NODE), tmp_path)
    yield site
    site.close()
    for log in sorted(tmp_path.glob("*.log")):
        print(f"--- {log.name}\n{log.read_text(errors='replace')[-1500:]}")


@pytest.fixture
def browser():
    """The system's Chromium, or the one that the variable CHROMIUM names."""
    playwright = pytest.importorskip("playwright.sync_api")
    installed = map(shutil.which, ("chromium", "chromium-browser", "google-chrome"))
    chromium = os.environ.get("CHROMIUM") or next(filter(None, installed), None)
    if not chromium:
        pytest.skip("not installed: chromium")
    with playwright.sync_playwright() as driver:
        browser = driver.chromium.launch(executable_path=chromium)
        yield browser
        browser.close()


@pytest.fixture
def screenshots():
    """The directory in the variable SCREENSHOTS, if browser tests should save pictures."""
    directory = os.environ.get("SCREENSHOTS")
    if not directory:
        return None
    Path(directory).mkdir(parents=True, exist_ok=True)
    return Path(directory)
