"""Continues a node's `on_event` from one run to the next."""

import math
import threading
import time
from collections.abc import Callable
from typing import Any

from .._protocol.machine import Machine
from .._protocol.members import Member
from .._wire.entry import Entry
from ..events import EntryChanged, Event, MemberChanged, Restarted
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

        # A run starts without members and registrations. These are the ones that the function knows from earlier
        # runs and that have not returned yet, by address and by key.
        self._absent_members: dict[str, Member] = {}
        self._absent_entries: dict[str, Entry] = {}
        # The monotonic time by which a live member has answered the current run.
        self._answers_due = math.inf
        self._has_loaded = False

    def start_thread(self) -> None:
        """Starts the thread for the next run's events. If the system refuses it, nothing changes."""
        subscription: Subscription[Any] = Subscription()
        # A function that restarts the node itself may go on to wait for an event of the new run.
        after = None if self._thread is threading.current_thread() else self._thread
        self._thread = subscription._listen(self._function, after=after)
        self._subscription = subscription

    def follow(self, machine: Machine, subscribers: Subscribers) -> None:
        """Subscribes that thread to a run that has not reported anything yet."""
        subscribers.add(self._subscription, self._select)
        if self._previous is not None:
            self._find_absent(self._previous, machine)
        self._answers_due = time.monotonic() + machine.config.parameters.failure_timeout / 1000
        self._has_loaded = False
        self._previous = machine

    def _find_absent(self, previous: Machine, current: Machine) -> None:
        self._absent_members.update((member.address, member) for member in previous.members)
        for entry in previous.store:
            if not previous.is_visible(entry) or current.read(entry.key) is not None:
                continue
            has_ended = entry.source_node == previous.config.node_id and previous.config.lease == 0
            if has_ended:
                self._subscription.add(_deletion(entry))
            else:
                self._absent_entries[entry.key] = entry

    def _select(self, event: Event, machine: Machine) -> Event | None:
        """Returns an event as the function must see it, for which a returning member is not new."""
        if isinstance(event, EntryChanged):
            self._absent_entries.pop(event.key, None)
        if not isinstance(event, MemberChanged) or (known := self._absent_members.pop(event.address, None)) is None:
            return event

        if known.id != event.id:
            self._subscription.add(_removal(known))
            return event
        if any(member.address == known.address and member.updated != known.updated for member in machine.members):
            self._subscription.add(Restarted(known.id, known.address))
        return None if event.after == known.state else event._replace(before=known.state)

    def report_absent(self, machine: Machine) -> None:
        """Reports the members and registrations that have not returned, once they have had the time to."""
        if machine.is_loaded and not self._has_loaded:
            self._has_loaded = True
            self._report_deleted(machine)

        # A node that is still loading from its peers may yet find more.
        if time.monotonic() >= self._answers_due and (machine.is_loaded or machine.members.is_alone()):
            self._answers_due = math.inf
            self._report_rest()

    def _report_deleted(self, machine: Machine) -> None:
        """Reports the registrations that were deleted while the node was down, which the machine has never shown."""
        for key in list(self._absent_entries):
            if (held := machine.store.get(key)) is not None and held.deleted:
                self._subscription.add(_deletion(self._absent_entries.pop(key)))

    def _report_rest(self) -> None:
        for member in self._absent_members.values():
            self._subscription.add(_removal(member))
        for entry in self._absent_entries.values():
            self._subscription.add(_deletion(entry))
        self._absent_members.clear()
        self._absent_entries.clear()


def _removal(member: Member) -> MemberChanged:
    return MemberChanged(member.id, member.address, member.state, None)


def _deletion(entry: Entry) -> EntryChanged:
    return EntryChanged(entry.key, entry.value, None, deleted=True)
