"""The command line: `run`, `validate`, `keygen`, `decode` and `demo`.

Exit status: 0 for success, 1 for an error of this host or lost writes, 2 for wrong usage. Errors are one line.
"""

import argparse
import re
import sys
from collections.abc import Sequence
from difflib import get_close_matches
from typing import Any, NoReturn

from .. import __version__
from ..errors import StartError, StopError
from .decode import decode_lines
from .demo import mumbai_distributed_system_demo
from .options import OPTIONS
from .output import write_line, write_secret
from .run import run
from .secrets import hide_secrets
from .validate import validate
lazy from .._wire.sealed import new_key


class _Parser(argparse.ArgumentParser):
    def __init__(self, **options: Any) -> None:
        # A fixed width: finding out that of the terminal loads more modules.
        options["formatter_class"] = lambda prog: argparse.HelpFormatter(prog, width=100)
        super().__init__(allow_abbrev=False, **options)

    def _print_message(self, message: str, file: Any = None) -> None:
        # `argparse` itself would ignore a full disk when it prints the help or the version.
        write_line(message.removesuffix("\n"), file)

    def error(self, message: str) -> NoReturn:
        given = next((word.strip(":") for word in message.split() if word.startswith("--")), "")
        # Misspelt names, for which `argparse` has no advice.
        flags = ["--" + name.replace("_", "-") for name in OPTIONS]
        similar = get_close_matches(given, flags, n=1, cutoff=0.75)
        meant = f"; did you mean {similar[0]}?" if similar and similar != [given] else ""
        raise ValueError(f"{message}{meant}; see --help")


def main(arguments: Sequence[str] | None = None) -> int:
    """Runs the program; returns its exit status."""
    try:
        _run_command(_parse(arguments))
    except BrokenPipeError:
        # The reader has closed the output, so it wants no more.
        return 0
    except (StartError, StopError, OSError, ValueError) as why:
        write_line(" ".join(["mumbai-gossip:", *hide_secrets(str(why)).split()]), sys.stderr)
        return 2 if isinstance(why, ValueError) else 1
    except KeyboardInterrupt:
        return 130
    return 0


def _run_command(options: dict[str, Any]) -> None:
    command = options.pop("command")
    if command == "run":
        run(options)
    elif command == "validate":
        validate(options)
    elif command == "keygen":
        write_secret(new_key())
    elif command == "decode":
        # A stream is None if the process started without it.
        if sys.stdin is not None and sys.stdout is not None:
            decode_lines(sys.stdin.buffer, sys.stdout.buffer, legacy=options["legacy"] == "true")
    else:
        mumbai_distributed_system_demo(options["first_port"])


def _parse(arguments: Sequence[str] | None) -> dict[str, Any]:
    parser = _parser()
    # A stray argument, or the value of a misspelled flag, may be a secret.
    try:
        options, unknown = parser.parse_known_args(arguments)
    except argparse.ArgumentError as why:
        parser.error("unknown command <hidden>" if why.argument_name == "COMMAND" else str(why))

    if unknown:
        flag = unknown[0].partition("=")[0]
        if re.fullmatch(r"--\S*|-.", flag):
            parser.error(f"unrecognized arguments: {flag}")
        parser.error("unexpected argument <hidden>; give each flag one value, and quote spaces")
    return vars(options)


def _parser() -> argparse.ArgumentParser:
    top = _Parser(
        prog="mumbai-gossip-python",
        description="A gossip node: membership, failure detection and a key/value store over UDP",
        exit_on_error=False,
    )
    top.add_argument("--version", action="version", version=f"mumbai-gossip {__version__} (Python)")
    commands = top.add_subparsers(dest="command", required=True, metavar="COMMAND", parser_class=_Parser)

    for command, about in (
        ("run", "run a node; on SIGINT, SIGTERM or SIGHUP, leave the cluster and exit"),
        ("validate", "check the settings of `run` and print them, without starting a node"),
    ):
        flags = commands.add_parser(command, help=about, description=about)
        flags.add_argument(
            "--config", metavar="FILE", help="TOML file with these settings in snake_case; flags override it"
        )
        for name, option in OPTIONS.items():
            option.add_to(flags, name)

    commands.add_parser("keygen", help="print a new encryption key, as a line for `run --key-file`")

    decode = commands.add_parser("decode", help="read one hexadecimal datagram per line, and print each as JSON")
    OPTIONS["legacy"].add_to(decode, "legacy")

    demo = commands.add_parser("demo", help="run a demo cluster of five nodes in one process")
    demo.add_argument("--first-port", type=int, default=0, metavar="PORT", help="first node's port, or 0 for any")
    return top
