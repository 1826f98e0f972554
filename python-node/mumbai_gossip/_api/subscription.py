"""Events that wait for their consumer, so that a slow one never blocks the node."""

from __future__ import annotations

import logging
import threading
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any, Generic, TypeVar

from ..events import Missed

_T = TypeVar("_T")
_log = logging.getLogger("mumbai_gossip")
_CAPACITY = 10_000


class Subscription(Generic[_T]):
    """The events for one consumer, which uses `for`, `async for` or `call`. It ends with the node.

    A consumer in a thread that is not a daemon must not keep the process from ending: instead of waiting, its
    loop ends when the main thread has ended.

    When 10,000 events wait, the oldest is dropped, and the consumer gets `Missed` instead.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._events: deque[_T] = deque()
        self._missed = 0
        self._is_closed = False
        self._arrival: Future[None] | None = None
        """What the consumer waits for."""

    def add(self, event: _T) -> None:
        """Adds an event. Never waits for the consumer."""
        with self._lock:
            if self._is_closed:
                return
            if len(self._events) >= _CAPACITY:
                self._events.popleft()
                self._missed += 1
            self._events.append(event)
            self._wake()

    def close(self) -> None:
        """Ends the subscription. The consumer still gets the events that wait."""
        with self._lock:
            self._is_closed = True
            self._wake()

    def wake(self) -> None:
        """Lets the consumer look whether it should still wait."""
        with self._lock:
            self._wake()

    def abandon(self) -> None:
        """Ends the subscription in the child process after a fork, where nothing adds events."""
        # Another thread of the parent may have held the lock.
        self._lock, self._arrival, self._is_closed = threading.Lock(), None, True

    def call(self, listener: Callable[[_T | Missed], None]) -> None:
        """Calls a listener for each event, in a new thread. Its exceptions are logged."""

        def run() -> None:
            for event in self:
                try:
                    listener(event)
                except BaseException:
                    # Also SystemExit, which would end this thread without a word.
                    _log.exception("the listener %r failed", listener)

        threading.Thread(target=run, name="gossip-events", daemon=True).start()

    def _wake(self) -> None:
        if self._arrival is not None and self._arrival.set_running_or_notify_cancel():
            self._arrival.set_result(None)
        self._arrival = None

    def _take(self) -> _T | Missed | Future[None]:
        """The next event, or what to wait for; raises EOFError at the end."""
        with self._lock:
            if self._missed:
                missed, self._missed = self._missed, 0
                return Missed(missed)
            if self._events:
                return self._events.popleft()
            if self._is_closed or _process_end.has_begun_for(self):
                raise EOFError
            if self._arrival is None or self._arrival.cancelled():
                self._arrival = Future()
            return self._arrival

    def __iter__(self) -> Subscription[_T]:
        return self

    def __next__(self) -> _T | Missed:
        try:
            while isinstance(found := self._take(), Future):
                found.result()
        except EOFError:
            raise StopIteration from None
        finally:
            _process_end.forget(self)
        return found

    def __aiter__(self) -> Subscription[_T]:
        return self

    async def __anext__(self) -> _T | Missed:
        # Loaded only by programs that use it.
        import asyncio

        try:
            while isinstance(found := self._take(), Future):
                await asyncio.wrap_future(found)
        except EOFError:
            raise StopAsyncIteration from None
        finally:
            _process_end.forget(self)
        return found


class _ProcessEnd:
    """Wakes the consumers for whose threads Python waits when the main thread has ended.

    `atexit` would be too late for this, because its functions run after these threads.
    """

    def __init__(self) -> None:
        self._waiting: set[Subscription[Any]] = set()
        self._watcher: threading.Thread | None = None

    def has_begun_for(self, subscription: Subscription[Any]) -> bool:
        """Whether Python waits for this thread. If it does so later, the subscription is woken."""
        thread, main = threading.current_thread(), threading.main_thread()
        if thread.daemon or thread is main:
            return False
        # Before the check, so that none is missed.
        self._waiting.add(subscription)
        if not main.is_alive():
            return True
        # A child process after a fork has no watcher.
        if self._watcher is None or not self._watcher.is_alive():
            self._watcher = threading.Thread(target=self._watch, args=(main,), name="gossip-end", daemon=True)
            self._watcher.start()
        return False

    def forget(self, subscription: Subscription[Any]) -> None:
        """Its consumer no longer waits."""
        self._waiting.discard(subscription)

    def _watch(self, main: threading.Thread) -> None:
        main.join()
        for subscription in self._waiting.copy():
            subscription.wake()


_process_end = _ProcessEnd()
