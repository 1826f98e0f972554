"""Runs the commands of docs/deploy.md that back up, restore and recover a state directory."""

import json
import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from support import free_port, get, require, require_root, run, wait_until
from support.backups import back_up, paste, recipes, write_large_state
from support.site import Site

ENTRIES = {"a b/é?": 'two "quoted"\nlines \\', "object": {"port": [80, None]}}
SERVICE_USER = 65532
# The first copy lacks the journal and fails, as it does if a snapshot replaces that journal meanwhile.
FAILS_ONCE = """
cp() { command cp "$@"; test -e failed || { touch failed partial/stale; rm partial/journal.*; return 1; }; }
"""


class Agent:
    """An agent with a state directory, and the manual's commands for it."""

    def __init__(self, site: Site) -> None:
        require("jq", "curl")
        self.site = site
        self.state = site.directory / "state"
        self._port = site.agents[0][1]
        self._staging_port = free_port()

    def start(self, *options: str, wrapper: tuple[str, ...] = ()) -> None:
        settings = ["--id=a", f"--http={self._port}", "--state-dir=state", *options]
        self.site.start("agent", *wrapper, self.site.node, "run", *settings)
        wait_until("the agent is ready", lambda: get(self.site.url(0, "/ready")))

    def command(self, *arguments: str) -> None:
        run(self.site.node, *arguments, f"--http={self._port}")

    def keys(self) -> object:
        return json.loads(get(self.site.url(0, "/keys")))

    def adapted(self, commands: str) -> str:
        commands = commands.replace("/var/lib/mumbai-gossip", str(self.state))
        return commands.replace("localhost:7100", f"127.0.0.1:{self._port}").replace(" 7101", f" {self._staging_port}")

    def paste(self, commands: str) -> subprocess.CompletedProcess[str]:
        return paste(self.adapted(commands), self.site.directory)

    def start_staging(self, backup: Path) -> None:
        separate, _ = recipes("Roll keys back")
        separate = separate.replace("BACKUP", backup.name)
        self.site.start(
            "staging", "sh", "-c", self.adapted(separate).replace("mumbai-gossip", f"exec {self.site.node}")
        )
        wait_until("the backup is open", lambda: get(f"http://127.0.0.1:{self._staging_port}/ready"))


@pytest.fixture
def tmp_path() -> Iterator[Path]:
    """Replaces pytest's directory, which another user may not enter."""
    with tempfile.TemporaryDirectory() as directory:
        Path(directory).chmod(0o755)
        yield Path(directory)


@pytest.fixture
def agent(site: Site) -> Agent:
    """A running agent that has `ENTRIES` only in its journal. Its directory is a link, as under systemd."""
    agent = Agent(site)
    write_large_state(site.directory / "private/state")
    agent.state.symlink_to("private/state")
    agent.start("--set=deleted=1", "--register=registered=1")
    agent.command("delete", "deleted")
    for key, value in ENTRIES.items():
        agent.command("set", key, json.dumps(value))
    return agent


def back_up_agent(agent: Agent, prelude: str = "") -> Path:
    commands, _ = recipes("Back up and restore")
    backup = back_up(agent.adapted(prelude + commands), agent.site.directory)
    assert '"object"' not in (backup / "state.json").read_text()
    return backup


def test_a_failed_copy_is_repeated_and_never_becomes_the_backup(agent: Agent) -> None:
    commands, _ = recipes("Back up and restore")
    assert agent.paste('cp() { command cp "$@"; return 1; }\n' + commands).returncode != 0
    assert not list(agent.site.directory.glob("backup*"))

    backup = back_up_agent(agent, FAILS_ONCE)
    assert list(backup.glob("journal.*"))
    assert not (backup / "stale").exists()


@pytest.mark.privileged
def test_a_node_without_root_starts_with_the_backup_that_root_has_restored(agent: Agent) -> None:
    require_root()
    require("setpriv")
    backup = back_up_agent(agent)
    # After a restart, this deletion is in a journal that continues the backup's journals.
    agent.site.stop("agent", signal.SIGKILL)
    agent.start()
    agent.command("delete", "object")
    agent.site.stop("agent", signal.SIGKILL)
    os.chown(agent.state, SERVICE_USER, SERVICE_USER)

    _, restore = recipes("Back up and restore")
    for _ in range(2):
        assert agent.paste(restore.replace("BACKUP", backup.name)).returncode == 0

    # That user may have no access to the checkout.
    agent.site.node = str(shutil.copy(agent.site.node, agent.site.directory))
    agent.start(wrapper=("setpriv", f"--reuid={SERVICE_USER}", f"--regid={SERVICE_USER}", "--clear-groups"))
    assert agent.keys() == ENTRIES


def test_a_rollback_writes_the_backups_values_and_stops_at_a_refused_write(agent: Agent) -> None:
    agent.start_staging(back_up_agent(agent))
    _, roll_back = recipes("Roll keys back")

    # The store is full, so it refuses the first key, but would accept the second.
    agent.command("delete", "a b/é?")
    agent.command("set", "object", "1")
    agent.site.stop("agent")
    agent.start("--max-entries=1")
    refused = agent.paste(roll_back)
    assert refused.returncode != 0
    assert "stopped at a%20b" in refused.stdout
    assert agent.keys() == {"object": 1}

    agent.site.stop("agent")
    agent.start("--set=newer=1")
    assert agent.paste(roll_back).returncode == 0
    assert agent.keys() == {**ENTRIES, "newer": 1}


def test_a_second_rollback_writes_nothing_of_the_first_backup(agent: Agent) -> None:
    agent.start_staging(back_up_agent(agent))
    agent.site.stop("staging")

    agent.command("set", "object", "1")
    second = back_up_agent(agent)
    agent.command("set", "object", "2")
    agent.start_staging(second)

    _, roll_back = recipes("Roll keys back")
    assert agent.paste(roll_back).returncode == 0
    assert agent.keys() == {**ENTRIES, "object": 1, "registered": 1}


def test_a_cluster_keeps_its_entries_through_two_renamings(agent: Agent) -> None:
    (rename,) = recipes("Rename a cluster")
    for name in ("first", "second"):
        agent.site.stop("agent", signal.SIGKILL)
        assert paste(rename.replace("NAME", name), agent.state).returncode == 0
        assert (agent.state / "state.json").stat().st_mode & 0o777 == 0o600

        agent.start(f"--cluster={name}")
        assert agent.keys() == ENTRIES


def test_the_writes_of_a_set_aside_journal_can_be_listed(agent: Agent) -> None:
    agent.site.stop("agent", signal.SIGKILL)
    # A release without journals saves a snapshot that names none.
    snapshot = json.loads((agent.state / "state.json").read_text())
    del snapshot["journal"]
    (agent.state / "state.json").write_text(json.dumps(snapshot))
    agent.start()

    (journal,) = agent.state.glob("set-aside-journal.*")
    (command,) = recipes("A set-aside journal")
    writes = json.loads(agent.paste(command.replace("set-aside-journal.N", str(journal))).stdout)
    assert writes.pop("deleted")["deleted"]
    assert {key: entry["value"] for key, entry in writes.items()} == ENTRIES
