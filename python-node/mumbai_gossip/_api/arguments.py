"""Checks arguments at the call, so that a mistake is reported where it was made."""

import os
import re
import threading
from collections.abc import Iterable
from datetime import timedelta
from typing import Any, SupportsIndex
lazy import inspect

from ..errors import Refused
from ..parameters import ConfigError
from .values import plain_json

# The characters of host names and IP addresses. A list, a URL or an unexpanded variable has others.
_HOST = re.compile(r"[\w.:%-]+|\[[\w.:%-]+\]")


def host(name: str, value: object) -> str:
    """Returns a host name or IP address. Raises ConfigError."""
    if not isinstance(value, str):
        raise ConfigError(f"{name} must be a str, not {value!r}")
    if not _HOST.fullmatch(value):
        raise ConfigError(f"{name} must be one host name or IP address, not {value!r}")
    return value


def port(name: str, value: object) -> int:
    """Returns a UDP port. Raises ConfigError."""
    if not isinstance(value, SupportsIndex):
        raise ConfigError(f"{name} must be an int, not {value!r}")
    number = value.__index__()
    if not 0 <= number <= 65_535:
        raise ConfigError(f"{name} must be 0 to 65535, not {number}")
    return number


def flag(name: str, value: object) -> bool:
    """Returns a bool. Raises ConfigError, because a string such as "false" would count as true."""
    if not isinstance(value, bool):
        raise ConfigError(f"{name} must be True or False, not {value!r}")
    return value


def split_address(text: str) -> tuple[str, int] | None:
    """Returns the parts of `host:port` or `[IPv6]:port`, or None if the string has another form."""
    name, _, digits = text.rpartition(":")
    if not name or not digits.isdecimal() or (":" in name and name[0] != "["):
        return None
    return name, int(digits)


def address(name: str, value: object) -> tuple[str, int]:
    """Returns the host and port of a pair or of a `host:port` string. Raises ConfigError."""
    pair = split_address(value) if isinstance(value, str) else value
    if not isinstance(pair, (tuple, list)) or len(pair) != 2:
        raise ConfigError(f"{name} must be a (host, port) pair or a 'host:port' string, not {value!r}")
    return host(f"the host of {name}", pair[0]), port(f"the port of {name}", pair[1])


def seed(value: object) -> tuple[str, int]:
    """Returns the host and port of a seed node. Raises ConfigError."""
    name, number = address("a seed", value)
    if number == 0:
        raise ConfigError(f"the seed {name}:0 needs the port on which that node listens, which is never 0")
    return name, number


def seeds(value: object) -> list[tuple[str, int]]:
    """Returns the addresses in `initial_nodes`. Raises ConfigError."""
    if not value:
        return []
    if isinstance(value, str) or not isinstance(value, Iterable):
        raise ConfigError(f"initial_nodes must be a list of addresses, not {value!r}")
    return [seed(item) for item in value]


def advertised(value: object) -> tuple[str, int] | None:
    """Returns the address in `advertise`, where port 0 stands for the listen port. Raises ConfigError."""
    if isinstance(value, (tuple, list)) and len(value) == 2 and not value[1]:
        value = value[0], 0
    return address("advertise", value) if value else None


def metadata(value: object) -> dict[str, Any]:
    """Returns a copy of a node's metadata. Raises ConfigError."""
    fields = {} if value is None else value
    if not isinstance(fields, dict):
        raise ConfigError(f"metadata must be a dict, not {type(value).__name__}")
    try:
        copy: dict[str, Any] = plain_json(fields)
    except Refused as why:
        raise ConfigError(f"invalid metadata: {why.advice}") from why
    return copy


def path(name: str, value: object) -> str | None:
    """Returns an optional path as a string. Raises ConfigError."""
    if value is None:
        return None
    if not isinstance(value, (str, bytes, os.PathLike)):
        raise ConfigError(f"{name} must be a str or a Path, not {type(value).__name__}")
    text = os.fsdecode(value)
    if not text:
        raise ConfigError(f"{name} must not be empty")
    return text


def anchored(name: str | None) -> str | None:
    """Returns a path that still means the same file after `os.chdir`."""
    # Unlike `abspath`, this keeps `..`, whose meaning depends on symbolic links.
    return os.path.join(os.getcwd(), name) if name and not os.path.isabs(name) else name


def prefix(value: object) -> None:
    """Raises TypeError unless a key prefix is a string."""
    if not isinstance(value, str):
        raise TypeError(f"prefix must be a str, not {value!r}")


def seconds(timeout: float | timedelta) -> float:
    """Returns a timeout in the range that locks accept. Raises TypeError, or ValueError for NaN."""
    value = timeout.total_seconds() if isinstance(timeout, timedelta) else timeout
    try:
        if value >= 0:
            return float(min(value, threading.TIMEOUT_MAX))
        if value < 0:
            return 0.0
    except TypeError as why:
        raise TypeError(f"timeout must be a number of seconds or a timedelta, not {timeout!r}") from why
    raise ValueError("timeout must not be NaN")


def check_listener(name: str, listener: object) -> None:
    """Raises TypeError unless calling `listener` runs its code."""
    if not callable(listener):
        raise TypeError(f"{name} must be callable, not {listener!r}")
    if inspect.iscoroutinefunction(listener) or inspect.iscoroutinefunction(type(listener).__call__):
        raise TypeError(f"{name} is an async function, which would never run; use `async for` on a subscription")


def check_key(key: object) -> None:
    """Raises TypeError unless the key of a read or a deletion is a string."""
    if not isinstance(key, str):
        raise TypeError(f"key must be a string, not {type(key).__name__}")
