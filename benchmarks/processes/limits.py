"""Measures the peak memory of a node that holds as much as the default limits allow, including a full archive.

    python3 benchmarks/processes/limits.py target/debug/mumbai-gossip

The arguments are the node's command without `run`. The node loads its state file, takes one write, and stops.
"""

import json
import os
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

MAX_ENTRIES = 65_536
MAX_TOMBSTONES = 1_048_576
MAX_ARCHIVED = 65_536
ARCHIVED_AGE_MS = 48 * 3_600_000
"""A tombstone of this age has expired, so a node restores it into its archive."""
VALUE_SIZE = 500
"""With the keys below, a value of this size comes close to the limit on an entry's size."""
WRITTEN_KEY = "key/0"


def write_state(path: Path) -> None:
    """Writes a state file. Each deleted key has 40 characters, like a prefix and a UUID."""
    now = time.time_ns() // 1_000_000
    written = {"sourceNode": "writer", "timestamp": now}
    tombstone = {**written, "deleted": True, "value": None}
    expired = {**tombstone, "timestamp": now - ARCHIVED_AGE_MS}
    value = {**written, "value": "x" * VALUE_SIZE}

    entries = {f"job/{number:036}": tombstone for number in range(MAX_TOMBSTONES)}
    entries |= {f"old/{number:036}": expired for number in range(MAX_ARCHIVED)}
    entries |= {f"key/{number}": value for number in range(MAX_ENTRIES)}
    path.write_text(json.dumps({"cluster": "", "entries": entries, "members": [], "updated": now, "version": 1}))


def check_state(path: Path) -> None:
    """Checks that the node has saved the written value, and has kept every entry."""
    entries = json.loads(path.read_bytes())["entries"]
    if len(entries) != MAX_ENTRIES + MAX_TOMBSTONES + MAX_ARCHIVED:
        sys.exit(f"the node saved only {len(entries)} entries and tombstones")
    if entries[WRITTEN_KEY]["value"] != 1:
        sys.exit("the node did not save its write")


def measure(command: list[str]) -> int:
    """Returns the peak memory in MiB of a node that loads and saves such a state."""
    with tempfile.TemporaryDirectory() as directory:
        state = Path(directory, "state.json")
        # Linux would count this process's own peak toward the node's.
        with ProcessPoolExecutor(1) as pool:
            pool.submit(write_state, state).result()

        options = ["--id=node", "--port=0", f"--state-dir={directory}", f"--set={WRITTEN_KEY}=1"]
        environment = {**os.environ, "PYTHONPATH": "python-node"}
        with subprocess.Popen([*command, "run", *options], env=environment, stdout=subprocess.PIPE) as node:
            # A node prints its address once it has started.
            assert node.stdout
            node.stdout.readline()
            node.terminate()
            _, _, usage = os.wait4(node.pid, 0)

        check_state(state)
        return usage.ru_maxrss // 1024


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    print(f"peak memory: {measure(sys.argv[1:])} MiB")
