"""A secret that the manual creates in a checkout reaches neither a commit nor an image."""

import re

from support import ROOT


def test_git_and_docker_ignore_every_secret_that_the_manual_creates() -> None:
    manual = "".join(page.read_text() for page in [ROOT / "README.md", *ROOT.glob("docs/**/*.md")])
    secrets = set(re.findall(r"(?:token|keygen)\)? >>? ([\w.-]+)", manual))
    assert secrets
    assert secrets <= set((ROOT / ".gitignore").read_text().splitlines())
    assert {f"**/{name}" for name in secrets} <= set((ROOT / ".dockerignore").read_text().splitlines())
