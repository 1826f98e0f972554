"""The log of a node."""

from __future__ import annotations

import logging
import threading
import time
import traceback
from collections import Counter
from collections.abc import Iterable

from .._api.subscription import Subscription
from ..events import ClockSkew, EntryChanged, Event, IdConflict, MemberChanged, Missed, Restarted, SeedsSilent
from ..parameters import Parameters

_log = logging.getLogger("mumbai_gossip")
_PAUSE = 10.0
_REMEDIES = {
    "seal.missing": " (if it is a node of this cluster, start it with --key-file)",
    "seal.key": " (if it is a node of this cluster, give both the same key file)",
    "frame.unknown (sealed)": " (that node has keys, so start this one with --key-file)",
}


class EventLog:
    """Writes the log in a thread of its own, because a handler can block."""

    def __init__(self, node_id: str) -> None:
        self._node_id = node_id
        self._lines: Subscription[tuple[int, str]] = Subscription()
        self._refused: Counter[str] = Counter()
        self._last_logged: dict[str, float] = {}
        self._first_key = ""
        self._key_change_ends = 0.0
        self._reported_keys: Counter[str] = Counter()
        self._thread = threading.Thread(target=self._write, name=f"gossip-log-{node_id}", daemon=True)
        self._thread.start()

    def close(self) -> None:
        """Writes what is left, but waits at most a second for it."""
        self._lines.close()
        if self._thread is not threading.current_thread():
            self._thread.join(1)

    def _write(self) -> None:
        for line in self._lines:
            if isinstance(line, Missed):
                _log.warning("%s: %d lines are missing here, because the log was too slow", self._node_id, line.events)
            else:
                _log.log(line[0], "%s: %s", self._node_id, line[1])

    def _add(self, level: int, text: str) -> None:
        if _log.isEnabledFor(level):
            self._lines.add((level, text))

    def started(self, address: str) -> None:
        """Logs the start."""
        self._add(logging.INFO, f"started at {address}")

    def stopped(self) -> None:
        """Logs the end."""
        self._add(logging.INFO, "stopped")

    def failed(self) -> None:
        """Logs an unexpected exception, but at most one every ten seconds."""
        if self._may_log("unexpected error", _PAUSE):
            self._add(logging.ERROR, f"unexpected error; the node continues\n{traceback.format_exc()}")

    def refused(self, reasons: list[str], source: str) -> None:
        """Counts bad input, and logs the counts at most every ten seconds."""
        self._refused.update(reasons)
        if self._may_log("refused", _PAUSE):
            refused = sorted(self._refused.items())
            counts = ", ".join(f"{reason} {count}{_REMEDIES.get(reason, '')}" for reason, count in refused)
            self._refused.clear()
            self._add(logging.WARNING, f"refused input: {counts}; the last from {source}")

    def warn(self, text: str) -> None:
        """Logs a warning, but the same one only once per minute."""
        if self._may_log(text):
            self._add(logging.WARNING, text)

    def cannot_send(self, to: str, why: OSError, remedy: str) -> None:
        """Logs, once per minute, why a datagram was not sent."""
        if self._may_log("cannot send"):
            self._add(logging.WARNING, f"cannot send to {to}: {why.strerror or why}; {remedy}")

    def keys(self, ids: list[str]) -> None:
        """Logs the ids of the keys at the start and after a change."""
        self._add(logging.INFO, f"uses the keys with the ids {', '.join(ids)}")

    def other_clock(self, difference: int, source: str) -> None:
        """Logs, once per minute, why a sealed datagram was rejected (MGP1-SEA-010)."""
        if self._may_log("other clock"):
            self._add(
                logging.WARNING,
                f"the clock of {source} differs by {difference / 1000:+.1f} s, so its datagrams are rejected: "
                "correct one of them",
            )

    def other_keys(self, accepted: Counter[str], first: str) -> None:
        """Logs, once per minute, how many datagrams not sealed with the first key were accepted."""
        if self._first_key not in ("", first):
            self._key_change_ends = time.monotonic() + 60
        self._first_key = first
        if time.monotonic() < self._key_change_ends:
            # The other nodes may still use the old key.
            self._reported_keys = accepted
        new = accepted - self._reported_keys
        del new[first]
        if new and self._may_log("other keys"):
            self._reported_keys = accepted
            counts = ", ".join(f"{key} {count}" for key, count in sorted(new.items()))
            self._add(logging.WARNING, f"accepted datagrams that are not sealed with key {first}: {counts}")

    def _may_log(self, what: str, pause: float = 60.0) -> bool:
        """Whether `pause` seconds have passed since this was logged."""
        now = time.monotonic()
        if now - self._last_logged.get(what, -pause) < pause:
            return False
        self._last_logged[what] = now
        return True

    def add(self, events: Iterable[Event]) -> None:
        """Logs events."""
        for event in events:
            self._add(*_describe(event))


def _describe(event: Event) -> tuple[int, str]:
    if isinstance(event, EntryChanged):
        return logging.DEBUG, f"entry {event.key!r} was {'deleted' if event.deleted else 'changed'}"
    if isinstance(event, MemberChanged):
        before, after = event.before or "new", event.after or "removed"
        return logging.INFO, f"member {event.id} at {event.address}: {before} -> {after}"
    if isinstance(event, Restarted):
        return logging.INFO, f"member {event.id} at {event.address} restarted or changed its metadata"
    if isinstance(event, IdConflict):
        return logging.ERROR, f"the node at {event.address} has the same id: change the id of one of them"
    if isinstance(event, ClockSkew):
        difference = f"{event.difference / 1000:+.1f} s"
        # The limit of that member is probably the default.
        is_refused = -event.difference > Parameters().max_future_skew
        effect = ", so it refuses what this node writes" if is_refused else ""
        return logging.WARNING, (
            f"the clock of {event.id} at {event.address} differs by {difference}{effect}: correct one of them"
        )
    if isinstance(event, SeedsSilent):
        return logging.WARNING, (
            f"no answer from {', '.join(event.addresses)}: check that a node runs there, "
            "has the same cluster name and keys, and can reach this one"
        )
    return logging.INFO, "synchronized"
