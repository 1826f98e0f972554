"""Installs the suite from its wheel, and tests nodes on a machine that has neither cargo nor Java."""

import subprocess
import sys

import pytest

from support import ROOT, require

TIMEOUTS = (
    "gossip_interval",
    "suspect_timeout",
    "failure_timeout",
    "verify_timeout",
    "reconnect_interval",
    "dead_retention",
)
PLACEHOLDERS = ("id", "host", "port", "seed", "cluster", "set", "register", *(f"{name}_ms" for name in TIMEOUTS))
FLAGS = [word for name in PLACEHOLDERS for word in (f"--{name.replace('_', '-')}", f"{{{name}}}")]


@pytest.fixture(scope="module")
def installed(tmp_path_factory):
    """Runs the installed suite with nothing but itself and Python on PATH."""
    require("cargo", "maturin")
    directory = tmp_path_factory.mktemp("wheel")
    # The tests have already compiled this profile with these features. A release is optimized and has no JNI.
    build = ["maturin", "build", "--profile", "dev", "--features", "default", "--quiet", "--compatibility", "linux"]
    subprocess.run([*build, "--manifest-path", ROOT / "conformance/Cargo.toml", "--out", directory], check=True)
    subprocess.run([sys.executable, "-m", "venv", directory / "venv"], check=True)
    scripts = directory / "venv/bin"
    subprocess.run([scripts / "pip", "install", "--quiet", "--no-index", *directory.glob("*.whl")], check=True)

    def run(*arguments):
        environment = {"PATH": str(scripts), "PYTHONPATH": str(ROOT / "python-node")}
        return subprocess.run(
            ["mumbai-conformance", *arguments], cwd=directory, env=environment, check=False
        ).returncode

    return run


def test_the_installed_suite_passes_the_go_example(installed, tmp_path):
    require("go")
    node = tmp_path / "minimal-node"
    subprocess.run(["go", "build", "-o", node], cwd=ROOT / "examples/minimal-node", check=True)
    assert installed("run", "--markdown", "summary.md", "--badge", "badge.svg", "--", node, *FLAGS) == 0


def test_the_installed_suite_passes_the_python_node(installed):
    cases = ["--case", "MGP1-FRM-*", "--case", "MGP1-LIV-00*"]
    assert installed("run", *cases, "--", "python3", "-m", "mumbai_gossip", "run", *FLAGS) == 0


def test_the_installed_suite_contains_the_rust_node(installed):
    assert installed("run", "--impl", "rust", "--case", "MGP1-LIV-001/*") == 0
