"""Runs the main thread's calls on another thread, where no signal handler can interrupt them.

Python runs signal handlers on the main thread, between any two bytecodes. An exception from a
handler, such as KeyboardInterrupt, would leave the state machine half updated.
"""

import contextlib
import threading
from collections import deque
from collections.abc import Callable
from typing import Any


class Call[T]:
    """One call. Unlike a `Future`, it stays usable if the waiting thread is interrupted."""

    _result: T

    def __init__(self, function: Callable[[], T], done: threading.Lock) -> None:
        self._function = function
        self._error: BaseException | None = None
        self._done = done
        self._done.acquire()

    def run(self) -> None:
        """Calls the function, and releases the thread that waits in `result`."""
        try:
            self._result = self._function()
        except BaseException as error:
            self._error = error
        self._done.release()

    def result(self) -> T:
        """Waits for the function, and returns its result or raises its exception."""
        self._done.acquire()
        if self._error is not None:
            raise self._error
        return self._result


class CallQueue:
    """Calls that one thread runs in order. Create the queue just before that thread.

    gevent and eventlet replace threads and locks, either before or after a node starts. A lock works
    only with threads of its own kind, so the queue uses nothing but the kind of lock that was current
    when it was created. `queue.SimpleQueue` would block all green threads.
    """

    def __init__(self) -> None:
        self._new_lock = threading.Lock
        self._calls: deque[Call[Any] | None] = deque()
        # Released to wake the serving thread.
        self._idle = self._new_lock()

    def submit[T](self, function: Callable[[], T]) -> Call[T]:
        """Queues a call. The queue must not be closed."""
        call = Call(function, self._new_lock())
        self._put(call)
        return call

    def close(self) -> None:
        """Makes `serve` return after the calls that are already queued."""
        self._put(None)

    def _put(self, call: Call[Any] | None) -> None:
        try:
            self._calls.append(call)
        finally:
            # A signal handler may have raised just now. If the lock is free, the thread is about to wake anyway.
            if self._idle.locked():
                with contextlib.suppress(RuntimeError):
                    self._idle.release()

    def serve(self) -> None:
        """Runs calls until the queue is closed."""
        while True:
            self._idle.acquire()
            while self._calls:
                if (call := self._calls.popleft()) is None:
                    return
                call.run()
