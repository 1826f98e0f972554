"""The path to the package, the golden vectors, and waiting for events."""

import json
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

NODE = Path(__file__).resolve().parents[1]
if str(NODE) not in sys.path:
    sys.path.insert(0, str(NODE))


def vectors(kind: str) -> Iterator[dict[str, Any]]:
    """All golden vectors of a kind, file by file."""
    for file in sorted((NODE.parent / "fixtures" / "v1" / kind).glob("*.json")):
        yield from json.loads(file.read_text())["vectors"]


def eventually(condition: Callable[[], object], what: str, deadline: float = 20.0) -> None:
    """Waits until a condition holds; fails with `what` after `deadline` seconds."""
    end = time.monotonic() + deadline
    while not condition():
        if time.monotonic() > end:
            raise AssertionError(f"not within {deadline} s: {what}")
        time.sleep(0.005)
