"""Finds commands that fetch a package, an image or an action by a name that nobody here has checked.

Whoever registers a free name can run code on the machines of those who type the command. Paths are fine, and so are
variables that the reader sets. Add a name to `TOOLS` only if it exists and is the one that is meant.
"""

import re
import subprocess
from collections.abc import Iterator
from typing import NamedTuple

from support import ROOT


class Tool(NamedTuple):
    """Commands that fetch what their arguments name."""

    command: str
    """A regular expression."""
    published: str = ""
    """Names that may be fetched. One with a final slash stands for all below it."""
    valued: str = ""
    """Options whose values are no names."""
    first: bool = False
    """Whether only the first argument is a name."""


PYTHON = """
    build cargo-zigbuild cryptography gevent griffe gunicorn hypothesis jsonschema kubernetes-validate maturin mypy
    playwright prometheus-client pytest pytest-xdist pyyaml ruff schemathesis twine uvicorn ziglang git+URL#subdirectory
"""
# Nobody can own the names below example.org.
IMAGES = "docker.io/library/ localhost/ registry.example.org/ scratch"

TOOLS = [
    Tool(
        r"\bpip3? (?:--?[\w-]+ )*(?:download|install|wheel)\b|\bpipx install\b|\buv (?:add|pip install|tool install)\b",
        PYTHON,
        "-c -f -r -t -w --constraint --find-links --requirement --target --wheel-dir",
    ),
    Tool(r"\bpipx run\b|\buvx\b|\buv tool run\b", PYTHON, first=True),
    Tool(r"\bcargo (?:add|binstall|install)\b", valued="-F --features --path --profile --root"),
    Tool(r"\bgo (?:get|install)\b", "github.com/rhysd/actionlint/"),
    Tool(r"\b(?:npm|pnpm|yarn) (?:add|dlx|exec|i|install)\b"),
    Tool(r"\bgo run\b|\bnpx\b|\bgit clone\b|\bgh release download\b|\b(?:curl|wget)\b(?=.*\bgithub)", first=True),
    Tool(
        r"\b(?:docker|podman) (?:create|pull|run)\b",
        IMAGES,
        "-e -p -u -v -w --entrypoint --env --name --network --publish --user --volume",
        first=True,
    ),
    Tool(r"^FROM\b|\bimage:", IMAGES, first=True),
    Tool(r"\buses:", "actions/ EmbarkStudios/cargo-deny-action", first=True),
]

# Packages of this project that a build would get from a registry: for Cargo, Python and Maven.
DEPENDENCY = re.compile(
    r"""^mumbai[-\w]+\ *=\ *(?:"[\d^~=*]|\{(?!.*\bpath\b)).*
    | "mumbai[-\w]+(?:\[\w+\])?\ *[=~>]=[^"]*"
    | (<dependency>\s*<groupId>[^<]*mumbai[^<]*)""",
    re.MULTILINE | re.VERBOSE,
)


def names(arguments: str, tool: Tool) -> Iterator[str]:
    """What the rest of a command line names."""
    words = re.split(r"[`;|)]|\",|&&|\s[>#]", arguments, maxsplit=1)[0].replace("\\\n", " ").split()
    # Neither asks a registry for the name; the reader replaces URL.
    if "--no-index" in words or " --git URL " in " ".join(["", *words]):
        return
    option = ""
    for word in words:
        if not word.startswith("-") and option not in tool.valued.split():
            yield word.strip("\"',")
            if tool.first:
                return
        option = word


def is_safe(name: str, tool: Tool) -> bool:
    """Whether it is a path, a variable that the reader sets, or published."""
    package = re.split(r"[\[=<>~!@]", name)[0]
    known = tool.published.split()
    return name.startswith((".", "/", "~", "$")) or any(
        package.startswith(it) if it.endswith("/") else package == it for it in known
    )


def findings(text: str) -> Iterator[tuple[int, str, str]]:
    """The position of each command or dependency, its text, and the name that it fetches."""
    for tool in TOOLS:
        command = tool.command.replace(" ", r"\"?\s+")
        for match in re.finditer(rf"(?:{command})((?:\\\n|.)*)", text, re.MULTILINE):
            for word in names(match[1], tool):
                # A variable stands for all values that the same file gives it.
                variable = re.fullmatch(r"\$\{?(\w+)\}?", word)
                values = re.findall(rf"\b{variable[1]}(?:=|: )[\"']?([^\s\"']+)", text) if variable else [word]
                yield from ((match.start(), match[0], value) for value in values if not is_safe(value, tool))
    for match in DEPENDENCY.finditer(text):
        # Maven takes what it installed on the same machine.
        if not (match[1] and "mvn install" in text):
            yield match.start(), match[0], "a package of this project"


def test_no_command_fetches_a_name_that_a_stranger_could_own() -> None:
    listed = subprocess.run(["git", "ls-files", "-z"], cwd=ROOT, check=True, capture_output=True, text=True).stdout
    problems = []
    for file in listed.split("\0")[:-1]:
        try:
            text = (ROOT / file).read_text()
        except UnicodeDecodeError:
            continue
        for position, command, name in findings(text):
            line = text.count("\n", 0, position) + 1
            problems.append(f"{file}:{line}: `{' '.join(command.split())}` fetches {name}")
    assert not problems, "use a path or a published name:\n" + "\n".join(problems)
