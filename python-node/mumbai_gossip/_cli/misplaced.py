"""Finds settings that stand below a `[section]`, where TOML takes them for data, or in a comment."""

import re
from collections.abc import Callable, Container, Iterator
from typing import Any, NamedTuple

type _Parser = Callable[[str], dict[str, Any]]
# The start of a line that assigns to a key, which may be quoted or dotted.
_ASSIGNMENT = re.compile(r"""[ \t]*(["']?)(?P<key>[\w-]+)\1[ \t]*[=.]""")
# The parts of valid TOML that decide what a line means: strings, comments, braces and line feeds.
_TOKEN = re.compile(
    r"""  "{3} (?:\\.|[^\\])*? "{3,5} | '{3} .*? '{3,5} | " (?:\\.|[^"\\])* " | ' [^']* ' | \# [^\n]* | [{}\n]  """,
    re.DOTALL | re.VERBOSE,
)


class Misplaced(NamedTuple):
    """A key that has the name of a setting, but that TOML assigns to the `[section]` above it."""

    place: str
    """The file and the line."""
    key: str
    is_in_comment: bool = False
    """Whether the key is at the end of a comment instead."""

    def describe(self) -> str:
        """Says what the key does instead, and what to do."""
        if self.is_in_comment:
            return (
                f"{self.place}: `{self.key}` is part of a comment, so this node would be unencrypted; "
                "move it to a line of its own above the first [section]"
            )
        return (
            f"{self.place}: `{self.key}` is below a [section], so it is data and not a setting; "
            f"move it above the first [section] as `{_setting_name(self.key)}`, or write the table inline if it is data"
        )


def find_misplaced(path: str, text: str, unset: Container[str], parse_toml: _Parser) -> list[Misplaced]:
    """The keys in sections and comments that look like one of the `unset` settings."""
    layout = _layout(text)
    found = _keys_in_sections(path, text, unset, parse_toml, layout.statements)

    last = text.rstrip().count("\n")
    for index, comment in layout.comments.items():
        if _has_appended_key_file(comment, is_last=index == last):
            found.append(Misplaced(f"{path}: line {index + 1}", "key_file", is_in_comment=True))
    return found


class _Layout(NamedTuple):
    """What the parser does not report about the lines of a file, by their indices."""

    statements: set[int]
    """The lines that begin neither in a string nor in an inline table."""
    comments: dict[int, str]


def _layout(text: str) -> _Layout:
    layout = _Layout({0}, {})
    index = depth = 0
    for token in _TOKEN.findall(text):
        index += token.count("\n")
        depth += (token == "{") - (token == "}")
        if token == "\n" and depth == 0:
            layout.statements.add(index)
        elif token.startswith("#"):
            layout.comments[index] = token
    return layout


def _keys_in_sections(
    path: str, text: str, unset: Container[str], parse_toml: _Parser, statements: set[int]
) -> list[Misplaced]:
    """The keys below a `[section]` that have the name of an `unset` setting.

    A key counts only if appending a line could have put it there. The parser reports no positions, so each candidate is
    renamed after its line and then looked up in the parsed tables.
    """
    lines = text.split("\n")
    candidates: dict[str, tuple[int, str]] = {}
    for index, line in enumerate(lines):
        assignment = _ASSIGNMENT.match(line)
        if index in statements and assignment and _setting_name(key := assignment["key"]) in unset:
            marker = f"{key}--line-{index}"
            lines[index] = line.replace(key, marker, 1)
            candidates[marker] = index, key

    keys = list(_sections(parse_toml("\n".join(lines)), ()))
    sections = dict(keys)
    # In a value that has a certificate, a key file is the certificate's private key.
    tls = {section for key, section in keys if len(section) > 1 and "cert" in key.lower()}

    found = []
    for marker, (index, key) in candidates.items():
        section = sections.get(marker)
        if section is None or _is_usual_data(section, key):
            continue
        if section in tls and _setting_name(key) == "key_file":
            continue
        found.append(Misplaced(f"{path}: line {index + 1}", key))
    return found


def _has_appended_key_file(comment: str, *, is_last: bool) -> bool:
    """Whether `key_file` was appended to a comment that had no line break."""
    # After a space, the setting is probably an example, unless it ends the file.
    gap = r"\s*" if is_last else ""
    return comment.rstrip().endswith(('"', "'")) and re.search(rf"[^#_\s]{gap}key_file\s*=", comment) is not None


def _sections(value: Any, section: tuple[str, ...]) -> Iterator[tuple[str, tuple[str, ...]]]:
    """Each key in a value, with the section that holds it."""
    if isinstance(value, dict):
        for key, part in value.items():
            yield key, section
            yield from _sections(part, (*section, key))
    elif isinstance(value, list):
        for part in value:
            yield from _sections(part, section)


def _is_usual_data(section: tuple[str, ...], key: str) -> bool:
    """Whether a key is usual at this place: as a field of a service, or as a label of the node."""
    if len(section) > 1:
        return key in ("host", "port", "cluster", "metadata")
    return section == ("metadata",) and key == "cluster"


def _setting_name(key: str) -> str:
    """The setting that a key stands for. A typo in `key_file` counts too, because a node without it is unencrypted."""
    letters = re.sub("[_-]", "", key.lower())
    is_similar = len(letters) <= len("keyfile") + 1 and _shortenings(letters) & _shortenings("keyfile")
    return "key_file" if is_similar else key.replace("-", "_")


def _shortenings(word: str) -> set[str]:
    """The word with up to one letter left out. Two words share one of these if they differ by a typo."""
    return {word[:at] + word[at + 1 :] for at in range(len(word) + 1)}
