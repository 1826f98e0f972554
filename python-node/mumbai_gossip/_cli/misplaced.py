"""Finds settings that stand below a `[section]`, where TOML takes them for data."""

from __future__ import annotations

import re
from collections.abc import Callable, Container, Iterator
from typing import Any, NamedTuple


class Misplaced(NamedTuple):
    """A key that has the name of a setting, but that TOML assigns to the `[section]` above it."""

    place: str
    """The file and the line."""
    key: str

    def describe(self, *, is_encrypted: bool) -> str:
        """Says what the key does instead, and what to do."""
        is_open = self.key in ("key_file", "key-file") and not is_encrypted
        effect = ", and this node is unencrypted" if is_open else ""
        return (
            f"{self.place}: `{self.key}` is below a [section], so it is data and not a setting{effect}; "
            "move it above the first [section], or write the table inline if it is data"
        )


def find_misplaced(
    path: str, text: str, names: Container[str], parse_toml: Callable[[str], dict[str, Any]]
) -> list[Misplaced]:
    """The keys of a file that look like settings but are in a table.

    A key counts only if it starts its line, because appending a line cannot put a key into an inline table. The parser
    reports no positions, so each candidate is renamed after its line and then looked up in the parsed tables.
    """
    lines, candidates = text.split("\n"), {}
    for number, line in enumerate(lines, 1):
        start = re.match(r"""[ \t]*(["']?)([\w-]+)\1[ \t]*[=.]""", line)
        if start and start[2].replace("-", "_") in names:
            marker = f"{start[2]}--line-{number}"
            lines[number - 1] = line.replace(start[2], marker, 1)
            candidates[marker] = Misplaced(f"{path}: line {number}", start[2])
    nested = {key for value in parse_toml("\n".join(lines)).values() for key in _keys_in(value)}
    return [candidate for marker, candidate in candidates.items() if marker in nested]


def _keys_in(value: Any) -> Iterator[str]:
    if isinstance(value, dict):
        yield from value
    if isinstance(value, (dict, list)):
        for part in value.values() if isinstance(value, dict) else value:
            yield from _keys_in(part)
