"""Writes that wait for the first start of a node."""

from .._protocol.machine import Machine
from .._runtime.loop import read_clocks
from .._wire.entry import Checked, Entry
from ..errors import Refused


class QueuedWrites:
    """The last write to each key. Only `get` may be called without the node's lock."""

    def __init__(self) -> None:
        self._queued: dict[str, Entry] = {}

    def __len__(self) -> int:
        return len(self._queued)

    def get(self, key: str) -> Entry | None:
        """Returns the queued write to a key, if there is one."""
        return self._queued.get(key)

    def entries(self) -> list[Entry]:
        """Returns all queued writes."""
        return list(self._queued.values())

    def add(self, entry: Entry, max_entries: int) -> None:
        """Queues a write. Raises Refused if its key is new and the queue is full."""
        if entry.key not in self._queued and len(self._queued) >= max_entries:
            refusal = Refused("entry.capacity")
            refusal.key = entry.key
            raise refusal
        self._queued[entry.key] = entry

    def apply_to(self, machine: Machine) -> None:
        """Applies all writes. If the machine refuses some, discards those and raises Refused."""
        refusals = []
        for entry in self.entries():
            try:
                apply_write(machine, entry)
            except Refused as why:
                # If the write stayed queued, every later start would fail too.
                del self._queued[entry.key]
                refusals.append(why)

        if refusals:
            refusals[0].advice += f" (queued writes discarded: {len(refusals)})"
            raise refusals[0]


def apply_write(machine: Machine, entry: Entry) -> None:
    """Writes an entry's value now. Raises Refused, which names the key."""
    now = read_clocks()
    try:
        # A registration is renewed once the clock is right, so it is not lost.
        if not entry.registered:
            machine.check_clock(now)
        machine.write(now, entry.key, Checked(entry.value_text), registered=entry.registered)
    except Refused as why:
        why.key = entry.key
        raise
