"""Runs the main thread's calls on another thread, where no signal handler can interrupt them.

Python runs signal handlers on the main thread, between any two bytecodes. An exception from a
handler, such as KeyboardInterrupt, would leave the state machine half updated.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from queue import SimpleQueue
from typing import Any, Generic, TypeVar

_T = TypeVar("_T")


class Call(Generic[_T]):
    """One call. Unlike a `Future`, it stays usable if the waiting thread is interrupted."""

    _result: _T

    def __init__(self, function: Callable[[], _T]) -> None:
        self._function = function
        self._error: BaseException | None = None
        self._done = threading.Lock()
        self._done.acquire()

    def run(self) -> None:
        """Calls the function, and releases the thread that waits in `result`."""
        try:
            self._result = self._function()
        except BaseException as error:
            self._error = error
        self._done.release()

    def result(self) -> _T:
        """Waits for the function, and returns its result or raises its exception."""
        self._done.acquire()
        if self._error is not None:
            raise self._error
        return self._result


class CallQueue:
    """Calls that one thread runs in order."""

    def __init__(self) -> None:
        self._calls: SimpleQueue[Call[Any] | None] = SimpleQueue()

    def submit(self, function: Callable[[], _T]) -> Call[_T]:
        """Queues a call. The queue must not be closed."""
        call = Call(function)
        self._calls.put(call)
        return call

    def close(self) -> None:
        """Makes `serve` return after the calls that are already queued."""
        self._calls.put(None)

    def serve(self) -> None:
        """Runs calls until the queue is closed."""
        while (call := self._calls.get()) is not None:
            call.run()
