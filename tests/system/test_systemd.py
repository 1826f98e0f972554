"""Runs the unit in deploy/systemd under a real systemd, which systemd.sh boots in namespaces of its own."""

import subprocess
from pathlib import Path

import pytest

from support import NODE, built, require, require_root


@pytest.mark.privileged
def test_systemd_starts_restarts_and_stops_the_service():
    require("systemd-analyze", "systemctl", "unshare", "findmnt", "ip")
    require_root()
    if subprocess.run(["findmnt", "--types", "cgroup2"], capture_output=True, check=False).returncode:
        pytest.skip("needs cgroup version 2")
    subprocess.run([Path(__file__).with_name("systemd.sh"), built(NODE)], check=True, timeout=300)
