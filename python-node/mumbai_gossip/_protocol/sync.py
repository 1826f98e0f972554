"""Anti-entropy: two nodes compare their stores and exchange what differs (chapter 8)."""

from __future__ import annotations

from collections.abc import Callable
from random import Random

from .._wire.entry import Entry
from .._wire.message import MAX_TEXT
from ..parameters import Parameters
from .store import Store

_REQUESTS_AT_ONCE = 16
_MOST_INTERVALS = 10
"""An exchange may take that many `syncInterval`, whatever its partner responds."""
_MOST_PREFERRED = 4
"""Members that wait for an exchange. Those from one side of a partition have the same entries."""


class Sync:
    """The exchanges that this node starts, one at a time.

    They go depth first, which keeps the list of prefixes short.
    """

    def __init__(self, limits: Parameters, random: Random) -> None:
        self._limits = limits
        self._random = random
        self._next_exchange = 0
        self._last_response = 0
        self._ends = 0
        self._has_changes = False
        self._waiting: list[str] = []
        self._sent: dict[str, int] = {}
        """Prefixes without a response, and when they were requested."""
        self.partner: str | None = None
        self._silent: str | None = None
        """The last partner, if the exchange with it was given up. Another member is preferred."""
        self._preferred: list[str] = []
        """The next partners: perhaps nobody else has their entries (MGP1-REC-001)."""
        self._differs_from = 0

    def prefer(self, member: str, mono: int) -> None:
        """Makes a member that may have more entries one of the next partners."""
        if len(self._preferred) < _MOST_PREFERRED and member not in self._preferred:
            self._preferred.append(member)
        self._next_exchange = min(self._next_exchange, mono + self._limits.gossip_interval // 2)

    def differs(self, member: str, mono: int) -> None:
        """Takes a request whose sender has other entries. It counts once per `syncInterval`."""
        if mono >= self._differs_from:
            self._differs_from = mono + self._limits.sync_interval
            self.prefer(member, mono)

    def avoid(self, member: str) -> None:
        """Makes another member the next partner, if there is one."""
        self._silent = member

    def restart(self, mono: int) -> None:
        """Compares the stores again, from the beginning."""
        self.partner, self._next_exchange = None, mono

    def tick(self, alive: list[str], mono: int, *, is_random: bool) -> None:
        """Ends an exchange that is silent or takes too long. Begins the next one when it is due.

        Its partner is one of the ALIVE members, a random one or the first.
        """
        is_silent = mono - self._last_response > self._limits.suspect_timeout
        if self.partner is not None and (is_silent or mono > self._ends):
            self._silent, self.partner, self._next_exchange = self.partner, None, mono
        if self.partner is None and mono >= self._next_exchange and alive:
            others = [a for a in alive if a != self._silent] or alive
            if not is_random:
                self.partner = others[0]
            else:
                preferred = self._preferred.pop(0) if self._preferred else None
                self.partner = preferred if preferred in others else self._random.choice(others)
            self._waiting, self._sent = [""], {}
            self._has_changes, self._last_response = False, mono
            self._next_exchange = mono + self._limits.sync_interval
            if is_random and self._preferred:
                self._next_exchange = mono + self._limits.gossip_interval // 2
            self._ends = mono + _MOST_INTERVALS * self._limits.sync_interval

    def requests(self, mono: int) -> list[str]:
        """The prefixes to request now: the next ones, and those without a response."""
        repeat = self._limits.gossip_interval // 2
        prefixes = [prefix for prefix, sent in self._sent.items() if mono - sent >= repeat]
        for _ in range(min(_REQUESTS_AT_ONCE - len(self._sent), len(self._waiting))):
            prefixes.append(self._waiting.pop())
        self._sent.update(dict.fromkeys(prefixes, mono))
        return prefixes

    def take_response(self, sender: str, prefix: str, more: str, has_changes: bool, mono: int) -> bool:
        """Takes a response; returns whether it was the last one of the exchange."""
        if sender != self.partner or self._sent.pop(prefix, None) is None:
            return False
        self._last_response, self._silent = mono, None
        self._has_changes |= has_changes
        if more and has_changes:
            self._waiting.append(prefix)
        elif len(prefix) < 63:
            self._waiting += [prefix + digit for digit in dict.fromkeys(more)]
        if self._waiting or self._sent:
            return False
        self.partner = None
        if self._has_changes:
            self._next_exchange = min(self._next_exchange, mono + self._limits.gossip_interval)
        return True


def fill_response(
    store: Store,
    prefix: str,
    theirs: dict[str, str],
    limit: int,
    encode: Callable[[list[Entry], str], bytes | None],
) -> bytes | None:
    """The response with the entries of as many digits as fit, each with at most `limit` entries."""
    mine = store.digests(prefix)
    differing = sorted(digit for digit in mine if mine[digit] != theirs.get(digit))
    groups = []
    for digit in differing:
        if len(prefix) > 2 or store.count(prefix + digit) <= limit:
            entries = store.below(prefix + digit)
            groups.append((sum([len(entry.text) for entry in entries]), digit, entries))
    groups = sorted((group for group in groups if group[0] < MAX_TEXT), key=lambda group: group[:2])

    def attempt(chosen: list[tuple[int, str, list[Entry]]]) -> bytes | None:
        digits = [digit for _, digit, _ in chosen]
        entries = [entry for _, _, entries in chosen for entry in entries]
        return encode(entries, "".join(digit for digit in differing if digit not in digits))

    best, low, high = attempt([]), 0, len(groups)
    while low < high:
        middle = (low + high + 1) // 2
        datagram = attempt(groups[:middle])
        if datagram is None:
            high = middle - 1
        else:
            best, low = datagram, middle
    if low == 0:
        # A longer text can be the one that fits, because it compresses better.
        best = next(filter(None, (attempt([group]) for group in groups[1:])), best)
    return best
