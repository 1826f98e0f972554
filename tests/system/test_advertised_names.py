"""Every node warns at its start if the name that it advertises has several addresses."""

import subprocess

import pytest

from support import LANGUAGES, node_commands, run, wait_until
from support.namespaces import run_isolated

HOSTS = """
10.1.0.2 two
10.2.0.2 two
10.1.0.2 one
10.1.0.2 one
fd00::2 one
"""
COMMON_FLAGS = ("--id=a", "--allow-unencrypted")
WARNING = "`two` has several addresses"


def check_names(node, directory):
    for address in ("10.1.0.2/24", "10.2.0.2/24"):
        run("ip", "address", "add", address, "dev", "lo")
    for name, text in {"hosts": HOSTS, "host.conf": "multi on\n"}.items():
        (directory / name).write_text(text)
        run("mount", "--bind", directory / name, f"/etc/{name}")

    def warnings(*flags):
        log = run(*node, "validate", *COMMON_FLAGS, *flags).stderr
        return [line for line in log.splitlines() if "several" in line]

    for flags in (["--host=0.0.0.0", "--advertise=two"], ["--advertise=two:9100"], ["--host=two"]):
        [warning] = warnings(*flags)
        assert all(part in warning for part in (WARNING, "10.1.0.2", "10.2.0.2")), warning
    # A node always prefers IPv4, so an additional IPv6 address is not ambiguous.
    for flags in (["--host=one"], ["--host=two", "--advertise=10.2.0.2"]):
        assert warnings(*flags) == [], flags

    log = directory / "log"
    with log.open("w") as file:
        subprocess.Popen([*node, "run", *COMMON_FLAGS, "--host=0.0.0.0", "--advertise=two"], stderr=file)
    wait_until("the running node warns", lambda: WARNING in log.read_text())


@pytest.mark.privileged
@pytest.mark.parametrize("language", LANGUAGES)
def test_a_name_with_two_addresses_causes_a_warning(language, tmp_path):
    run_isolated(check_names, node_commands()[language], tmp_path)
