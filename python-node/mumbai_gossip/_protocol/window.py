"""How many SYNC requests an exchange keeps open at once.

A request is repeated after half a `gossipInterval` (MGP1-SYN-005). If a slow link or partner needs longer than that
for all open requests, every request is repeated, which slows the link or partner further. So the *window* is the
number of responses in the last quarter interval, which leaves room for the rate to halve.
"""

from bisect import bisect
from collections import deque

from .._time import Mono
from ..parameters import Parameters

# Enough to load 65,536 small plaintext entries in seconds.
_MIN_OPEN = 16
# Only for small responses. With keys, responses are not compressed, so a store needs more of them.
_MAX_OPEN = 64
# The longest text of a small response, in bytes: one Ethernet packet.
_SMALL_RESPONSE = 1_500


class Window:
    """The window of one exchange."""

    def __init__(self, limits: Parameters) -> None:
        self._quarter_interval = -(-limits.gossip_interval // 4)
        # When the latest responses arrived, the oldest first.
        self._responses: deque[Mono] = deque(maxlen=_MAX_OPEN)

    def on_response(self, mono: Mono) -> None:
        """Records the response to an open request."""
        self._responses.append(mono)

    def size(self, mono: Mono, max_text: int) -> int:
        """Returns how many requests may be open. `max_text` is the longest text that a response can have."""
        if max_text > _SMALL_RESPONSE:
            return _MIN_OPEN

        old = bisect(self._responses, mono - self._quarter_interval)
        return max(_MIN_OPEN, len(self._responses) - old)
