"""The datagrams of the checkout's nodes are understood by every release, and the reverse."""

import json
import shlex
import tomllib
from fnmatch import fnmatchcase

import pytest

from differences import UNPLAYED_SUITE_CASES
from support import LANGUAGES, run, wait_until
from support.peers import Settings
from support.releases import CHECKOUT

ENTRIES = 3_000


def rotated(items):
    return [*items[1:], items[0]]


def eventually_everywhere(nodes, what, condition):
    for node in nodes:
        wait_until(f"{node.id} {what}", lambda node=node: condition(node))


@pytest.mark.older_releases
@pytest.mark.parametrize("key", ["", "1f" * 32], ids=["plaintext", "encrypted"])
@pytest.mark.parametrize("direction", ["upgrade", "downgrade"])
def test_nodes_of_two_versions_form_one_cluster(release, direction, key, peers, tmp_path):
    key_file = tmp_path / "cluster.key" if key else None
    if key_file:
        key_file.write_text(key)
    first, second = (release, CHECKOUT) if direction == "upgrade" else (CHECKOUT, release)
    founder = peers.start("rust", first, settings=Settings(key_file=key_file))
    earlier = [founder]
    earlier += [peers.start(it, first, settings=Settings(founder.address, key_file=key_file)) for it in LANGUAGES[1:]]
    founder.load("load/", ENTRIES)
    # Each newcomer joins through a node in another language.
    later = [
        peers.start(language, second, settings=Settings(seed.address, key_file=key_file))
        for language, seed in zip(LANGUAGES, rotated(earlier), strict=True)
    ]
    nodes = earlier + later
    ids = {node.id for node in nodes}
    eventually_everywhere(nodes, "lists all peers", lambda it: it.members() == dict.fromkeys(ids - {it.id}, "ALIVE"))
    loaded = {f"load/{number}": number for number in range(ENTRIES)}
    eventually_everywhere(nodes, "has the loaded entries", lambda it: it.entries() == loaded)

    for node in nodes:
        node.set(f"set/{node.id}", "größer")
        node.register(f"service/{node.id}", "127.0.0.1:8080")
    services = {f"service/{it}": "127.0.0.1:8080" for it in ids}
    written = {f"set/{it}": "größer" for it in ids}
    eventually_everywhere(nodes, "has every write", lambda it: it.entries() == loaded | services | written)

    for node, writer in zip(nodes, rotated(nodes), strict=True):
        node.delete(f"set/{writer.id}")
    eventually_everywhere(nodes, "has every deletion", lambda it: it.entries() == loaded | services)

    for leaver in (earlier[1], later[2]):
        leaver.leave()
        nodes.remove(leaver)
        eventually_everywhere(nodes, f"marks {leaver.id} DEAD", lambda it, gone=leaver.id: it.members()[gone] == "DEAD")
        assert not [node.id for node in nodes if f"service/{leaver.id}" in node.entries()]


@pytest.mark.parametrize("language", LANGUAGES)
def test_the_node_passes_every_written_udp_case_of_the_released_suite(release, language, tmp_path):
    released = tomllib.loads(release.read(f"implementations/{language}.toml"))
    wire = f"{shlex.join(CHECKOUT.command(language))} run {released['wire'].split(' run ', 1)[1]}"
    implementation, report = tmp_path / "node.toml", tmp_path / "report.json"
    # The nodes of a release all claim the same profiles.
    profiles = tomllib.loads(release.read("implementations/python.toml"))["profiles"]
    fields = {"name": language, "profiles": released.get("profiles", profiles), "wire": wire}
    implementation.write_text("".join(f"{name} = {json.dumps(value)}\n" for name, value in fields.items()))

    def not_passed(cases, *selection):
        run(release.suite, "run", "--impl", implementation, "--json", report, *selection, status=None)
        outcomes = {outcome["case"]: outcome for outcome in json.loads(report.read_text())["outcomes"]}
        report.unlink()
        return {case: outcomes.get(case) for case in cases if outcomes.get(case, {}).get("verdict") != "pass"}

    rows = map(str.split, run(release.suite, "list").stdout.splitlines())
    cases = [row[0] for row in rows if row[1:2] == ["wire"]]
    written = [case for case in cases if not fnmatchcase(case, UNPLAYED_SUITE_CASES)]
    assert written
    # Many cases run at once, so other work on the machine can disturb a case. On its own, the case must pass.
    if disturbed := not_passed(written, *([f"--skip={UNPLAYED_SUITE_CASES}"] if written != cases else [])):
        assert not_passed(disturbed, *(f"--case={case}" for case in disturbed)) == {}
