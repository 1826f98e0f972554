"""Checking settings without starting a node."""

from __future__ import annotations

import json
import socket
from pathlib import Path

from process import run


def test_valid_settings_are_printed_without_secrets_and_without_using_the_port_or_the_directory(tmp_path: Path) -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as taken:
        taken.bind(("127.0.0.1", 0))
        port = taken.getsockname()[1]
        got = run("validate", "--id=a", f"--port={port}", "--set=k=secret", f"--state-dir={tmp_path}")
    shown = json.loads(got.stdout)
    assert (got.returncode, shown["port"], shown["set"], shown["gossip_interval_ms"]) == (0, port, ["k"], 1_000)
    assert not list(tmp_path.iterdir())


def test_settings_that_only_a_start_would_refuse_are_refused(tmp_path: Path) -> None:
    (tmp_path / "state.json").write_text('{"version":2}')
    for flag, said in (
        ("--host=0.0.0.0", "cannot reach"),
        ("--key-file=~/none", "not expanded"),
        (f"--state-dir={tmp_path}", "version 2"),
    ):
        got = run("validate", "--id=a", flag)
        assert (got.returncode, got.stdout) == (2, "") and said in got.stderr
