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

# The options that java-node/README.md recommends to reduce memory use.
SMALL_JVM = ["-XX:+UseSerialGC", "-Xms16m", "-Xmn8m"]
# A JIT compiler thread that exits would take its CPU time with it.
KEEP_COMPILERS = "-XX:-UseDynamicNumberOfCompilerThreads"


class Recipe(NamedTuple):
    """A kind's program, its name in tables, and its variables without the prefix `BENCHMARK_`."""

    program: str
    label: str
    settings: str = ""


# Four targets let each round reach every peer, and compression would cost memberlist CPU time.
TUNED = "GOSSIP_NODES=4 COMPRESS=0"
# The defaults come first, then the peers at the Rust node's lag, then all three at about 100 ms.
KINDS = {
    "rust": Recipe("rust", "Rust"),
    "java": Recipe("java", "Java"),
    "java-small": Recipe("java", "Java, small"),
    "python": Recipe("python", "Python"),
    "memberlist": Recipe("memberlist", "memberlist"),
    "chitchat": Recipe("chitchat", "chitchat"),
    "memberlist-10ms": Recipe("memberlist", "memberlist, 10 ms", f"BROADCAST_INTERVAL=10 {TUNED}"),
    "chitchat-20ms": Recipe("chitchat", "chitchat, 20 ms", "BROADCAST_INTERVAL=20"),
    "rust-200ms": Recipe("rust", "Rust, 200 ms", "BROADCAST_INTERVAL=200"),
    "memberlist-200ms": Recipe("memberlist", "memberlist, 200 ms", f"{TUNED} PACKET_SIZE=60000"),
    "chitchat-200ms": Recipe("chitchat", "chitchat, 200 ms", "BROADCAST_INTERVAL=200"),
}
LOAD_NAMES = tuple(KINDS)
# memberlist sends one packet per peer and round, so only large packets let it reach a high rate.
TUNED_FOR_RATE = "COMPRESS=0 HANDOFF=65536 PACKET_SIZE=60000"
# Two transmissions reach both peers of the three nodes in `rate`. Longer rounds sustain lower rates.
TUNED_FOR_THREE = f"{TUNED_FOR_RATE} BROADCAST_INTERVAL=1 GOSSIP_NODES=4"
KINDS["memberlist-60kB"] = Recipe("memberlist", "memberlist, 60 kB", f"{TUNED_FOR_THREE} RETRANSMIT=2")
# A third transmission makes up for a lost packet.
KINDS["memberlist-60kB-lossy"] = Recipe("memberlist", "memberlist, 60 kB, for loss", f"{TUNED_FOR_THREE} RETRANSMIT=3")
# Among ten nodes, RETRANSMIT=3 means six transmissions. With four, a node would miss (5/9)^9 = 0.5% of the writes.
# Ten nodes exhaust two cores, so they need the longest rounds that keep the lag within its limit.
TUNED_FOR_TEN = f"{TUNED_FOR_RATE} BROADCAST_INTERVAL=30 GOSSIP_NODES=6 RETRANSMIT=3"
KINDS["memberlist-60kB-ten"] = Recipe("memberlist", "memberlist, 60 kB, for ten", TUNED_FOR_TEN)
# Each round copies the store, so a store of 30,000 keys needs a longer interval.
KINDS["chitchat-70ms"] = Recipe("chitchat", "chitchat, 70 ms", "BROADCAST_INTERVAL=70")
NAMES = tuple(KINDS)
CRATES = {"rust": "benchmark-node", "chitchat": "chitchat-node"}


class Failure(Exception):
    """A measurement that cannot go on. The text is one line."""


class Kind(NamedTuple):
    """A kind of node."""

    name: str
    command: list[str]
    """Starts a node, with its id, its host and port, and those of its seed as further arguments."""


def find(name: str, *, optimised: bool) -> Kind:
    """The kind with this name, which `build` has built."""
    recipe = KINDS[name]
    jvm = SMALL_JVM if name == "java-small" else []
    commands = {
        "java": [str(JAVA / "java"), KEEP_COMPILERS, *jvm, "-cp", f"{JAR}:{PROGRAMS}", "GossipNode"],
        "python": ["env", f"PYTHONPATH={ROOT / 'python-node'}", sys.executable, str(HERE / "python/node.py")],
        "memberlist": [str(PROGRAMS / "memberlist")],
    }
    for program, crate in CRATES.items():
        commands[program] = [str(TARGET / ("release" if optimised else "debug") / crate)]
    settings = [f"BENCHMARK_{setting}" for setting in recipe.settings.split()]
    settings = [setting for setting in settings if setting.partition("=")[0] not in os.environ]
    return Kind(name, ["env", *settings, *commands[recipe.program]])


def build(program: str, *, optimised: bool) -> None:
    """Builds the program of a kind, as its users would."""
    PROGRAMS.mkdir(parents=True, exist_ok=True)
    if program in CRATES:
        run("cargo", "build", "--quiet", "-p", CRATES[program], *(["--release"] if optimised else []))
    elif program == "java":
        sources = (ROOT / "java-node/src/main").rglob("*.java")
        if not JAR.exists() or JAR.stat().st_mtime < max(source.stat().st_mtime for source in sources):
            run("mvn", "-q", "-B", "-f", "java-node/pom.xml", "package", "-DskipTests")
        run(str(JAVA / "javac"), "-cp", str(JAR), "-d", str(PROGRAMS), str(HERE / "java/GossipNode.java"))
    elif program == "memberlist":
        run("go", "-C", str(HERE / "memberlist"), "build", "-o", str(PROGRAMS / "memberlist"))


def run(*command: str) -> str:
    """Runs a command and returns its output."""
    try:
        return subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()
    except FileNotFoundError:
        raise Failure(f"this needs {command[0]}") from None
    except subprocess.CalledProcessError:
        raise Failure(f"`{' '.join(command)}` failed") from None


def version(program: str) -> str:
    """What the program of a kind is built with or runs on."""
    if program == "chitchat":
        return "chitchat " + run("cargo", "pkgid", "chitchat").rpartition("@")[2]
    if program == "rust":
        return " ".join(run("rustc", "--version").split()[:2])
    if program == "java":
        return run(str(JAVA / "java"), "--version").partition("\n")[0]
    if program == "python":
        return f"Python {platform.python_version()}"
    library = re.search(r"memberlist v\S+", (HERE / "memberlist/go.mod").read_text())
    return f"{library[0] if library else program} with {run('go', 'env', 'GOVERSION')}"
