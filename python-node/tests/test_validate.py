"""Checking settings without starting a node."""

import json
import os
import socket
from pathlib import Path

from process import run

# A state with one valid and one invalid entry.
STATE = (
    '{"cluster":"","journal":7,"members":[],"updated":5,"version":1,'
    '"entries":{"bad":5,"k":{"sourceNode":"a","timestamp":5,"value":1}}}'
)


def test_valid_settings_are_printed_without_secrets_and_without_using_the_port_or_the_directory(tmp_path: Path) -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as taken:
        taken.bind(("127.0.0.1", 0))
        port = taken.getsockname()[1]
        got = run("validate", "--id=a", f"--port={port}", "--set=k=secret", f"--state-dir={tmp_path}")

    shown = json.loads(got.stdout)
    assert got.returncode == 0
    assert shown["port"] == port
    assert shown["set"] == ["k"]
    assert shown["gossip_interval_ms"] == 1_000
    assert not list(tmp_path.iterdir())


def test_settings_that_only_a_start_would_refuse_are_refused(tmp_path: Path) -> None:
    (tmp_path / "state.json").write_text('{"version":2}')
    for flag, said in (
        ("--host=0.0.0.0", "peers cannot reach 0.0.0.0;"),
        ("--key-file=~/none", "not expanded"),
        (f"--state-dir={tmp_path}", "version 2"),
    ):
        got = run("validate", "--id=a", "--allow-unencrypted", flag)
        assert got.returncode == 2
        assert got.stdout == ""
        assert said in got.stderr


def test_a_state_directory_that_cannot_be_created_or_is_full_gets_the_error_of_run(tmp_path: Path) -> None:
    (tmp_path / "dangling").symlink_to("nowhere")
    (tmp_path / "state.json").write_text(STATE)
    for directory in ("dangling", "state.json/below", "."):
        flags = ["--id=a", "--log=off", "--max-entries=1", "--set=new=1", f"--state-dir={tmp_path / directory}"]
        checked = run("validate", *flags)
        ran = run("run", *flags)
        assert checked.returncode == ran.returncode
        assert checked.stderr == ran.stderr


def test_a_state_gets_the_warnings_of_run_and_stays_unchanged(tmp_path: Path) -> None:
    (tmp_path / "state.json").write_text(STATE)
    (tmp_path / "journal.7").write_text("\ntorn\ntorn")
    (tmp_path / "lock").touch()
    os.utime(tmp_path / "lock", (1, 1))

    log = run("validate", "--id=a", f"--state-dir={tmp_path}").stderr
    assert "has invalid entries" in log
    assert "this node was down for" in log
    assert "journal.7 has invalid lines" in log

    assert sorted(os.listdir(tmp_path)) == ["journal.7", "lock", "state.json"]
    assert (tmp_path / "state.json").read_text() == STATE
    assert (tmp_path / "lock").stat().st_mtime == 1


def test_an_error_repeats_neither_a_stray_argument_nor_a_secret() -> None:
    for secret, arguments in (
        ("passphrase", "{}"),
        ("passphrase", "validate --id=a {}"),
        ("passphrase", "validate --id=a --seed=http://me:{}@host"),
        ("1f" * 32, "validate --id=a --config={}"),
        ("1f" * 32, "validate --id=a --key-file={}"),
    ):
        got = run(*arguments.format(secret).split())
        assert got.returncode == 2
        assert secret not in got.stderr


def test_an_error_names_a_missing_file() -> None:
    path = "conf/ProductionCluster2026.toml"
    assert path in run("validate", "--id=a", "--config", path).stderr
