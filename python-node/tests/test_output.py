"""What the commands write to standard output and standard error."""

import os
import shlex
import socket
import subprocess
from pathlib import Path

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


PRINTING = ["keygen", "validate --id=a --log=off", "decode", "--help", "--version"]


def run_with_output(arguments: str, redirection: str, *, unbuffered: str) -> subprocess.CompletedProcess[str]:
    command = f"{shlex.join(COMMAND)} {arguments} {redirection}"
    environment = {**ENVIRONMENT, "PYTHONUNBUFFERED": unbuffered}
    return subprocess.run(
        command, shell=True, input="00\n", capture_output=True, text=True, env=environment, timeout=60, check=False
    )


@pytest.mark.skipif(not os.path.exists("/dev/full"), reason="needs /dev/full")
@pytest.mark.parametrize("unbuffered", ["", "1"])
@pytest.mark.parametrize("arguments", PRINTING)
def test_output_that_cannot_be_written_is_status_1(arguments: str, unbuffered: str) -> None:
    got = run_with_output(arguments, ">/dev/full", unbuffered=unbuffered)
    assert got.returncode == 1
    assert got.stderr == "mumbai-gossip: cannot write the output: No space left on device\n"


@pytest.mark.skipif(os.name != "posix", reason="needs a shell that closes standard output")
@pytest.mark.parametrize("arguments", PRINTING)
def test_a_closed_output_is_status_0(arguments: str) -> None:
    assert run_with_output(arguments, ">&-", unbuffered="").returncode == 0


@pytest.mark.skipif(os.name != "posix", reason="needs file modes")
@pytest.mark.parametrize(("contents", "mode"), [("", 0o600), ("# old\n", 0o644)])
def test_a_new_key_is_private_and_a_file_that_is_appended_to_keeps_its_mode(
    tmp_path: Path, contents: str, mode: int
) -> None:
    path = tmp_path / "cluster.key"
    path.write_text(contents)
    path.chmod(0o644)

    assert run_with_output("keygen", f">> {shlex.quote(str(path))}", unbuffered="").returncode == 0
    assert path.stat().st_mode & 0o777 == mode
