"""All packages have one version, and the instructions that install them name that version."""

import re
import tomllib

import pytest

from support import ROOT

VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]

# The suite's wheel takes its version from Cargo, and the Python node's wheel from `__version__`.
PLACES = {
    "rust-node/Cargo.toml": r'^mumbai-gossip-proto = .*version = "=(.+?)"',
    "java-node/pom.xml": r"^  <version>(.+)</version>",
    "java-node/README.md": r"^  <version>(.+)</version>",
    "java-node/src/main/java/mumbai/gossip/Version.java": r'NUMBER = "(.+)"',
    "python-node/mumbai_gossip/__init__.py": r'^__version__ = "(.+)"',
    "deploy/kubernetes/mumbai-gossip.yaml": r"example\.org/mumbai-gossip:(\S+)",
    "docs/deploy.md": r"example\.org/mumbai-gossip:(\S+)",
}


@pytest.mark.parametrize("file", PLACES)
def test_the_file_names_the_version_of_the_workspace(file):
    assert re.findall(PLACES[file], (ROOT / file).read_text(), re.MULTILINE) == [VERSION]


def test_every_crate_has_the_version_of_the_workspace():
    crates = tomllib.loads((ROOT / "Cargo.lock").read_text())["package"]
    assert {crate["version"] for crate in crates if "source" not in crate} == {VERSION}
