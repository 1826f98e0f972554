"""Nodes were written from the released requirements, so their ids, profiles and keywords never change."""

import re

from promises import broken, held
from releases import FIRST, RELEASES, ROOT, git

REQUIREMENT = re.compile(r"^- \*\*(MGP1-[A-Z]+-\d+)\*\* \(([\w-]+)\).*?\b(MUST NOT|MUST|SHOULD NOT|SHOULD|MAY)\b.*$", re.M)


def requirements(text):
    return {match[1]: match for match in REQUIREMENT.finditer(text)}


now = requirements("\n".join(chapter.read_text() for chapter in (ROOT / "spec/v1").glob("*.md")))
for release in RELEASES:
    text = git("grep", "-h", r"^- \*\*MGP1-", release.name, "--", "spec/v1")
    assert len(requirements(text)) == len(text.splitlines()), "every requirement line is understood"
    for id, was in requirements(text).items():
        if id not in now:
            broken(f"{release.name}: {id}", "it is gone")
        # The requirements of version 1.0 stay word for word. The suite's tests guard the wording of version 1.1.
        elif now[id][0] == was[0] if release == FIRST else now[id].groups() == was.groups():
            held(f"{release.name}: {id}")
        else:
            broken(f"{release.name}: {id}", f"it is now {now[id][0]}")
