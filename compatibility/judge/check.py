"""Lets each release's suite check the new nodes over UDP. Every test case that it has must still pass."""

import json
import shlex
import tomllib

from promises import LANGUAGES, WORK, broken, command, held, promise, read_json, run
from releases import NEW, RELEASES


def verdicts(release, file, *cases):
    """What the release's suite says about all cases, or about some."""
    report = WORK / f"{file.stem}.json"
    report.unlink(missing_ok=True)
    chosen = [part for case in cases for part in ("--case", case)]
    result = run([release.suite, "run", "--impl", file, "--json", report, *chosen], seconds=600)
    assert report.exists(), result.stderr
    return {it["case"]: it for it in read_json(report)["outcomes"]}


def implementation_file(release, language):
    """The release's own flags and profiles, with the binary of this checkout."""
    released = tomllib.loads(release.read(f"implementations/{language}.toml"))
    flags = released["wire"].split(" run ", 1)[1]
    file = WORK / f"{release.name}-{language}.toml"
    file.write_text(f"""name = "{language}"
profiles = {json.dumps(released["profiles"])}
wire = {json.dumps(f"{shlex.join(command(language))} run {flags}")}
[environment]
PYTHONPATH = {json.dumps(str(NEW.python))}
""")
    return file


def judge(release, language):
    file = implementation_file(release, language)
    rows = (line.split() for line in run([release.suite, "list"]).stdout.splitlines())
    cases = [row[0] for row in rows if row[1:2] == ["wire"]]
    assert cases, "the suite lists its cases over UDP"
    found = verdicts(release, file)
    # Many cases run at once, so other work on the machine can disturb one. Alone, it must pass.
    if repeated := [case for case in cases if found.get(case, {}).get("verdict") != "pass"]:
        found |= verdicts(release, file, *repeated)
    for case in cases:
        outcome = found.get(case, {"verdict": "missing"})
        if outcome["verdict"] == "pass":
            held(f"{release.name}: {language}: {case}")
        else:
            why = f"{outcome['verdict']}: {outcome.get('reason') or outcome.get('expected')}; actual {outcome.get('actual')}"
            broken(f"{release.name}: {language}: {case}", why)


for release in RELEASES:
    for language in LANGUAGES:
        with promise(f"{release.name}: {language}: the suite checks the node"):
            judge(release, language)
