"""`node.config`, the original class's way to read and set a few parameters."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from ..parameters import ConfigError

# The settings, and the factor that converts each to the unit of its parameter.
_FACTORS = {
    "gossip_interval": 1000,
    "suspect_timeout": 1000,
    "failure_timeout": 1000,
    "fanout": 1,
    "compression_threshold": 1,
    "max_packet_size": 1,
}


class Tuning(dict[str, float]):
    """Settings with times in seconds. An assignment is passed on to the node."""

    def __init__(self, parameters: dict[str, int], apply: Callable[[str, int], None]) -> None:
        for name, factor in _FACTORS.items():
            super().__setitem__(name, parameters[name] if factor == 1 else parameters[name] / factor)
        self._apply = apply

    def __setitem__(self, name: str, value: float) -> None:
        if name not in _FACTORS:
            raise ConfigError(f"config has no setting {name!r}; it has {', '.join(_FACTORS)}")
        if not isinstance(value, (int, float)) or not 0 <= value < 2**53:
            raise ConfigError(f"config[{name!r}] must be a number from 0 to 2**53, not {value!r}")
        self._apply(name, round(value * _FACTORS[name]))
        super().__setitem__(name, value)

    def update(self, *others: Any, **settings: float) -> None:
        for name, value in dict(*others, **settings).items():
            self[name] = value

    def __ior__(self, other: Any) -> Tuning:  # type: ignore[override,misc,unused-ignore]
        self.update(other)
        return self

    def __reduce__(self) -> tuple[Any, ...]:
        # A copy or a pickle is an ordinary dict that has nothing to do with the node.
        return dict, (dict(self),)
