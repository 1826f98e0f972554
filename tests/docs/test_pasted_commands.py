"""The commands in the Markdown files have no comments, globs or history references, so they can be pasted into zsh.

zsh is the default shell of macOS. At its prompt, `#` starts no comment, and a glob that matches no file is an error.

A block's label says which of its lines are commands:

- `sh`, `bash`, `zsh` or `shell`: all lines, unless the block starts with `#!` and is therefore a script file.
- `console`: the lines that start with `$ `, and their continuation lines.
- No label: all lines, except in the specification's chapters, whose blocks are pseudocode and diagrams.
"""

import re
from collections.abc import Iterator

import pytest
from markdown_files import FENCED, pages

from support import ROOT

SHELLS = ("sh", "bash", "zsh", "shell")

# The alternatives before `hazard` consume the text in which its characters are harmless.
TOKEN = re.compile(
    r"""
      \\. | '[^']*' | \$[?!*] | \$\{[^}]*\}
    | "(?: \\. | \$! | [^"\\!] )*"
    | (?P<hazard> (?<!\S)\# | [*?] | \[(?![\s\[]) | !(?![\s=]) )
    """,
    re.VERBOSE,
)


def commands(page: str, markdown: str) -> Iterator[str]:
    for block in FENCED.finditer(markdown):
        fence, *lines, _ = (line.strip() for line in block[0].replace("\\\n", "").splitlines())
        label = fence.lstrip("`")
        is_shell = label in SHELLS if label else not page.startswith("spec/v1/")
        is_script = bool(lines) and lines[0].startswith("#!")

        if label == "console":
            yield from (line.removeprefix("$ ") for line in lines if line.startswith("$ "))
        elif is_shell and not is_script:
            yield from lines


def has_hazard(command: str) -> bool:
    return any(token["hazard"] for token in TOKEN.finditer(command))


def test_no_command_has_a_comment_a_glob_or_a_history_reference() -> None:
    found = [
        f"{page}: {command}"
        for page in pages()
        for command in commands(page, (ROOT / page).read_text())
        if has_hazard(command)
    ]

    advice = "Move comments into the prose, and put * ? [ ! in single quotes. Label a block without commands `text`."
    assert not found, "\n".join([advice, *found])


@pytest.mark.parametrize(
    ("broken", "corrected"),
    [
        ("make  # it's slow", "make"),
        ("# first", "echo '# first'"),
        ("run --case MGP1-*", "run --case 'MGP1-*'"),
        ("curl host/keys?prefix=a", 'curl "host/keys?prefix=a"'),
        ("jq .profiles[]", "jq '.profiles[]'"),
        ('echo "a!b"', "echo 'a!b'"),
    ],
)
def test_a_hazard_is_found_until_it_is_quoted_or_removed(broken: str, corrected: str) -> None:
    assert has_hazard(broken)
    assert not has_hazard(corrected)


@pytest.mark.parametrize(
    ("markdown", "expected"),
    [
        ("```sh\nmake\n```", ["make"]),
        ("1. Build:\n   ```\n   make\n   ```", ["make"]),
        ("```console\n$ make \\\nall\noutput\n```", ["make all"]),
        ("```sh\n#!/bin/sh\nmake\n```", []),
        ("```text\noutput\n```", []),
    ],
)
def test_the_label_says_which_lines_are_commands(markdown: str, expected: list[str]) -> None:
    assert list(commands("README.md", markdown)) == expected
