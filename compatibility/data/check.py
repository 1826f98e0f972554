"""Starts the nodes from what earlier releases have stored, and lets the suite read their files."""

import os
import shutil

from peers import peer
from promises import HERE, LANGUAGES, WORK, contains, expect, promise, read_json, run, same_shape, wait_for
from releases import FIRST, NEW, RELEASES, git

DATA = HERE / "data"


def check_state(stored, reader):
    """Starts a node from a copy of a state directory, in which a running node has the address of an earlier member."""
    name = f"{stored.parent.name}/{stored.name}"
    with peer("rust", NEW, "member", cluster="mumbai") as member:
        folder = WORK / name / reader
        shutil.copytree(stored, folder)
        state = (folder / "state.json").read_text()
        for address in read_json(folder / "state.json")["members"]:
            state = state.replace(address, member.address)
        (folder / "state.json").write_text(state)
        entries = read_json(folder / "state.json")["entries"]
        wanted = {key: entry["value"] for key, entry in entries.items() if not entry.get("deleted")}

        with promise(f"the {reader} node shows all {len(wanted)} entries of data/{name}"):
            with peer(reader, NEW, "reader", cluster="mumbai", state_dir=folder) as node:
                found = node.entries()
                wrong = sorted(key for key in wanted.keys() | found.keys() if key not in found or found[key] != wanted.get(key))
                expect(len(wrong), 0, f"wrong or missing entries, such as {wrong[:3]}")
                with promise(f"the {reader} node finds the members of data/{name}"):
                    wait_for("it lists the member", lambda: "member" in node.members())
                node.set("new", "1")
                node.leave()
            with peer(reader, NEW, "reader", cluster="mumbai", state_dir=folder) as node:
                expect(node.entries().get("new"), "1", "an entry that it added")

        if reader == stored.name:
            with promise(f"the {reader} node writes the fields of data/{name}/state.json"):
                written = read_json(folder / "state.json")
                same_shape({"cluster": "", "entries": {}, "members": [], "updated": 0, "version": 1}, written)
                assert written["version"] >= read_json(stored / "state.json")["version"], "it writes an earlier version"


# One folder for each version of the format.
for directory in sorted(DATA.glob("state-*/*")):
    for language in LANGUAGES:
        check_state(directory, language)

for language in LANGUAGES:
    with promise(f"the {language} node uses a key file of the first release"):
        with peer("rust", FIRST, keys=DATA / "cluster.key") as old, peer(language, NEW, seed=old.address, keys=DATA / "cluster.key") as new:
            wait_for("both are members", lambda: new.members() and old.members())

for release in RELEASES:
    for path in git("ls-tree", "-r", "--name-only", release.name, "conformance/scenarios").split():
        with promise(f"simulate replays {path} of {release.name}"):
            scenario = WORK / "scenario.toml"
            scenario.write_text(release.read(path))
            result = run([NEW.suite, "simulate", "replay", scenario], seconds=300)
            expect(result.returncode, 0, result.stdout + result.stderr)

for release in RELEASES[1:]:
    for writer, reader in zip(LANGUAGES, LANGUAGES[1:] + LANGUAGES[:1], strict=True):
        with promise(f"the {reader} node opens a state directory that the {writer} node of {release.name} wrote"):
            directory = WORK / f"state-{release.name}-{writer}"
            with peer(writer, release, "node", state_dir=directory) as old:
                old.load("key/", 100)
                old.delete("key/99")
                old.leave()
            with peer(reader, NEW, "node", state_dir=directory) as new:
                expect(new.entries(), {f"key/{number}": number for number in range(99)})

with promise("replay repeats a bundle of the first release"):
    path = {"PATH": f"{DATA}:{os.environ['PATH']}", "PYTHONPATH": str(FIRST.python)}
    result = run([NEW.suite, "replay", DATA / "bundle"], seconds=100, **path)
    contains(result.stdout + result.stderr, "the same verdict as in the bundle: fail of MGP1-JSN-004")

for name, options in (("plain", []), ("sealed", ["--key-file", DATA / "cluster.key", "--max-packet-size", 1400])):
    with promise(f"observe reads a {name} capture of the first release, and finds nothing wrong"):
        result = run([NEW.suite, "observe", *options, DATA / f"{name}.pcap"])
        expect(result.returncode, 0, result.stdout + result.stderr)
        contains(result.stdout, "| rust ", "| java ", "| python ", " datagrams in ", "no broken requirement")

with promise("observe names the broken requirement in a capture with a careless node"):
    result = run([NEW.suite, "observe", DATA / "bundle/datagrams.pcap"])
    expect(result.returncode, 1, result.stdout + result.stderr)
    contains(result.stdout, " breaks MGP1-JSN-004 (", "\n  rule      ", "\n  first     packet ", "\n  expected  ", "\n  actual    ")
