"""Measures the peak memory of a node that holds as many entries and tombstones as the default limits allow.

    python3 benchmarks/processes/limits.py target/release/mumbai-gossip

The arguments are the node's command without `run`. The node loads its state file, takes one write, and saves the file.
With `--archive` before the command, this measures how much a full archive adds to a node with one entry.
"""

import json
import os
import re
import subprocess
import sys
import tempfile
import time
from pathlib import Path

MAX_ENTRIES = 65_536
MAX_TOMBSTONES = 1_048_576
MAX_ARCHIVED = 65_536
ARCHIVED_AGE_MS = 48 * 3_600_000
"""A tombstone of this age has expired, so a node restores it into its archive."""
VALUE_SIZE = 500
"""With the keys below, a value of this size comes close to the limit on an entry's size."""
SAVE_LIMIT = 600
"""Seconds to wait for the save. The slowest node needs about a minute."""
WRITTEN_KEY = "key/0"


def write_state(path: Path, *, values: int, tombstones: int, archived: int) -> None:
    """Writes a state file. Each deleted key has 40 characters, like a prefix and a UUID."""
    now = time.time_ns() // 1_000_000
    written = {"sourceNode": "writer", "timestamp": now}
    tombstone = {**written, "deleted": True, "value": None}
    expired = {**tombstone, "timestamp": now - ARCHIVED_AGE_MS}
    value = {**written, "value": "x" * VALUE_SIZE}

    entries = {f"job/{number:036}": tombstone for number in range(tombstones)}
    entries |= {f"old/{number:036}": expired for number in range(archived)}
    entries |= {f"key/{number}": value for number in range(values)}
    path.write_text(json.dumps({"cluster": "", "entries": entries, "members": [], "updated": now, "version": 1}))


def wait_for_save(node: subprocess.Popen[bytes], state: Path, expected: int) -> None:
    """Waits until the node has saved the written value, and checks that the file has kept every entry."""
    deadline = time.monotonic() + SAVE_LIMIT
    checked = state.stat().st_ino
    while time.monotonic() < deadline and node.poll() is None:
        time.sleep(0.5)
        if state.stat().st_ino == checked:
            continue

        checked = state.stat().st_ino
        entries = json.loads(state.read_bytes())["entries"]
        if len(entries) != expected:
            sys.exit(f"the node saved only {len(entries)} entries and tombstones")
        if entries[WRITTEN_KEY]["value"] == 1:
            return

    reason = f"within {SAVE_LIMIT} s" if node.poll() is None else f"before it exited with status {node.returncode}"
    sys.exit(f"the node did not save its state {reason}")


def peak_mebibytes(pid: int) -> int:
    """Returns the largest resident size that a running process has had."""
    [kibibytes] = re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())
    return int(kibibytes) // 1024


def measure(command: list[str], *, values: int, tombstones: int, archived: int) -> int:
    """Returns the peak memory in MiB of a node that loads and saves such a state."""
    with tempfile.TemporaryDirectory() as directory:
        state = Path(directory, "state.json")
        write_state(state, values=values, tombstones=tombstones, archived=archived)

        options = ["--id=node", "--port=0", f"--state-dir={directory}", f"--set={WRITTEN_KEY}=1"]
        environment = {**os.environ, "PYTHONPATH": "python-node"}
        with subprocess.Popen([*command, "run", *options], env=environment, stdout=subprocess.DEVNULL) as node:
            try:
                wait_for_save(node, state, values + tombstones + archived)
                return peak_mebibytes(node.pid)
            finally:
                node.kill()


def main(arguments: list[str]) -> None:
    if arguments[0] == "--archive":
        empty, full = (measure(arguments[1:], values=1, tombstones=0, archived=count) for count in (0, MAX_ARCHIVED))
        print(f"a full archive adds {full - empty} MiB to a peak of {empty} MiB")
    else:
        peak = measure(arguments, values=MAX_ENTRIES, tombstones=MAX_TOMBSTONES, archived=0)
        print(f"peak memory: {peak} MiB")


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    main(sys.argv[1:])
