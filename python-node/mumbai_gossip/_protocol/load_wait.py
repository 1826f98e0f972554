"""How long a library's reads wait for a loading node, instead of saying that a key is missing."""

from .._time import Mono

# The wait for a first answer. A node must be usable while its seeds are down.
_FIRST_ANSWER_MS = 3_000
# The wait for further progress, which outlasts a failed exchange and the start of the next.
_PATIENCE_MS = 10_000
# The whole wait. Servers such as gunicorn kill a worker after 30 seconds.
_LONGEST_MS = 25_000


class LoadWait:
    """One wait. It does not begin again for a peer that answers late."""

    def __init__(self, mono: Mono) -> None:
        self.until = mono + _FIRST_ANSWER_MS
        self._limit = mono + _LONGEST_MS

    def on_progress(self, mono: Mono) -> None:
        """Extends the wait, unless it is over."""
        if mono < self.until:
            self.until = min(mono + _PATIENCE_MS, self._limit)
