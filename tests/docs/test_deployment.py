"""The manual's commands agree with the files in deploy/, and with the node."""

import json
import re

import pytest

from support import NODE, ROOT, built, run

UNIT = (ROOT / "deploy/systemd/mumbai-gossip.service").read_text()


def command(page, start):
    """The first command on a page that starts with these words."""
    text = (ROOT / page).read_text().replace("\\\n", "")
    return next(line for line in text.splitlines() if line.startswith(start))


def flags(line):
    return dict(re.findall(r"(--[a-z-]+)[ =](\S+)", line))


def test_the_example_of_validate_has_the_settings_of_the_systemd_unit():
    unit = dict(re.findall(r"^(\w+)=(.*)", UNIT, re.MULTILINE))
    name, source = unit["LoadCredential"].split(":")
    start = unit["ExecStart"].replace("${CREDENTIALS_DIRECTORY}/" + name, source)
    start = start.replace("${STATE_DIRECTORY}", "/var/lib/" + unit["StateDirectory"])
    expected = {"--id": unit["Environment"].removeprefix("MUMBAI_GOSSIP_ID="), **flags(start)}
    assert flags(command("docs/cli.md", "mumbai-gossip validate")) == expected


def test_a_container_gets_as_much_time_to_stop_as_the_systemd_unit():
    seconds = flags(command("docs/deploy.md", "podman run --network"))["--stop-timeout"]
    assert f"\nTimeoutStopSec={seconds}\n" in UNIT


def test_the_unit_and_the_manifest_have_the_stop_timeout_that_the_manual_recommends():
    page = (ROOT / "docs/stopping.md").read_text()
    [seconds] = re.findall(r"stop timeout to (\d+) seconds plus `--http-drain`", page)
    manifest = (ROOT / "deploy/kubernetes/mumbai-gossip.yaml").read_text()
    [drain] = re.findall(r"--http-drain=(\d+)", manifest)

    assert f"\nTimeoutStopSec={seconds}\n" in UNIT
    assert f" terminationGracePeriodSeconds: {int(seconds) + int(drain)}\n" in manifest


@pytest.mark.binaries
def test_the_timeouts_against_flapping_are_valid_and_agree_with_the_java_readme():
    [options] = re.findall(r"`(--suspect-timeout-ms .+?)`", (ROOT / "docs/troubleshooting.md").read_text())
    settings = json.loads(run(built(NODE), "validate", "--id=a", *options.split()).stdout)

    java_page = (ROOT / "java-node/README.md").read_text()
    seconds = re.findall(r"FAILURE_TIMEOUT, Duration.ofSeconds\((\d+)\)", java_page)[0]
    assert settings["failure_timeout_ms"] == 1_000 * int(seconds)
