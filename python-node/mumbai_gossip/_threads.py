"""Starts the threads of a node."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable


def start_thread(name: str, function: Callable[..., None], *arguments: object) -> threading.Thread:
    """Calls a function in a new daemon thread, and returns that thread."""
    process = os.getpid()

    def run() -> None:
        function(*arguments)
        if os.getpid() != process and thread not in threading.enumerate():
            # gevent has kept this thread across a fork, but `threading` has not, and would report KeyError at its exit.
            threading.Event().wait()

    thread = threading.Thread(target=run, name=f"gossip-{name}", daemon=True)
    thread.start()
    return thread
