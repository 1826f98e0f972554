"""The marker `privileged` says which tests need root."""

import re
import sys

from support import ROOT, run

TESTS = """
import pytest
from support.privileges import need_privileges

def test_plain(): pass

@pytest.mark.privileged
def test_marked(): need_privileges()

def test_missing_marker(): need_privileges()

@pytest.mark.privileged
def test_needless_marker(): pass
"""


def test_a_missing_or_needless_marker_fails_a_test(tmp_path):
    (tmp_path / "test_sample.py").write_text(TESTS)
    command = [sys.executable, "-m", "pytest", "-p", "support.privileges", "-rf", "--color=no"]
    result = run(*command, status=1, cwd=tmp_path, PYTHONPATH=str(ROOT / "tests"), PYTEST_DISABLE_PLUGIN_AUTOLOAD="1")

    assert re.findall(r"^FAILED \S+::(\w+)", result.stdout, re.MULTILINE) == [
        "test_missing_marker",
        "test_needless_marker",
    ]
