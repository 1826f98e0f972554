"""What a release stored opens whole in the checkout."""

import json
import os
import re
import shutil
from pathlib import Path

import pytest

from shapes import lost_fields
from support import LANGUAGES, SUITE, run, wait_until
from support.peers import Settings
from support.releases import CHECKOUT, FIRST, RELEASES

DATA = Path(__file__).with_name("data")
# There is one directory for each version of the format, with a state from each node of each release.
STATES = sorted(DATA.glob("state-*/*"))


def without_times_and_ports(directory):
    """Returns the names and texts of a state's files. Their layout and the order of their fields still count."""
    varying = re.compile(r'("timestamp":|"updated":|127\.0\.0\.1:)\d+')
    return tuple((file.name, varying.sub(r"\1#", file.read_text())) for file in sorted(directory.iterdir()))


DISTINCT_STATES = list({without_times_and_ports(state): state for state in STATES}.values())


@pytest.mark.parametrize("reader", LANGUAGES)
@pytest.mark.parametrize("stored", DISTINCT_STATES, ids=lambda path: str(path.relative_to(DATA)))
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
    assert node.entries() == {key: it["value"] for key, it in state["entries"].items() if not it.get("deleted")}
    wait_until("the node finds the stored member", lambda: "member" in node.members())
    node.set("new", "1")
    node.leave()
    node.close()

    written = json.loads(file.read_text())
    assert lost_fields({"cluster": "", "entries": {}, "members": [], "updated": 0, "version": 1}, written) == []
    assert written["version"] >= state["version"]
    assert peers.start(reader, CHECKOUT, "reader", settings).entries()["new"] == "1"


def test_each_node_of_each_release_has_a_stored_state():
    assert {it.name for it in STATES} == {f"{release}-{language}" for release in RELEASES for language in LANGUAGES}


@pytest.mark.parametrize("language", LANGUAGES)
@pytest.mark.parametrize("writer", ["python", pytest.param("rust", marks=pytest.mark.first_release)])
def test_a_node_uses_a_key_file_of_the_first_release(writer, language, peers):
    old = peers.start(writer, FIRST, settings=Settings(key_file=DATA / "cluster.key"))
    new = peers.start(language, CHECKOUT, settings=Settings(old.address, key_file=DATA / "cluster.key"))
    wait_until("both nodes are members", lambda: new.members() and old.members())


def test_every_released_scenario_file_replays(tmp_path):
    files = [file for release in RELEASES for file in (release.source / "conformance/scenarios").rglob("*.toml")]
    distinct = {file.read_text(): file for file in files}
    assert distinct
    for file in distinct.values():
        run(SUITE, "simulate", "replay", file, cwd=tmp_path)


def test_a_bundle_of_the_first_release_replays_with_the_same_verdict(tmp_path):
    variables = {"PATH": f"{DATA}:{os.environ['PATH']}", "PYTHONPATH": str(FIRST.source / "python-node")}
    result = run(SUITE, "replay", DATA / "bundle", status=None, cwd=tmp_path, **variables)
    assert "the same verdict as in the bundle: fail of MGP1-JSN-004" in result.stdout + result.stderr


@pytest.mark.parametrize(
    ("capture", "options"),
    [("plain.pcap", []), ("sealed.pcap", ["--key-file", DATA / "cluster.key", "--max-packet-size", 1400])],
)
def test_a_capture_of_the_first_release_has_no_violation(capture, options):
    output = run(SUITE, "observe", *options, DATA / capture).stdout
    assert all(f"| {language} " in output for language in LANGUAGES), output


def test_the_capture_in_a_bundle_shows_its_violation():
    assert "MGP1-JSN-004" in run(SUITE, "observe", DATA / "bundle/datagrams.pcap", status=1).stdout
