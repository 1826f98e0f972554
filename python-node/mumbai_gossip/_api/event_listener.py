"""Continues a node's `on_event` from one run to the next."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from typing import Any

from .._protocol.machine import Machine
from ..events import EntryChanged, Event, MemberChanged
from .subscribers import Subscribers
from .subscription import Subscription


class EventListener:
    """Gives a function the events of all runs in order, so that the function ends with the node's view."""

    def __init__(self, function: Callable[[Event], object]) -> None:
        self._function = function
        self._previous: Machine | None = None
        # A slow function can still be handling the previous run's events in this thread.
        self._thread: threading.Thread | None = None
        self._subscription: Subscription[Event] = Subscription()

    def start_thread(self) -> None:
        """Starts the thread for the next run's events. If the system refuses it, nothing changes."""
        subscription: Subscription[Any] = Subscription()
        # A function that restarts the node itself may go on to wait for an event of the new run.
        after = None if self._thread is threading.current_thread() else self._thread
        self._thread = subscription._listen(self._function, after=after)
        self._subscription = subscription

    def follow(self, machine: Machine, subscribers: Subscribers) -> None:
        """Subscribes that thread to a run that has not reported anything yet."""
        subscribers.add(self._subscription, lambda event, _: event)
        if self._previous is not None:
            for removal in _removals(self._previous, machine):
                self._subscription.add(removal)
        self._previous = machine


def _removals(previous: Machine, current: Machine) -> Iterator[Event]:
    """Reports what a restart takes away: all members, and the registrations."""
    for member in previous.members:
        yield MemberChanged(member.id, member.address, member.state, None)
    for entry in previous.store:
        if previous.is_visible(entry) and current.read(entry.key) is None:
            yield EntryChanged(entry.key, entry.value, None, deleted=True)
