"""The settings of `run`: flags and the keys of its file."""

import argparse
import os
import re
from collections.abc import Callable, Iterator
from datetime import date, time
from math import isfinite
from typing import Any, NamedTuple
lazy import tomllib

from .._runtime import text_file
from .._runtime.literal_path import shell_advice
from .._wire.json_text import canonical, parse
from ..errors import Rejected
from ..parameters import RANGES, ConfigError, Parameters
from .misplaced import find_misplaced

# The most levels of tables and lists in a file. No node stores a value that is half as deep.
_MAX_DEPTH = 80
_KINDS = {
    str: "a string in quotes",
    int: "a number",
    bool: "true or false",
    list: 'a list such as ["HOST:PORT"]',
    dict: "a table such as {key = 1}",
}


class Option(NamedTuple):
    """One flag, or key of the file. `read` converts the text of a flag; it raises ValueError."""

    kind: type
    """The type of its value in the file."""
    metavar: str
    help: str
    read: Callable[[str], Any] = str

    def add_to(self, parser: argparse.ArgumentParser, name: str) -> None:
        """Adds the flag to a parser."""
        flag = "--" + name.replace("_", "-")
        if self.kind is bool:
            # A script may say `--legacy false`.
            parser.add_argument(
                flag, metavar="BOOL", nargs="?", const="true", choices=("true", "false"), help=self.help
            )
        else:
            action = "append" if self.kind in (list, dict) else "store"
            parser.add_argument(flag, metavar=self.metavar, action=action, help=self.help)


def _number(text: str) -> int:
    if not (text.isascii() and text.isdigit() and len(text) < 20):
        raise ValueError(f"takes a number, not `{text}`")
    return int(text)


def _json_or_text(text: str) -> Any:
    """Returns the value of a JSON text, or else the text itself."""
    # The strict parser takes only objects, so the text becomes the value of a field with an empty name.
    try:
        found = parse(f'{{"":{text}}}'.encode())
    except (Rejected, UnicodeEncodeError) as why:
        if isinstance(why, Rejected) and why.reason == "json.duplicate":
            raise ValueError(f"`{text}` has the same field twice; keep only one") from None
        return text

    value = found[""] if len(found) == 1 else text
    # A number that would change stays text, such as the version 1.10.
    is_number = type(value) in (int, float)
    return text if is_number and canonical({"": value}) != f'{{"":{text.strip()}}}' else value


def _flag_name(parameter: str) -> str:
    is_time = parameter.endswith(("_interval", "_timeout", "_retention", "_skew", "_window", "_warning"))
    return parameter + ("_ms" if is_time else "")


PARAMETERS = {_flag_name(name): name for name in RANGES}
_VALUE = "anything but JSON is a string; may be repeated"
OPTIONS = {
    "id": Option(
        str, "ID", "node id: 1 to 64 characters from A-Z a-z 0-9 . _ : - or @hostname [environment: MUMBAI_GOSSIP_ID]"
    ),
    "host": Option(str, "HOST", "address to listen on [default: 127.0.0.1]"),
    "port": Option(int, "PORT", "UDP port to listen on, or 0 for any free port [default: 0]", _number),
    "advertise": Option(
        str, "HOST[:PORT]", "address that peers use to reach this node [environment: MUMBAI_GOSSIP_ADVERTISE]"
    ),
    "seed": Option(list, "HOST:PORT", "seed node to join through; every address of a name is used; may be repeated"),
    "cluster": Option(str, "NAME", "cluster name; nodes ignore peers that have a different name"),
    "metadata": Option(dict, "KEY=VALUE", f"metadata to publish to peers; {_VALUE}", _json_or_text),
    "set": Option(dict, "KEY=VALUE", f"write a value at startup; {_VALUE}", _json_or_text),
    "register": Option(
        dict, "KEY=VALUE", f"write a value that is visible only while this node is alive; {_VALUE}", _json_or_text
    ),
    "legacy": Option(bool, "BOOL", "also accept version 0 messages"),
    "key_file": Option(str, "FILE", "file with the encryption keys (see `keygen`); reloaded when it changes"),
    "plain": Option(str, "MODE", "with --key-file, whether to send, accept or refuse plaintext [default: refuse]"),
    "allow_unencrypted": Option(bool, "BOOL", "listen beyond loopback without --key-file, on a trusted network"),
    "state_dir": Option(str, "DIR", "directory for state that survives restarts; each node needs its own"),
    "lease_ms": Option(
        int, "N", "keep registrations visible for this long after the node is gone [default: 0]", _number
    ),
    "log": Option(str, "LEVEL", "log level: off, error, warn, info, debug or trace [default: info]"),
    "log_format": Option(str, "FORMAT", "log format: text, or json for one object per line [default: text]"),
    **{
        flag: Option(int, "N", f"{RANGES[name][2]} [default: {Parameters._field_defaults[name]}]", _number)
        for flag, name in PARAMETERS.items()
    },
}

_FROM_ENVIRONMENT = {"id": "MUMBAI_GOSSIP_ID", "advertise": "MUMBAI_GOSSIP_ADVERTISE"}


