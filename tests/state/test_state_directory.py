"""Plays each row of `situations.py` on the three nodes."""

import re
import stat
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from mumbai_gossip import ProductionGossipProtocol
from situations import JOURNALED, ROWS, Row

from support import LANGUAGES, NODE, built, free_port, node_commands, run
from support.state_directory import Node, has_file, saved_entries, write_files

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the faulty disk needs Linux")

# Every node may leave these, so no row lists them.
USUAL_FILES = re.compile(r"lock|state\.json|state\.json\.new")
# This is about the peers, which most rows lack.
UNCONFIRMED = "no peer acknowledged them before shutdown"
JOURNAL = re.compile(r"journal\.\d+")


@pytest.fixture(scope="session")
def faulty_disk(tmp_path_factory: pytest.TempPathFactory) -> Path:
    library = tmp_path_factory.mktemp("library") / "faulty_disk.so"
    run("cc", "-std=c23", "-shared", "-fPIC", "-o", library, Path(__file__).with_name("faulty_disk.c"))
    return library


@pytest.fixture(scope="session")
def commands(tmp_path_factory: pytest.TempPathFactory) -> dict[str, list[str]]:
    """The nodes' commands. An archive of the loaded classes nearly halves the CPU time of each JVM."""
    commands = node_commands()
    java, *arguments = commands["java"]
    scratch = tmp_path_factory.mktemp("java")
    write_files(scratch, JOURNALED)

    archive = scratch / "classes.jsa"
    run(java, f"-XX:ArchiveClassesAtExit={archive}", *arguments, "validate", "--id=a", f"--state-dir={scratch}")
    return commands | {"java": [java, f"-XX:SharedArchiveFile={archive}", *arguments]}


@pytest.fixture
def peer() -> Iterator[ProductionGossipProtocol]:
    """A ready node with one entry, which the node under test meets only if its row says so."""
    peer = ProductionGossipProtocol("peer", "127.0.0.1", 0)
    peer.set_local_data("remote", 1)
    peer.start()
    yield peer
    peer.kill()


def check_warnings(row: Row, log: str) -> None:
    for warning in row.warnings:
        assert re.search(warning, log), f"a warning is missing: {warning}"

    permitted = [*row.warnings, *row.may_warn, UNCONFIRMED]
    for line in log.splitlines():
        assert any(re.search(warning, line) for warning in permitted), f"a warning is unexpected: {line}"


def check_files(row: Row, directory: Path) -> None:
    for name, file in row.leaves.items():
        assert has_file(directory / name, file), name

    others = [path for path in directory.iterdir() if path.name not in row.leaves]
    journals = [path for path in others if JOURNAL.fullmatch(path.name)]
    assert len(journals) <= row.most_journals
    assert [path.name for path in others if path not in journals and not USUAL_FILES.fullmatch(path.name)] == []

    for path in directory.iterdir():
        if path.name not in row.files and not path.name.startswith("set-aside"):
            assert stat.S_IMODE(path.stat().st_mode) == 0o600, f"{path.name} is not private"


@pytest.mark.parametrize("language", LANGUAGES)
@pytest.mark.parametrize("name", ROWS)
def test_a_node_handles_its_state_directory(
    name: str,
    language: str,
    peer: ProductionGossipProtocol,
    commands: dict[str, list[str]],
    faulty_disk: Path,
    tmp_path: Path,
) -> None:
    row = ROWS[name]
    port = str(free_port())

    def fill_in(text: str) -> str:
        return text.replace("PEER", peer.address).replace("PORT", port)

    directory = tmp_path / "parent/state"
    write_files(directory, {name: fill_in(file) if isinstance(file, str) else file for name, file in row.files.items()})
    if row.fault:
        (tmp_path / "fault").write_text(row.fault)

    command = ["env", f"LD_PRELOAD={faulty_disk}", f"FAULT={tmp_path / 'fault'}", *commands[language]]
    node = Node(command, directory, tmp_path, [fill_in(flag) for flag in row.flags])
    try:
        has_started = node.has_started()
        for event in row.events if has_started else ():
            event(node, peer)
        status = node.stop()
    finally:
        node.kill()
        print(node.log())

    if row.may_refuse and not has_started:
        assert status in row.refusal_statuses
        assert "Input/output error" in node.log()
        assert all(has_file(directory / name, file) for name, file in row.files.items())
        return

    assert status in row.statuses
    check_warnings(row, node.log())
    check_files(row, directory)
    if row.entries is not None:
        assert saved_entries(directory) == row.entries


def test_an_agent_does_not_take_a_token_file_that_it_cannot_look_up_for_a_pipe(
    faulty_disk: Path, tmp_path: Path
) -> None:
    write_files(tmp_path, {"token": "5ec2e700" * 8, "fault": "stat token"})
    flags = ["--id=a", "--http=0", "--http-token-file=token"]
    checked = run(
        built(NODE), "validate", *flags, status=None, cwd=tmp_path, LD_PRELOAD=str(faulty_disk), FAULT="fault"
    )
    assert "cannot read token: Input/output error" in checked.stderr
