"""A node's parameters, and `node.config`, the original class's way to read and set a few of them."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable

from ..parameters import ConfigError, Parameters

# The settings, and the factor that converts each to the unit of its parameter.
_FACTORS = {
    "gossip_interval": 1000,
    "suspect_timeout": 1000,
    "failure_timeout": 1000,
    "fanout": 1,
    "compression_threshold": 1,
    "max_packet_size": 1,
}
_WATCHED_COPIES = 100


class Tuning:
    """Hands out the settings as plain dicts, and later collects what was assigned to them.

    A dict subclass could apply an assignment at once, but serializers such as `yaml.safe_dump` refuse subclasses.
    """

    def __init__(self, parameters: Parameters, warn: Callable[[str], None]) -> None:
        self._given = self._parameters = parameters
        self._is_frozen = False
        self._warn = warn
        self._lock = threading.RLock()
        # Each recent copy, with the contents that it had when it was last collected.
        self._copies: deque[tuple[dict[str, float], dict[str, float]]] = deque(maxlen=_WATCHED_COPIES)

    def settings(self) -> dict[str, float]:
        """Returns a new copy of the settings, with times in seconds."""
        with self._lock:
            values = self.parameters()._asdict()
            copy = {name: values[name] if factor == 1 else values[name] / factor for name, factor in _FACTORS.items()}
            self._copies.append((copy, dict(copy)))
            return copy

    def parameters(self) -> Parameters:
        """Returns the parameters, including all assignments so far."""
        self._collect()
        return self._parameters

    def checked_parameters(self) -> Parameters:
        """Returns the parameters for a start. Raises ConfigError only if no node can run with them."""
        problem = _problem(self.parameters())
        if problem and self._parameters != self._given:
            # `config` was once a mere copy, so a program may have edited it for its own purposes.
            self._warn(f"ignoring the assignments to config: {problem}")
            self._parameters = self._given
            problem = _problem(self._given)

        if problem and self._parameters.gossip_interval < 1:
            raise problem
        if problem:
            # `_replace` skips the checks, and programs rely on running with its results.
            self._warn(f"{problem}; starting anyway, but the node may not work correctly")
        return self._parameters

    def freeze(self) -> None:
        """Ignores later assignments, because the node has started."""
        self._is_frozen = True

    def unfreeze(self) -> None:
        """Accepts later assignments, because the node has stopped."""
        self._collect()
        self._is_frozen = False

    def abandon(self) -> None:
        """Calls `unfreeze` in the child process after a fork."""
        # Another thread of the parent may have held the lock.
        self._lock = threading.RLock()
        self.unfreeze()

    def _collect(self) -> None:
        """Applies the assignments since the last call, or warns that they have no effect."""
        with self._lock:
            # Creating a copy collects all others, so a pending change to an older copy is the later one.
            for copy, collected in list(reversed(self._copies)):
                changes = {name: value for name, value in copy.copy().items() if collected.get(name) is not value}
                collected.update(changes)
                for name, value in changes.items():
                    self._assign(name, value)

    def _assign(self, name: str, value: object) -> None:
        if self._is_frozen:
            # Other fields are the application's own, for example for a status page.
            if name in _FACTORS:
                self._warn(f"ignoring config[{name!r}] because the node is running; set it before start()")
        elif name not in _FACTORS:
            self._warn(f"ignoring config[{name!r}] because the only settings are {', '.join(_FACTORS)}")
        elif not isinstance(value, (int, float)) or not 0 <= value < 2**53:
            self._warn(f"ignoring config[{name!r}] because it must be a number from 0 to 2**53, not {value!r}")
        else:
            self._parameters = self._parameters._replace(**{name: round(value * _FACTORS[name])})


def _problem(parameters: Parameters) -> ConfigError | None:
    try:
        Parameters(*parameters)
    except ConfigError as why:
        return why
    return None
