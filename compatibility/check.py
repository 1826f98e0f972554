#!/usr/bin/env python3
"""Says which guarantees of the releases this checkout breaks.

    cargo build -p mumbai-gossip -p conformance && mvn -q -f java-node package -DskipTests
    pip install 'cryptography>=42' griffe
    python3 compatibility/check.py [PART]... [--verbose]
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from importlib.util import find_spec
from pathlib import Path

from releases import NEW, provide_releases

HERE = Path(__file__).resolve().parent
# Those that take longest begin first.
PARTS = ("judge", "cli", "wire", "rust", "surface", "data", "java", "agent", "http", "python", "spec")


def check(part: str, verbose: bool) -> tuple[int, int]:
    """Prints the broken promises of a part, and counts those that hold and those that are broken."""
    begin, held, broken = time.monotonic(), 0, 0
    environment = {**os.environ, "PYTHONPATH": f"{HERE}:{NEW.python}", "PYTHONDONTWRITEBYTECODE": "1"}
    with tempfile.TemporaryFile("w+") as errors:
        program = [sys.executable, str(HERE / part / "check.py")]
        with subprocess.Popen(program, stdout=subprocess.PIPE, stderr=errors, text=True, env=environment) as process:
            for line in process.stdout or ():
                held += line.startswith("held")
                broken += line.startswith("BROKEN")
                if verbose or not line.startswith("held"):
                    print(line, end="", flush=True)
        errors.seek(0)
        log = errors.read()
    if verbose:
        print(log, end="", file=sys.stderr)
    if process.returncode:
        broken += 1
        print(f"BROKEN {part}: the check itself failed: {log[-400:].splitlines()[-1:]}", flush=True)
    print(f"{part}: {held} promises held, {broken} broken, {time.monotonic() - begin:.0f} s", flush=True)
    return held, broken


def main() -> int:
    arguments = argparse.ArgumentParser(description=(__doc__ or "").splitlines()[0])
    arguments.add_argument("parts", metavar="PART", nargs="*", help=f"{', '.join(PARTS)}; all of them if you name none")
    arguments.add_argument("--verbose", action="store_true", help="also show the promises that hold, and tracebacks of the others")
    given = arguments.parse_args()
    if unknown := set(given.parts) - set(PARTS):
        arguments.error(f"there is no part {' or '.join(sorted(unknown))}")
    if absent := [str(path) for path in (NEW.rust, NEW.suite, NEW.jar) if not path.exists()]:
        sys.exit(f"{' and '.join(absent)} must be built first: compatibility/README.md says how")
    if not (find_spec("cryptography") and find_spec("griffe")):
        sys.exit("the check needs two packages: pip install 'cryptography>=42' griffe")
    provide_releases()
    # Most of the time, a part waits for nodes.
    with ThreadPoolExecutor(2) as pool:
        counts = list(pool.map(lambda part: check(part, given.verbose), given.parts or PARTS))
    held, broken = (sum(count) for count in zip(*counts, strict=True))
    print(f"{held} promises held, {broken} broken")
    return 1 if broken else 0


if __name__ == "__main__":
    raise SystemExit(main())
