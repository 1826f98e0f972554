"""A Cargo project that depends on the checkout's Rust library in the way that a version's README shows."""

import json
import shutil
from pathlib import Path

from support import ROOT, TARGET, require
from support.releases import Version

PAGE = "rust-node/README.md"
# The projects share a target directory, so that their dependencies are compiled once.
SHARED_TARGET = ("--target-dir", TARGET / "readme")
MANIFEST = """
[workspace]

[package]
name = "readme"
edition = "2024"

[profile.dev]
debug = false

[dependencies]
"""


def write_project(directory: Path, version: Version, more_dependencies: str = "") -> None:
    """Writes the project, without sources."""
    require("cargo")
    [dependencies] = version.code_blocks(PAGE, "toml")
    dependencies = dependencies.replace('"../rust-node"', json.dumps(str(ROOT / "rust-node")))
    (directory / "Cargo.toml").write_text(MANIFEST + dependencies + more_dependencies)
    shutil.copy(ROOT / "Cargo.lock", directory)
    (directory / "src").mkdir()
