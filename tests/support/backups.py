"""The manual's backup recipes, and a store whose latest writes stay in the journal."""

import json
import os
import re
import subprocess
import time
from pathlib import Path

from support import NODE, ROOT, wait_until

# A node saves 100 kB of snapshots per second, so these 6 MB put its next snapshot a minute away.
_TOMBSTONES = 20_000
_KEY_LENGTH = 250


def recipes(heading: str) -> list[str]:
    """The commands below a heading of docs/deploy.md, up to the next heading."""
    section = (ROOT / "docs/deploy.md").read_text().split(f"# {heading}\n")[1].split("\n#")[0]
    return re.findall(r"```sh\n(.*?)```", section, re.DOTALL)


def paste(commands: str, directory: Path, **variables: str) -> subprocess.CompletedProcess[str]:
    """Runs commands as a user's shell does, which continues after an error."""
    environment = os.environ | {"PATH": f"{NODE.parent}:{os.environ['PATH']}"} | variables
    return subprocess.run(
        ["sh", "-c", commands], cwd=directory, env=environment, stdout=subprocess.PIPE, text=True, check=False
    )


def back_up(commands: str, directory: Path) -> Path:
    """Runs a recipe, and returns the backup that it has added."""
    earlier = set(directory.glob("backup-*"))
    names = {backup.name for backup in earlier}
    wait_until("the name is free", lambda: time.strftime("backup-%Y%m%d-%H%M%S", time.gmtime()) not in names)

    assert paste(commands, directory).returncode == 0
    (backup,) = set(directory.glob("backup-*")) - earlier
    return backup


def write_large_state(directory: Path) -> None:
    """Creates a state directory that has only tombstones, so that readers see nothing of them."""
    tombstone = {"deleted": True, "sourceNode": "a", "timestamp": int(time.time() * 1000), "value": None}
    entries = {str(number).zfill(_KEY_LENGTH): tombstone for number in range(_TOMBSTONES)}
    state = {"cluster": "", "entries": entries, "members": [], "updated": 1, "version": 1}
    directory.mkdir(parents=True)
    (directory / "state.json").write_text(json.dumps(state))
