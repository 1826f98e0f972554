"""The output of the commands."""

import contextlib
import os
from collections.abc import Iterator
from typing import IO, Any, TextIO


def write_line(text: str, stream: TextIO | None) -> None:
    """Writes a line in one piece. An unbuffered `print` does not, so a log line can get in before its line feed.

    `stream` is None if the process started without it. Raises OSError.
    """
    if stream is not None:
        with writing(stream):
            stream.write(text + "\n")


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