def gather(options: dict[str, Any]) -> dict[str, Any]:
    """The settings of flags, of the environment and of the file; the first wins.

    `parameters` has those of chapter 11, and `misplaced` has the file's `Misplaced` keys.

    Raises ValueError with one line that names the flag or key, or OSError if the file cannot be read.
    """
    settings = {"misplaced": []} if options["config"] is None else _read_file(options["config"])
    for name, option in OPTIONS.items():
        given = options[name]
        if given is None and name in _FROM_ENVIRONMENT:
            given = os.environ.get(_FROM_ENVIRONMENT[name]) or None
        if given is not None:
            try:
                settings[name] = _read_flag(option, given, settings.get(name))
            except ValueError as why:
                raise ValueError(f"--{name.replace('_', '-')} {why}") from None

    parameters = {name: settings.pop(flag) for flag, name in PARAMETERS.items() if flag in settings}
    try:
        return {**settings, "parameters": Parameters(**parameters)}
    except ConfigError as why:
        raise ConfigError(with_flags(str(why))) from why


def with_flags(message: str) -> str:
    """Replaces the parameter names in a library error with the flags that set them."""
    for flag, name in PARAMETERS.items():
        message = re.sub(rf"(?<!\S){name}(?!\S)", "--" + flag.replace("_", "-"), message)
    return message


def _read_flag(option: Option, given: Any, before: Any) -> Any:
    """Converts the argument of a flag. The pairs of a table are added to those that the file had `before`."""
    if option.kind is bool:
        return given == "true"
    if option.kind is list:
        return given
    if option.kind is not dict:
        return option.read(given)

    values = dict(before or {})
    for pair in given:
        key, equals, value = pair.partition("=")
        if not equals:
            raise ValueError(f"takes KEY=VALUE, not `{pair}`")
        if key.endswith(" "):
            # As in a configuration file.
            key, value = key.rstrip(), value.lstrip()
        values[key] = option.read(value)
    return values


def nearly_json(options: dict[str, Any]) -> Iterator[str]:
    """The texts in flags that begin like JSON: some shells take the quotes out of it."""
    for name, option in OPTIONS.items():
        if option.kind is not dict:
            continue
        for pair in options[name] or ():
            value = pair.partition("=")[2].lstrip()
            if value.startswith(("{", "[")) and option.read(value) == value:
                yield value


def _read_file(path: str) -> dict[str, Any]:
    try:
        text = text_file.read(path).decode("utf-8-sig")
        # UTF-16 without a byte-order mark can be valid UTF-8.
        if "\0" in text:
            raise UnicodeError
        settings = tomllib.loads(text)
        _check_depth(settings, _MAX_DEPTH)
    except RecursionError:
        raise ValueError(f"{path}: a value is nested more than {_MAX_DEPTH} levels deep; flatten it") from None
    except OSError as why:
        error = OSError if text_file.is_transient_error(why) else ValueError
        raise error(f"cannot read {path}: {why.strerror}{shell_advice(path)}") from None
    except UnicodeError:
        raise ValueError(f"cannot read {path}: it is UTF-16 or another encoding; save it as UTF-8") from None
    except ValueError as why:
        at = re.search(r"at line (\d+)", str(why))
        faulty = text.split("\n")[int(at[1]) - 1 if at else -1]
        remedy = "; write a path with \\ in single quotes" if "\\" in faulty else ""
        raise ValueError(f"{path}: {why}{remedy}") from None

    _check_settings(path, text, settings)
    unset = OPTIONS.keys() - settings.keys()
    return {**settings, "misplaced": find_misplaced(path, text, unset, tomllib.loads)}


def _check_depth(value: Any, levels: int) -> None:
    """Raises RecursionError if a value has more levels, as the parser does for much deeper values."""
    if levels < 0:
        raise RecursionError
    if isinstance(value, dict | list):
        for part in value.values() if isinstance(value, dict) else value:
            _check_depth(part, levels - 1)


def _check_settings(path: str, text: str, settings: dict[str, Any]) -> None:
    """Raises ValueError with the line of the first key that is unknown or has the wrong type."""

    def place(key: str) -> str:
        found = re.search(rf"(?m)^[ \t\[]*([\"']?){re.escape(key)}\1[ \t]*[=.\]]", text)
        line = text.count("\n", 0, found.start()) + 1 if found else 1
        return f"{path}: line {line}"

    for name, value in settings.items():
        if name not in OPTIONS:
            raise ValueError(f"{place(name)}: unknown key `{name}`; {_advice(name, value)}")
        kind = OPTIONS[name].kind
        if type(value) is not kind:
            raise ValueError(f"{place(name)}: `{name}` must be {_KINDS[kind]}, not {value!r}")
        if isinstance(value, dict):
            for key, entry in value.items():
                if _has_no_json(entry):
                    raise ValueError(f"{place(key)}: write `{key}` in quotes: JSON has no dates, inf or nan")


def _advice(unknown: str, value: Any) -> str:
    if unknown.startswith("http") or unknown == "dns":
        return "only the Rust node has it"
    if (meant := unknown.replace("-", "_")) in OPTIONS:
        return f"write `{meant}`"
    return "settings need no section" if isinstance(value, dict) else "see --help"


def _has_no_json(value: Any) -> bool:
    if isinstance(value, dict):
        return any(map(_has_no_json, value.values()))
    if isinstance(value, list):
        return any(map(_has_no_json, value))
    return isinstance(value, (date, time)) or (isinstance(value, float) and not isfinite(value))
