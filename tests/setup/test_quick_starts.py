"""A run starts hundreds of nodes, and would silently take much longer without these measures."""

import os
import subprocess
import sys

from support import SUITE, built, require


def start_node(name, **variables):
    command = [built(SUITE), "run", "--impl", name, "--case", "MGP1-LIV-001/plain-ping"]
    subprocess.run(command, env={**os.environ, **variables}, timeout=600, check=True)


def test_the_java_node_loads_its_classes_from_an_archive(tmp_path):
    require("java", "mvn")
    start_node("java", _JAVA_OPTIONS=f"-Xlog:class+load:file={tmp_path}/%p.log")
    lines = [line for log in tmp_path.glob("*.log") for line in log.read_text().splitlines()]
    # Only a node that has received a datagram loads the second class, so the archive was recorded under traffic.
    for name in ["mumbai.gossip.Main", "mumbai.gossip.wire.CanonicalEntries"]:
        assert any(f" {name} source: shared objects file" in line for line in lines), name


def test_the_python_node_keeps_compiled_files_and_bypasses_a_version_manager(tmp_path):
    shim, calls = tmp_path / "python3", tmp_path / "calls"
    shim.write_text(f'#!/bin/sh\necho "$1" >>"{calls}"\nexec "{sys.executable}" "$@"\n')
    shim.chmod(0o755)
    path = f"{tmp_path}{os.pathsep}{os.environ['PATH']}"
    start_node("python", PATH=path, PYTHONDONTWRITEBYTECODE="1", PYTHONPYCACHEPREFIX=str(tmp_path))
    assert calls.read_text() == "-c\n", "only the search for an interpreter runs the shim"
    assert list(tmp_path.glob("**/mumbai_gossip/__init__.*.pyc"))
