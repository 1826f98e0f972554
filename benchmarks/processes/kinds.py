"""The kinds of nodes that are measured: how they are built and started."""

from __future__ import annotations

import os
import platform
import re
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
PROGRAMS = TARGET / "processes"
JAR = ROOT / "java-node/target/mumbai-gossip.jar"
JAVA = Path(os.environ["JAVA_HOME"], "bin") if "JAVA_HOME" in os.environ else Path()

NAMES = ("rust", "rust-200ms", "java", "java-small", "python", "memberlist")
# The options that java-node/README.md recommends to reduce memory use.
SMALL_JVM = ["-XX:+UseSerialGC", "-Xms16m", "-Xmn8m", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData"]


class Failure(Exception):
    """A measurement that cannot go on. The text is one line."""


class Kind(NamedTuple):
    """A kind of node."""

    name: str
    command: list[str]
    """Starts a node, with its id, its port and the port of its seed as further arguments."""


def find(name: str, *, optimised: bool) -> Kind:
    """The kind with this name, which `build` has built."""
    rust = str(TARGET / ("release" if optimised else "debug") / "benchmark-node")
    commands = {
        "rust": [rust],
        # memberlist sends new entries at this interval.
        "rust-200ms": ["env", "BENCHMARK_BROADCAST_INTERVAL=200", rust],
        "java": [str(JAVA / "java"), "-cp", f"{JAR}:{PROGRAMS}", "GossipNode"],
        "java-small": [str(JAVA / "java"), *SMALL_JVM, "-cp", f"{JAR}:{PROGRAMS}", "GossipNode"],
        "python": ["env", f"PYTHONPATH={ROOT / 'python-node'}", sys.executable, str(HERE / "python/node.py")],
        "memberlist": [str(PROGRAMS / "memberlist")],
    }
    return Kind(name, commands[name])


def build(name: str, *, optimised: bool) -> None:
    """Builds the program of a kind, as its users would."""
    PROGRAMS.mkdir(parents=True, exist_ok=True)
    if name in ("rust", "rust-200ms"):
        run("cargo", "build", "--quiet", "-p", "benchmark-node", *(["--release"] if optimised else []))
    elif name in ("java", "java-small"):
        sources = (ROOT / "java-node/src/main").rglob("*.java")
        if not JAR.exists() or JAR.stat().st_mtime < max(source.stat().st_mtime for source in sources):
            run("mvn", "-q", "-B", "-f", "java-node/pom.xml", "package", "-DskipTests")
        run(str(JAVA / "javac"), "-cp", str(JAR), "-d", str(PROGRAMS), str(HERE / "java/GossipNode.java"))
    elif name == "memberlist":
        run("go", "-C", str(HERE / "memberlist"), "build", "-o", str(PROGRAMS / "memberlist"))


def run(*command: str) -> str:
    """Runs a command and returns its output."""
    try:
        return subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()
    except FileNotFoundError:
        raise Failure(f"this needs {command[0]}") from None
    except subprocess.CalledProcessError:
        raise Failure(f"`{' '.join(command)}` failed") from None


def version(name: str) -> str:
    """What the program of a kind is built with or runs on."""
    if name in ("rust", "rust-200ms"):
        return " ".join(run("rustc", "--version").split()[:2])
    if name in ("java", "java-small"):
        return run(str(JAVA / "java"), "--version").partition("\n")[0]
    if name == "python":
        return f"Python {platform.python_version()}"
    library = re.search(r"memberlist v\S+", (HERE / "memberlist/go.mod").read_text())
    return f"{library[0] if library else name} with {run('go', 'env', 'GOVERSION')}"
