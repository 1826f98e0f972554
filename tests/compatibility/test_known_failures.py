"""A file of known failures keeps its exit status when the suite is upgraded and the node is not."""

import json
import re
import shutil
import sys
import tomllib

import pytest

from support import SUITE, run
from support.case_history import case_kinds, revision_of
from support.releases import CHECKOUT

SEQUENCES = "MGP1-ERR-004/sequences-1"
# Bugs that fit the Python node of every release, by the requirement that each violates. Each has a pattern for
# its file, the text to replace, and the replacement.
BUGS = {
    "MGP1-STO-006": ("*.py", "return self.text != other.text and self.digest > other.digest", "return False"),
    "MGP1-SYN-001": ("sync.py", '[""]', '["0"]'),
    "MGP1-LIV-009": ("members.py", "silence > limits.failure_timeout or", "silence > limits.failure_timeout + 1000 or"),
}


@pytest.mark.parametrize("requirement", BUGS)
def test_the_failures_that_a_release_recorded_are_still_known(release, requirement, tmp_path):
    shutil.copytree(release.source / "python-node/mumbai_gossip", tmp_path / "mumbai_gossip")
    shutil.copy(release.source / "python-node/adapter.py", tmp_path)
    files, old, new = BUGS[requirement]
    [source] = [file for file in tmp_path.rglob(files) if old in file.read_text()]
    source.write_text(source.read_text().replace(old, new))
    released = tomllib.loads(release.read("implementations/python.toml"))
    fields = {
        "name": "faulty",
        "profiles": released["profiles"],
        "adapter": f"{sys.executable} adapter.py",
    }
    # The UDP cases of MGP1-SYN-001 wait in real time for exchanges, and so do those of MGP1-LIV-009.
    if requirement == "MGP1-STO-006":
        fields["wire"] = f"{sys.executable} -m mumbai_gossip run {released['wire'].split(' run ', 1)[1]}"
    file = tmp_path / "node.toml"
    head = "".join(f"{name} = {json.dumps(value)}\n" for name, value in fields.items())
    file.write_text(head)
    options = ["run", "--impl", file, "--case", requirement]
    # The releases blame a late DEAD on the rules of the cases that rely on it.
    if requirement == "MGP1-LIV-009":
        options += ["--case", "MGP1-LIV-003/dead", "--case", "MGP1-LIV-016/removed"]
    # One bug often fails several checks of the model, and the releases record those findings differently.
    if requirement == "MGP1-STO-006" and SEQUENCES in case_kinds(release):
        options += ["--case", SEQUENCES, "--case-timeout", 600]

    run(release.suite, *options, "--write-known-failures", file, status=None)
    assert tomllib.loads(file.read_text())["known_failures"]
    assert re.search(r"[1-9]\d* known failure", run(SUITE, *options).stdout)

    run(SUITE, *options, "--write-known-failures", file)
    assert {entry["revision"] for entry in tomllib.loads(file.read_text())["known_failures"]} == {revision_of(CHECKOUT)}
    assert re.search(r"[1-9]\d* known failure", run(SUITE, *options).stdout)
