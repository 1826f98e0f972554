"""What the samples in the manual need: a node that fails, and a comparison with real output."""

import re
import shutil
import sys
from pathlib import Path

from support import ROOT

DUPLICATE_CHECK = "if len(members) != len(pairs):"


def write_broken_node(directory: Path) -> None:
    """Copies the Python node, and removes its check for duplicate field names."""
    package = shutil.copytree(ROOT / "python-node/mumbai_gossip", directory / "mumbai_gossip")
    parser = package / "_wire/json_text.py"
    source = parser.read_text("utf-8")
    if DUPLICATE_CHECK not in source:
        sys.exit(f"the Python node's {parser.name} no longer has `{DUPLICATE_CHECK}`; update DUPLICATE_CHECK")
    parser.write_text(source.replace(DUPLICATE_CHECK, "if False:"), "utf-8")


def is_shown(shown: str, printed: str) -> bool:
    """Whether the shown lines are printed in that order. `…` stands for any text within a line."""
    lines = (" ".join(line.split()) for line in printed.splitlines())
    patterns = [".*".join(map(re.escape, " ".join(line.split()).split("…"))) for line in shown.splitlines()]
    return all(any(re.fullmatch(pattern, line) for line in lines) for pattern in patterns if pattern != ".*")
