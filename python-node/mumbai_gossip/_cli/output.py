"""The output of the commands."""

import contextlib
import os
import stat
import sys
from collections.abc import Iterator
from typing import IO, Any, TextIO


def write_line(text: str, stream: TextIO | None) -> None:
    """Writes a line in one piece. An unbuffered `print` does not, so a log line can get in before its line feed.

    `stream` is None if the process started without it. Raises OSError.
    """
    if stream is not None:
        with writing(stream):
            stream.write(text + "\n")


def write_secret(text: str) -> None:
    """Prints a line. If standard output is a new file, only its owner may read it afterward.

    A file that already has contents keeps its mode, because a rotation appends to a file that a service must still be
    able to read. Raises OSError.
    """
    # A file on Windows inherits the access rights of its directory.
    if sys.stdout is not None and os.name == "posix":
        try:
            _restrict_if_new(sys.stdout.fileno())
        except OSError as why:
            # The file may belong to another user, or be on a file system without modes.
            problem = f"cannot make the output file private: {why.strerror}; check who can read it"
            write_line(f"mumbai-gossip: {problem}", sys.stderr)
    write_line(text, sys.stdout)


def _restrict_if_new(descriptor: int) -> None:
    status = os.fstat(descriptor)
    is_shared = status.st_mode & (stat.S_IRWXG | stat.S_IRWXO)
    if stat.S_ISREG(status.st_mode) and status.st_size == 0 and is_shared:
        os.fchmod(descriptor, status.st_mode & stat.S_IRWXU)


@contextlib.contextmanager
def writing(stream: IO[Any]) -> Iterator[None]:
    """Flushes what the block writes. Raises OSError, which is a BrokenPipeError if the reader has gone."""
    try:
        yield
        stream.flush()
    except OSError as why:
        # Otherwise the interpreter would try to write the rest at its exit, and fail with status 120.
        with open(os.devnull, "wb") as nowhere:
            os.dup2(nowhere.fileno(), stream.fileno())
        raise type(why)(f"cannot write the output: {why.strerror}") from why
