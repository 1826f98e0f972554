#!/usr/bin/env python3
"""Writes the outputs and pictures of README.md by running its commands.

    python3 examples/epidemics/write_readme.py            rewrite them in place
    python3 examples/epidemics/write_readme.py --check    change nothing; status 1 if something is out of date

Every block of the page that starts with `cargo run -p models --` is run, and a `console` block gets the output. A
picture that follows a block is written to charts/. Standard library only.
"""

import pathlib
import re
import subprocess
import sys
import tempfile

PAGE = pathlib.Path(__file__).resolve().with_name("README.md")
BLOCK = re.compile(
    r"(```(?:console\n\$ |sh\n)cargo run -p models -- (.+)\n)[^`]*"
    r"(```\n(?:\n!\[.*\]\((charts/.+\.svg)\)\n)?)"
)


def run(arguments):
    """What the command prints, and its picture."""
    with tempfile.TemporaryDirectory() as folder:
        picture = pathlib.Path(folder) / "picture.svg"
        command = ["cargo", "run", "--quiet", "-p", "models", "--", *arguments.split(), "--svg", str(picture)]
        done = subprocess.run(command, cwd=PAGE.parents[2], stdout=subprocess.PIPE, text=True)
        if done.returncode != 0:
            sys.exit(f"failed: {' '.join(command)}")
        return done.stdout, picture.read_text()


def main():
    if sys.argv[1:] not in ([], ["--check"]):
        sys.exit(__doc__)
    files = {}

    def block(match):
        begin, arguments, end, picture = match.groups()
        output, svg = run(arguments)
        if picture:
            files[PAGE.parent / picture] = svg
        return begin + (output if begin.startswith("```console") else "") + end

    files[PAGE] = BLOCK.sub(block, PAGE.read_text())
    old = {file: file.read_text() for file in [PAGE, *PAGE.parent.glob("charts/*.svg")]}
    if sys.argv[1:]:
        if files != old:
            sys.exit("the README or a chart is out of date: run python3 examples/epidemics/write_readme.py")
        return
    for file in old.keys() - files.keys():
        file.unlink()
    for file, text in files.items():
        file.write_text(text)


if __name__ == "__main__":
    main()
