"""Reads the test cases of a version of the suite, and their history."""

import re
import tomllib
from typing import Any

from support import run
from support.releases import RELEASES, Version

HISTORY = "conformance/case-history.toml"


def revisions(version: Version) -> list[dict[str, Any]]:
    return list(tomllib.loads(version.read(HISTORY))["revisions"])


def revision_of(version: Version) -> int:
    """The releases that are older than the history are its first revisions."""
    if (version.source / HISTORY).exists():
        return int(revisions(version)[-1]["revision"])
    return [release.source for release in RELEASES].index(version.source) + 1


def case_kinds(version: Version) -> dict[str, str]:
    """Leaves out the timelines over UDP, which share the history of their timelines."""
    listed = re.findall(r"^(MGP1-\S+) +(\w+)", run(version.suite, "list").stdout, re.MULTILINE)
    return {case: kind for case, kind in listed if not case.endswith("/over-udp")}
