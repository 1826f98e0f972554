"""Runs the backup and restore commands of docs/deploy.md."""

import json
import re
import shutil
import signal
import subprocess

from support import ROOT, get, require, wait_until
from support.site import Site

ENTRIES = {"a b/é?": 'two "quoted"\nlines \\', "object": {"port": [80, None]}}


def test_a_backup_restores_a_running_cluster_a_lost_one_and_a_separate_one(site: Site) -> None:
    require("jq", "curl")
    port = site.agents[0][1]
    section = (ROOT / "docs/deploy.md").read_text().split("\n## Back up and restore\n")[1].split("\n## ")[0]
    section = section.replace("/var/lib/mumbai-gossip", "state").replace("localhost:7100", f"127.0.0.1:{port}")
    back_up, separate, roll_back = re.findall(r"```sh\n(.*?)```", section, re.DOTALL)

    def start(state: str, *options: str) -> None:
        site.start("agent", site.node, "run", "--id=a", f"--http={port}", f"--state-dir={state}", *options)
        wait_until("the agent is ready", lambda: get(site.url(0, "/ready")))

    def run(*arguments: str) -> None:
        subprocess.run([site.node, *arguments, f"--http={port}"], check=True)

    def wait_for_snapshot(key: str) -> None:
        wait_until("the state is saved", lambda: f'"{key}"' in (site.directory / "state/state.json").read_text())

    start("state")
    run("set", "registered", "1", "--register")
    run("set", "deleted", "1")
    run("delete", "deleted")
    for key, value in ENTRIES.items():
        run("set", key, json.dumps(value))
    wait_for_snapshot("object")
    subprocess.run(["sh", "-ec", back_up], cwd=site.directory, check=True)

    run("delete", "registered")
    run("delete", "object")
    run("set", "a b/é?", "changed")
    subprocess.run(["sh", "-ec", roll_back], cwd=site.directory, check=True)
    assert json.loads(get(site.url(0, "/keys"))) == ENTRIES

    # The journal of a killed node follows a later snapshot, so it must not be applied to the
    # backup.
    run("set", "later", "1")
    wait_for_snapshot("later")
    run("delete", "object")
    site.stop("agent", signal.SIGKILL)
    shutil.copy(site.directory / "backup.json", site.directory / "state/state.json")
    start("state")
    assert json.loads(get(site.url(0, "/keys"))) == ENTRIES

    site.stop("agent")
    (site.directory / "staging").mkdir()
    subprocess.run(["sh", "-ec", separate], cwd=site.directory, check=True)
    shutil.move(site.directory / "state.json", site.directory / "staging")
    start("staging", "--cluster=staging")
    assert json.loads(get(site.url(0, "/keys"))) == ENTRIES
