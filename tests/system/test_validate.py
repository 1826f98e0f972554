"""`validate` gives the errors and warnings of `run` in every node, and changes no file."""

import json
import os
import re
import shutil
import stat
import subprocess
import sys
import tempfile
import threading
from pathlib import Path

import pytest

from support import LANGUAGES, PATIENCE, ROOT, TARGET, node_commands, require
from support.namespaces import run_isolated

# Without these capabilities, file modes apply to root too.
UNPRIVILEGED = ["setpriv", "--bounding-set=-dac_override,-dac_read_search", "--inh-caps=-all"]
ENTRY = {"sourceNode": "a", "timestamp": 5, "value": 1}


def state(**entries):
    text = json.dumps({"cluster": "", "entries": entries, "members": [], "updated": 5, "version": 1})
    return f"mkdir -p s; echo '{text}' > s/state.json"


KEY = "0" * 64
SEED = "--seed=127.0.0.1:9100"
# Each case has a shell command that prepares the files, further flags, and whether the node starts.
UNWRITABLE = {
    "unwritable parent": ("mkdir -m 555 p", ["--state-dir=p/new/s"], False),
    "unreadable parent": ("mkdir -m 0 p", ["--state-dir=p/s"], False),
    "unwritable directory": ("mkdir -m 555 s", [], False),
    "unwritable directory with a lock": ("mkdir s; touch s/lock; chmod 555 s", [], False),
    "unwritable lock": ("mkdir s; touch s/lock; chmod 444 s/lock", [], False),
    "read-only file system": ("mkdir s; mount -t tmpfs -o ro none s", [], False),
    "unwritable damaged state": ("mkdir s; echo { > s/state.json; chmod 555 s", [SEED], False),
    "unwritable invalid entry": (f"{state(valid=ENTRY, k=5)}; chmod 555 s", [], False),
    "unwritable state": (f"{state(k=ENTRY)}; chmod 555 s", [], True),
}
CASES = {
    **UNWRITABLE,
    "dangling link": ("ln -s nowhere s", [], False),
    "below a dangling link": ("ln -s nowhere p", ["--state-dir=p/s"], False),
    "a file": ("touch s", [], False),
    "below a file": ("touch p", ["--state-dir=p/s"], False),
    "unreadable state": (f"{state()}; chmod 0 s/state.json", [], False),
    "no room in the store": (state(k=ENTRY), ["--max-entries=1", "--set=new=1"], False),
    "damaged state": ("mkdir s; echo { > s/state.json", [], False),
    "damaged state with a seed": ("mkdir s; echo { > s/state.json", [SEED], True),
    "no key beyond loopback": ("true", ["--host=0.0.0.0", "--advertise=127.0.0.1"], False),
    "invalid entry": (state(valid=ENTRY, k=5), [], True),
    "long downtime": (f"{state(k=ENTRY)}; touch -d '3 days ago' s/lock", [], True),
    "unexpanded directory": ("true", ["--state-dir=$HOME/s"], True),
    "open key file": (f"echo {KEY} > keys; chmod 644 keys", ["--key-file=keys"], True),
    "key in a comment": (f"echo '{KEY} # a{KEY}' > keys; chmod 600 keys", ["--key-file=keys"], True),
    "unknown seed": ("true", ["--seed=nowhere.invalid:9100"], True),
    "nearly JSON": ("true", ["--set=k={a:1}"], True),
}


def messages(log):
    """The lines of a log without their times, and without the changes that only `run` makes."""
    log = re.sub(r"; renamed it to \S+ and recovering from peers", ", so the node would recover from its peers", log)
    log = re.sub(r"; saved a copy .*", "", log)
    return [re.sub(r"^[\d\-T:.,Z ]+", "", line) for line in log.splitlines()]


def listing():
    return subprocess.run(["ls", "-lAR", "--full-time"], capture_output=True, check=False).stdout


def compare(node, flags, starts, is_unwritable):
    def command(name):
        directory = [] if any(flag.startswith("--state-dir") for flag in flags) else ["--state-dir=s"]
        return [*UNPRIVILEGED, *node, name, "--id=a", "--log=warn", *directory, *flags]

    before = listing()
    checked = subprocess.run(command("validate"), capture_output=True, text=True, timeout=PATIENCE, check=False)
    assert listing() == before
    expected = messages(checked.stderr)
    assert expected, "validate has no objection"
    with subprocess.Popen(command("run"), stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as run:
        deadline = threading.Timer(PATIENCE, run.kill)
        deadline.start()
        log = "".join(run.stderr.readline() for _ in expected) if starts else run.stderr.read()
        status = (run.poll() or 0) if starts else run.wait()
        deadline.cancel()
        run.kill()
    assert checked.returncode == status, f"{checked}\n{status} {log}"
    if is_unwritable:
        # `run` names the operation that failed, which `validate` does not attempt.
        assert "writable" in expected[-1], checked
    else:
        assert sorted(expected) == sorted(messages(log)), f"{checked}\n{log}"
    assert (status == 0) == starts


def open_private_parents(paths):
    """Lets root reach these paths without capabilities, even below the private home of the user who called sudo.

    A public directory with the same subdirectories covers each private parent, in this mount namespace only.
    """
    for parent in sorted({parent for path in paths for parent in Path(path).resolve().parents}):
        status = parent.stat()
        if status.st_uid == 0 or status.st_mode & stat.S_IXOTH:
            continue

        cover = Path(tempfile.mkdtemp(dir="/run"))
        for child in filter(Path.is_dir, parent.iterdir()):
            (cover / child.name).mkdir()
            subprocess.run(["mount", "--rbind", child, cover / child.name], check=True)
        subprocess.run(["mount", "--rbind", cover, parent], check=True)


def compare_all(node, directory):
    open_private_parents([ROOT, TARGET, sys.executable, shutil.which(node[0]), directory])

    failures = []
    for number, (name, (setup, flags, starts)) in enumerate(CASES.items()):
        (directory / str(number)).mkdir()
        os.chdir(directory / str(number))
        subprocess.run(["sh", "-ec", setup], check=True)
        try:
            compare(node, flags, starts, name in UNWRITABLE)
        except AssertionError as failure:
            failures.append(f"{name}: {failure}")
    assert not failures, "\n".join(failures)


@pytest.mark.privileged
@pytest.mark.parametrize("language", LANGUAGES)
def test_validate_predicts_the_errors_and_warnings_of_run(language, tmp_path):
    require("setpriv")
    run_isolated(compare_all, node_commands()[language], tmp_path)
