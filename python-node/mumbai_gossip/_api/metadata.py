"""The metadata that a node publishes, from a dict that the application may still modify."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from .._protocol.config import checked_metadata
from ..errors import Refused
from ..parameters import ConfigError
from .values import plain_json


class Metadata:
    """Fields keep the values that the constructor saw, and fields that are added later count too.

    This serves both an application that reuses one dict for several nodes, and an application that
    adds a field, such as its HTTP port, just before the start.
    """

    def __init__(self, fields: object) -> None:
        """Raises ConfigError unless `fields` is None or a JSON object."""
        self._fields = fields
        self._initial = _copy(fields)

    def read(self, warn: Callable[[str], None]) -> dict[str, Any]:
        """Returns the metadata for a start."""
        try:
            current = _copy(self._fields)
            merged: dict[str, Any] = _with_new_fields(self._initial, current)
            # The start itself reports initial metadata that is too large.
            if merged != self._initial:
                checked_metadata(merged)
        except ConfigError as why:
            warn(f"ignoring changes to the metadata since the node was created: {why}")
            return self._initial

        if merged != current:
            warn("ignoring changed or removed metadata fields; create a new node to change a field's value")
        return merged


def _copy(value: object) -> dict[str, Any]:
    fields = value or {}
    if not isinstance(fields, dict):
        raise ConfigError(f"metadata must be a dict, not {type(value).__name__}")
    try:
        copy: dict[str, Any] = plain_json(fields)
    except Refused as why:
        raise ConfigError(f"invalid metadata: {why.advice}") from why
    return copy


def _with_new_fields(initial: Any, current: Any) -> Any:
    if not isinstance(initial, dict) or not isinstance(current, dict):
        return initial
    return current | {name: _with_new_fields(value, current.get(name)) for name, value in initial.items()}
