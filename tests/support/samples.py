"""What the samples in the manual need: a node that fails, and a comparison with real output."""

import re
import shutil
import tomllib
from pathlib import Path

from support import ROOT

DUPLICATE_NAMES = "uses the last of two fields with the same name"


def write_broken_node(directory: Path, fault_name: str = DUPLICATE_NAMES) -> None:
    """Copies the Python node, and plants one of the audit's faults in the copy."""
    files = (ROOT / "conformance/audit/faults").glob("*.toml")
    faults = [fault for file in files for fault in tomllib.loads(file.read_text())["fault"]]
    [fault] = [fault for fault in faults if fault["name"] == fault_name]

    package = shutil.copytree(ROOT / "python-node/mumbai_gossip", directory / "mumbai_gossip")
    module = package / fault["file"]
    module.write_text(module.read_text().replace(fault["old"], fault["new"]))


def is_shown(shown: str, printed: str) -> bool:
    """Whether the shown lines are printed in that order. `…` stands for any text within a line."""
    lines = (" ".join(line.split()) for line in printed.splitlines())
    patterns = [".*".join(map(re.escape, " ".join(line.split()).split("…"))) for line in shown.splitlines()]
    return all(any(re.fullmatch(pattern, line) for line in lines) for pattern in patterns if pattern != ".*")
