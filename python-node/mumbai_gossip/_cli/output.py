"""The output of the commands."""

from __future__ import annotations

from typing import TextIO


def write_line(text: str, stream: TextIO | None) -> None:
    """Writes a line in one piece. An unbuffered `print` does not, so a log line can get in before its line feed.

    `stream` is None if the process started without it.
    """
    if stream is not None:
        stream.write(text + "\n")
        stream.flush()
