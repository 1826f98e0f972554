"""Limits the replies with archived tombstones (MGP1-ARC-002), and finds the members that ignore them."""

from typing import NamedTuple

from .._time import Mono
from ..parameters import Parameters

# Datagrams per `gossipInterval`. With these, a returning node learns of thousands of deletions in one exchange.
_MAX_REPLIES = 256
# After this many replies about one key, lost datagrams are an unlikely reason why a member still has the key.
_IGNORED_REPLIES = 3
# The number of pairs of a member and a key whose replies are counted. One pair is enough for a warning.
_MAX_WATCHED = 256
# The counts start again after this many `syncInterval`s, which makes room for other pairs.
_WATCH_INTERVALS = 60


class _Watched(NamedTuple):
    """The replies to one member about one key."""

    replies: int
    # Replies before this time belong to the same exchange, and count as one.
    next_counted: Mono


class Replies:
    """The replies that this node has sent."""

    def __init__(self, limits: Parameters) -> None:
        self._limits = limits
        self._allowance = 0
        self._allowance_until = Mono(0)
        # By address and key.
        self._watched: dict[tuple[str, str], _Watched] = {}
        self._watched_until = Mono(0)

    def admit(self, mono: Mono) -> bool:
        """Returns whether the rate limit allows another datagram, and counts that datagram."""
        if mono >= self._allowance_until:
            self._allowance = _MAX_REPLIES
            self._allowance_until = mono + self._limits.gossip_interval
        if self._allowance == 0:
            return False
        self._allowance -= 1
        return True

    def record(self, member: str, key: str, mono: Mono) -> bool:
        """Records a reply about a key, and returns whether the member has ignored the earlier replies."""
        if mono >= self._watched_until:
            self._watched.clear()
            self._watched_until = mono + _WATCH_INTERVALS * self._limits.sync_interval

        watched = self._watched.get((member, key), _Watched(0, mono))
        has_room = watched.replies > 0 or len(self._watched) < _MAX_WATCHED
        if mono < watched.next_counted or not has_room:
            return False

        self._watched[member, key] = _Watched(watched.replies + 1, mono + self._limits.sync_interval // 2)
        return watched.replies >= _IGNORED_REPLIES
