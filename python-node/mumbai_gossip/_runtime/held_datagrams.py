"""Datagrams that wait for the journal, while the node goes on receiving.

A datagram can confirm an entry to its writer, which may then exit. So a crash must not take that entry from this node.
"""

import math
import time
from collections import deque
from collections.abc import Iterator
from typing import NamedTuple

from .journal_queue import JournalQueue
from .sockets import Datagram

# How long datagrams wait for one append. This must stay far below the timeouts of the peers.
SEND_PATIENCE_SECONDS = 0.1


class Step(NamedTuple):
    """The output of one step of the machine."""

    # The datagrams, with their addresses.
    sent: list[tuple[str, bytes]]
    # The datagram that the step has handled, which can decide the source address of an answer.
    cause: Datagram | None


class HeldDatagrams:
    """The steps whose datagrams have not been sent yet, in order."""

    def __init__(self, queue: JournalQueue) -> None:
        self._queue = queue
        # Each with the number of entries that had been queued by then.
        self._steps: deque[tuple[int, Step]] = deque()

    def is_empty(self) -> bool:
        """Returns whether nothing waits. Any thread may ask."""
        return not self._steps

    def add(self, step: Step) -> None:
        """Holds a step's datagrams until the entries so far are in the journal."""
        if step.sent:
            self._steps.append((self._queue.added, step))

    def deadline(self) -> float:
        """Returns when to call `take_ready` if no append ends first, in seconds of the monotonic clock."""
        return self._queue.deadline(SEND_PATIENCE_SECONDS) if self._steps else math.inf

    def take_ready(self) -> Iterator[Step]:
        """Removes the steps that need not wait any longer."""
        while self._steps and (self._queue.has_handled(self._steps[0][0]) or time.monotonic() >= self.deadline()):
            yield self._steps.popleft()[1]
