"""Lets a broadcast have more than `BURST` datagrams while peers keep up.

Every node broadcasts every new entry once, and ring neighbors send to each other (MGP1-DIS-003). So a neighbor that
keeps up sends this node about as many datagrams as it gets, which are its *echoes*. This node may be ahead of each
neighbor by as many datagrams as that neighbor has sent in the last 50 ms.
"""

from dataclasses import dataclass

from .._time import Mono

# How long an echo counts as recent. Broadcasts cannot grow if echoes take longer.
_RECENT_FOR_MS = 50
# How long a neighbor owes an echo. Lost datagrams and replaced entries get none.
_OWED_FOR_MS = 1_000
# Linux charges a datagram about twice its size, and half of the buffer is kept for stalls.
_BUFFER_PER_BYTE = 4


@dataclass(slots=True)
class _Neighbor:
    """Numbers of datagrams, which fade with time."""

    recent: float = 0
    # Negative if the neighbor is ahead of this node.
    owed: float = 0


class Echoes:
    """The broadcast datagrams that this node has exchanged with its neighbors."""

    def __init__(self) -> None:
        self._neighbors: dict[str, _Neighbor] = {}
        self._faded = Mono(0)
        # The bytes of this node's socket buffer. Peers are assumed to have as many.
        self.receive_buffer = 0

    def on_received(self, address: str) -> None:
        """Records a datagram of a member's broadcast."""
        if (neighbor := self._neighbors.get(address)) is not None:
            neighbor.recent += 1
            neighbor.owed -= 1

    def on_sent(self, count: int) -> None:
        """Records the datagrams of this node's broadcast."""
        for neighbor in self._neighbors.values():
            neighbor.owed += count

    def room(self, neighbors: list[str], size: int, mono: Mono) -> int:
        """Returns how many datagrams the slowest of these neighbors can take now.

        `size` is the bytes that a neighbor receives if each of its senders sends one datagram.
        """
        elapsed = mono - self._faded
        self._faded = mono
        self._neighbors = {address: self._neighbors.get(address) or _Neighbor() for address in neighbors}

        for neighbor in self._neighbors.values():
            neighbor.recent *= _RECENT_FOR_MS / (_RECENT_FOR_MS + elapsed)
            neighbor.owed *= _OWED_FOR_MS / (_OWED_FOR_MS + elapsed)

        room = min((neighbor.recent - neighbor.owed for neighbor in self._neighbors.values()), default=0)
        return min(int(room), self.receive_buffer // (_BUFFER_PER_BYTE * size))
