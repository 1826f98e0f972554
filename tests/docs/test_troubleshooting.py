"""Every log line that the troubleshooting page quotes exists in the Rust node."""

import re

import pytest

from support import ROOT

PAGE = (ROOT / "docs/troubleshooting.md").read_text("utf-8")
QUOTED = [line for block in re.findall(r"```log\n(.*?)```", PAGE, re.DOTALL) for line in block.splitlines()]


@pytest.fixture(scope="module")
def source():
    """The node's source code, with continued string literals joined and options translated as in the binary's log."""
    files = sorted((ROOT / "rust-node").glob("**/src/**/*.rs"))
    text = re.sub(r"\\\n\s*", "", "\n".join(file.read_text("utf-8") for file in files))
    table = (ROOT / "rust-node/src/cli/flag_names.rs").read_text("utf-8")
    for option, flag in re.findall(r'\("(`.+`)", "(--.+)"\)', table):
        text = text.replace(option, flag)
    return text


def test_the_page_quotes_log_lines():
    assert QUOTED


@pytest.mark.parametrize("line", QUOTED)
def test_a_quoted_log_line_exists(source, line):
    pattern = ".*".join(map(re.escape, line.strip("…").split("…")))
    exists = re.search(pattern, source) is not None
    assert exists, "no such message in rust-node/src; update docs/troubleshooting.md"
