"""Every log line that the troubleshooting page quotes exists in the Rust node."""

import re

import pytest

from support import ROOT

PAGE = (ROOT / "docs/troubleshooting.md").read_text("utf-8")
QUOTED = [line for block in re.findall(r"```log\n(.*?)```", PAGE, re.DOTALL) for line in block.splitlines()]


@pytest.fixture(scope="module")
def source():
    """The node's source code, with string literals that continue on the next line joined."""
    files = sorted((ROOT / "rust-node/src").rglob("*.rs"))
    return re.sub(r"\\\n\s*", "", "\n".join(file.read_text("utf-8") for file in files))


def test_the_page_quotes_log_lines():
    assert QUOTED


@pytest.mark.parametrize("line", QUOTED)
def test_a_quoted_log_line_exists(source, line):
    pattern = ".*".join(map(re.escape, line.strip("…").split("…")))
    exists = re.search(pattern, source) is not None
    assert exists, "no such message in rust-node/src; update docs/troubleshooting.md"
