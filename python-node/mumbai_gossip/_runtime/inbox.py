"""Datagrams that have been read from the socket and wait to be handled.

A sign of life is dated by its sender's clock. A node that worked through a long backlog in order
would see only old signs of life, and mark healthy members DEAD. So once a datagram has waited too
long, the node is behind until its inbox is empty. It then handles probes and answers first, and
the other datagrams newest first. To the protocol, that is a network that reorders and
loses datagrams, and anti-entropy repairs the loss.
"""

from __future__ import annotations

import bisect
from collections import deque
from collections.abc import Callable

from .sockets import Datagram

# The wait after which the node is behind. Ordinary bursts take less, and keep their order.
_BEHIND_SECONDS = 1.0
# The wait after which a datagram is dropped.
_EXPIRY_SECONDS = 10.0
# How long one search for a probe or an answer may hold up timers and entries.
_SEARCH_SECONDS = 0.2
# In bytes. It exceeds the socket's buffer, so that any burst that fits there also fits here.
_CAPACITY = 4 << 20
# The bytes to read from the socket in a row, so that a flood leaves time to handle some of them.
_READ_AT_ONCE = 1 << 20
# Added to the size of each datagram, so that empty datagrams fill the inbox too.
_OVERHEAD = 512


class _Turns:
    """A queue for each sender. Senders take turns, so that a busy sender cannot hide a quiet one."""

    def __init__(self, is_member: Callable[[str], bool]) -> None:
        self._is_member = is_member
        # Each queue is ordered by arrival. Non-members share the key None.
        self.queues: dict[str | None, deque[Datagram]] = {}

    def add(self, datagram: Datagram) -> None:
        sender = datagram.source if self._is_member(datagram.source) else None
        bisect.insort(self.queues.setdefault(sender, deque()), datagram, key=lambda queued: queued.arrived)

    def take(self) -> Datagram | None:
        """Removes and returns the newest datagram of the next sender."""
        while self.queues:
            sender = next(iter(self.queues))
            queue = self.queues.pop(sender)
            if len(queue) > 1:
                self.queues[sender] = queue
            if queue:
                return queue.pop()
        return None


class Inbox:
    """Decides which datagram is handled next, and which datagrams are dropped."""

    def __init__(
        self, clock: Callable[[], float], is_member: Callable[[str], bool], is_urgent: Callable[[Datagram], bool]
    ) -> None:
        self._clock = clock
        self._is_urgent = is_urgent
        self._in_order: deque[Datagram] = deque()
        self._unexamined = _Turns(is_member)
        # Datagrams that turned out not to be urgent.
        self._deferred = _Turns(is_member)
        self._size = 0
        self._dropped = 0

    def is_empty(self) -> bool:
        """Whether no datagram is waiting."""
        return self._size == 0

    def fill(self, read: Callable[[], Datagram | None]) -> None:
        """Adds datagrams until `read` has no more, up to a limit."""
        limit = self._size + _READ_AT_ONCE
        while self._size < limit and (datagram := read()) is not None:
            self._in_order.append(datagram)
            self._size += _size_of(datagram)

    def take(self) -> Datagram | None:
        """Removes and returns the datagram to handle next."""
        now = self._clock()
        if self._is_behind(now):
            while self._in_order:
                self._unexamined.add(self._in_order.popleft())
            self._shed(now)
            datagram = self._find_urgent(now) or self._deferred.take()
        else:
            datagram = self._in_order.popleft() if self._in_order else None
        if datagram is not None:
            self._size -= _size_of(datagram)
        return datagram

    def take_dropped(self) -> int:
        """Returns how many datagrams were dropped since the last call."""
        dropped, self._dropped = self._dropped, 0
        return dropped

    def _is_behind(self, now: float) -> bool:
        if self._unexamined.queues or self._deferred.queues or self._size > _CAPACITY:
            return True
        return bool(self._in_order) and now - self._in_order[0].arrived > _BEHIND_SECONDS

    def _shed(self, now: float) -> None:
        """Drops expired datagrams, and then the oldest of the longest queue until the rest fits."""
        queues = [*self._deferred.queues.values(), *self._unexamined.queues.values()]
        for queue in queues:
            while queue and now - queue[0].arrived > _EXPIRY_SECONDS:
                self._drop_oldest(queue)
        while self._size > _CAPACITY:
            self._drop_oldest(max(queues, key=len))

    def _drop_oldest(self, queue: deque[Datagram]) -> None:
        self._size -= _size_of(queue.popleft())
        self._dropped += 1

    def _find_urgent(self, begin: float) -> Datagram | None:
        """Examines each sender's newest datagram in turn, and defers those that are not urgent."""
        while (datagram := self._unexamined.take()) is not None:
            try:
                if self._is_urgent(datagram):
                    return datagram
            except Exception:
                self._size -= _size_of(datagram)
                raise
            self._deferred.add(datagram)
            if self._clock() - begin > _SEARCH_SECONDS:
                break
        return None


def _size_of(datagram: Datagram) -> int:
    return len(datagram.payload) + _OVERHEAD
