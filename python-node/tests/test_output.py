"""What the commands write to standard output and standard error."""

from __future__ import annotations

import os
import socket
import subprocess

import pytest
from process import COMMAND, ENVIRONMENT, run


@pytest.mark.skipif(os.name != "posix", reason="needs a socket as standard output")
@pytest.mark.parametrize("arguments", [["run", "--id=a"], ["validate", "--id=a"], ["keygen"], ["run", "--port=x"]])
def test_an_unbuffered_command_writes_each_line_in_one_piece(arguments: list[str]) -> None:
    # Unlike a pipe, a datagram socket shows where each write ends.
    reader, writer = socket.socketpair(type=socket.SOCK_DGRAM)
    reader.settimeout(60)
    command = [*COMMAND, *arguments]
    environment = {**ENVIRONMENT, "PYTHONUNBUFFERED": "1"}
    output = writer.fileno()

    with reader, writer, subprocess.Popen(command, stdout=output, stderr=output, env=environment) as process:
        try:
            while b" INFO " in (piece := reader.recv(1 << 16)):
                assert piece.endswith(b"\n")
        finally:
            process.kill()
    assert piece.endswith(b"\n")


@pytest.mark.parametrize(
    ("argument", "secret"),
    [
        ("--config={}", "1f" * 32),
        ("--seed={}", "1f" * 32),
        ("--key-file={}", "1f" * 32),
        ("--advertise=http://me:{}@host", "passphrase"),
        ("--http-token={}", "passphrase"),
    ],
)
def test_an_error_does_not_repeat_a_secret_in_the_wrong_place(argument: str, secret: str) -> None:
    got = run("validate", "--id=a", argument.format(secret))
    assert got.returncode != 0
    assert secret not in got.stderr
