"""The demo functions of the published text (spec/history.md) run against the Java and Python libraries.

The files in `demos` have them exactly as printed. They use fixed ports, so they run in a network namespace.
"""

import re
from pathlib import Path

import pytest

from support import JAR, built, require, run
from support.namespaces import run_isolated
from support.releases import CHECKOUT

DEMOS = Path(__file__).with_name("demos")
NODES = 5

PYTHON_PROGRAM = """
import random
import time

from mumbai_gossip import ProductionGossipProtocol

DEMO
mumbai_distributed_system_demo()
"""
JAVA_PROGRAM = """
import java.io.IOException;
import java.util.*;
import mumbai.gossip.MumbaiGossipProtocol;

public class Demo {
DEMO
    public static void main(String[] args) throws Exception {
        mumbaiEnterpriseDemo();
    }
}
"""


def with_demo(program: str, name: str) -> str:
    return program.replace("DEMO", (DEMOS / name).read_text(encoding="utf-8"))


def run_python_demo() -> None:
    printed = run(*CHECKOUT.python(), "-c", with_demo(PYTHON_PROGRAM, "python.txt")).stdout

    assert printed.count(f"Known nodes: {NODES - 1}\n") == NODES, printed
    assert printed.count("location: worli\n") == NODES, printed
    assert re.findall(r"Alive=.*", printed) == ["Alive=2, Suspect=0, Dead=2"] * 3, printed
    assert printed.endswith("demo completed!\n"), printed


def run_java_demo(directory: Path) -> None:
    source = directory / "Demo.java"
    source.write_text(with_demo(JAVA_PROGRAM, "java.txt"), encoding="utf-8")
    printed = run(*CHECKOUT.jvm(), source).stdout

    assert printed.count(f"Known offices: {NODES - 1}\n") == NODES, printed
    assert re.findall(r"Alive=.*", printed) == ["Alive=3, Suspect=0, Dead=1"] * 4, printed
    assert printed.endswith("Demo completed!\n"), printed


@pytest.mark.privileged
def test_the_python_demo_shares_its_keys_and_notices_two_stops() -> None:
    run_isolated(run_python_demo)


@pytest.mark.privileged
def test_the_java_demo_finds_all_offices_and_notices_a_stop(tmp_path: Path) -> None:
    require("java")
    built(JAR)
    run_isolated(run_java_demo, tmp_path)
