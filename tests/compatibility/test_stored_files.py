"""What any release stored opens whole in the checkout. `data` has a file for each version of each format."""

import itertools
import json
import os
import shlex
import shutil
import sys
from pathlib import Path

import pytest
from jsonschema import Draft202012Validator

from support import LANGUAGES, SUITE, run, wait_until
from support.peers import Settings
from support.releases import CHECKOUT, PREVIOUS
from support.samples import write_broken_node

DATA = Path(__file__).with_name("data")
# The stored bundle, report and implementation files are about a node that fails this test case.
CASE = "MGP1-JSN-004/datagrams"
# The values of the stored directories that have journals. This one has a stale journal and two that
# count. They hold a deletion, a registration over a saved value, a write with a smaller timestamp
# than its predecessor's, and a torn end.
JOURNALED = {
    "killed-during-a-snapshot": {
        "kept": "größer",
        "overwritten": 3,
        "added/é": {"lines": "a\nb", "ports": [80, None]},
        "redated": "corrected clock",
        "created-again": True,
    }
}


@pytest.fixture
def suite(tmp_path):
    """Runs the suite with the command `careless-node` on its PATH, and returns the result."""
    write_broken_node(tmp_path)
    node = tmp_path / "careless-node"
    node.write_text(f'#!/bin/sh\nexec {shlex.quote(sys.executable)} -m mumbai_gossip "$@"\n')
    node.chmod(0o755)

    variables = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "PYTHONPATH": str(tmp_path)}
    return lambda *arguments, status=0: run(SUITE, *arguments, status=status, cwd=tmp_path, **variables)


@pytest.mark.parametrize("reader", LANGUAGES)
@pytest.mark.parametrize("stored", sorted(DATA.glob("state-*/*")), ids=lambda path: str(path.relative_to(DATA)))
def test_a_node_continues_from_a_stored_state(stored, reader, peers, tmp_path):
    member = peers.start("rust", CHECKOUT, "member", Settings(cluster="mumbai"))
    settings = Settings(cluster="mumbai", state_dir=shutil.copytree(stored, tmp_path / "state"))
    file = settings.state_dir / "state.json"
    text = file.read_text()
    state = json.loads(text)
    # The stored members are gone, so a running node takes their place.
    for address in state["members"]:
        text = text.replace(address, member.address)
    file.write_text(text)

    node = peers.start(reader, CHECKOUT, "reader", settings)
    values = {key: entry["value"] for key, entry in state["entries"].items() if not entry.get("deleted")}
    # An old lock file means a long downtime, after which an agent needs longer to become ready.
    wait_until("the node serves reads", node.entries)
    assert node.entries() == JOURNALED.get(stored.name, values)
    wait_until("the node finds the stored member", lambda: "member" in node.members())


def write_and_delete(node):
    """Returns the values that remain."""
    node.set("kept", "größer")
    node.set("deleted", "1")
    node.delete("deleted")
    return {"kept": "größer"}


@pytest.mark.parametrize(("writer", "reader"), list(itertools.permutations(LANGUAGES, 2)))
def test_a_node_continues_from_a_killed_node_of_another_language(writer, reader, peers, tmp_path):
    node = peers.start(writer, CHECKOUT, "a", Settings(state_dir=tmp_path))
    node.set("registered", "1")
    node.register("registered", "2")
    values = write_and_delete(node)
    node.close()

    assert peers.start(reader, CHECKOUT, "a", Settings(state_dir=tmp_path)).entries() == values


@pytest.mark.parametrize("language", LANGUAGES)
def test_a_rollback_and_another_upgrade_lose_nothing_after_kills(language, peers, tmp_path):
    settings = Settings(state_dir=tmp_path)
    node = peers.start(language, CHECKOUT, "a", settings)
    values = write_and_delete(node)
    node.close()

    previous = peers.start(language, PREVIOUS, "a", settings)
    assert previous.entries() == values
    previous.set("kept", "rolled back")
    previous.close()

    assert peers.start(language, CHECKOUT, "a", settings).entries() == {"kept": "rolled back"}


@pytest.mark.parametrize("language", LANGUAGES)
def test_a_node_uses_a_stored_key_file(language, peers):
    old = peers.start("rust", PREVIOUS, settings=Settings(key_file=DATA / "cluster.key"))
    new = peers.start(language, CHECKOUT, settings=Settings(old.address, key_file=DATA / "cluster.key"))
    wait_until("both nodes are members", lambda: new.members() and old.members())


@pytest.mark.parametrize("name", ["my-node.toml", "with-revision.toml"])
def test_the_known_failure_of_a_stored_implementation_file_is_accepted(name, suite, tmp_path):
    suite("run", "--impl", shutil.copy(DATA / name, tmp_path), "--case", CASE)


def test_a_stored_bundle_replays_its_failure(suite):
    suite("replay", DATA / "bundle", status=1)


def test_a_stored_report_fits_the_schema():
    schema = json.loads(CHECKOUT.read("conformance/report.schema.json"))
    Draft202012Validator(schema).validate(json.loads((DATA / "report.json").read_text()))


def test_a_stored_scenario_replays(suite):
    suite("simulate", "replay", DATA / "scenario.toml")


def test_a_stored_sequence_replays(suite):
    suite("sequences", "--impl", "rust", "--replay", DATA / "sequence.json")


@pytest.mark.parametrize(
    ("capture", "options", "status"),
    [
        # The second half of this capture is encrypted, so it cannot be checked without the key.
        ("plain.pcap", ["--key-file", DATA / "cluster.key"], 0),
        ("plain.pcap", [], 3),
        ("sealed.pcap", ["--key-file", DATA / "cluster.key", "--max-packet-size", 1400], 0),
        ("bundle/datagrams.pcap", [], 1),
    ],
)
def test_a_stored_capture_keeps_its_verdict(capture, options, status, suite):
    suite("observe", *options, DATA / capture, status=status)
