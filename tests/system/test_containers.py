"""Runs `register`, `follow` and `watch` in the conditions of a container: as PID 1, and with unusual mounts."""

import os
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from support import NODE, PATIENCE, built, get, require, wait_until
from support.namespaces import run_isolated
from support.site import Site

AS_PID_1 = ["unshare", "--pid", "--fork", "--kill-child", "--mount-proc"]


def start_agent(site: Site, host: str = "127.0.0.1", service: str = "a:1") -> None:
    site.start("agent", site.node, "run", "--id=a", f"--http={host}:7100", f"--set=api/1={service}")
    wait_until("the agent is ready", lambda: get(f"http://{host}:7100/ready"))


def follow(site: Site, output: str, *options: str) -> list[str]:
    (site.directory / "template").write_text("{{ addresses | join(' ') }}")
    return [site.node, "follow", "api/", "--template=template", f"--output={output}", *options]


def until_file_is(path: Path, text: str) -> None:
    wait_until(f"{path.name} is {text}", lambda: path.read_text() == text)


def pid_1_exits_on_sigterm(site: Site) -> None:
    start_agent(site)
    site.start("follow", *AS_PID_1, *follow(site, "list"))
    site.start("watch", *AS_PID_1, site.node, "watch")
    until_file_is(site.directory / "list", "a:1")
    wait_until("`watch` prints", lambda: "a:1" in (site.directory / "watch.log").read_text())
    for name in ("follow", "watch"):
        subprocess.run(
            ["kill", *subprocess.check_output(["pgrep", "-P", str(site.processes[name].pid)]).split()], check=True
        )
        assert site.processes[name].wait(PATIENCE) == 143


def pid_1_reaps_orphans_and_exits_like_the_service(site: Site) -> None:
    service = "orphan=$(sleep 0.1 >/dev/null & echo $!); while test -e /proc/$orphan; do sleep 0.1; done; exit 7"
    site.start("register", *AS_PID_1, site.node, "register", "k", "a:1", "--no-check", "--", "sh", "-c", service)
    assert site.processes["register"].wait(PATIENCE) == 7


def a_mounted_file_is_written_in_place(site: Site) -> None:
    start_agent(site)
    for name in ("outside", "inside"):
        (site.directory / name).touch()
    subprocess.run(["mount", "--bind", "outside", "inside"], cwd=site.directory, check=True)
    site.start("follow", *follow(site, "inside"))
    until_file_is(site.directory / "outside", "a:1")


def a_full_disk_only_delays_the_file(site: Site) -> None:
    start_agent(site)
    disk = site.directory / "disk"
    disk.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=64k", "none", disk], check=True)
    (disk / "filler").write_bytes(bytes(64 * 1024))
    site.start("follow", *follow(site, "disk/list"))
    wait_until("`follow` reports it", lambda: "No space left" in (site.directory / "follow.log").read_text())
    (disk / "filler").unlink()
    until_file_is(disk / "list", "a:1")


def the_agents_name_is_resolved_again(site: Site) -> None:
    hosts = site.directory / "hosts"
    hosts.write_text("127.0.0.2 agent.test\n")
    subprocess.run(["mount", "--bind", hosts, "/etc/hosts"], check=True)
    start_agent(site, "127.0.0.2")
    site.start("follow", *follow(site, "list", "--http=agent.test:7100", "--host-header=localhost"))
    until_file_is(site.directory / "list", "a:1")
    site.stop("agent")
    hosts.write_text("127.0.0.3 agent.test\n")
    start_agent(site, "127.0.0.3", "b:1")
    until_file_is(site.directory / "list", "b:1")


def on_site(scenario: Callable[[Site], None], node: str, directory: Path) -> None:
    scenario(Site(node, directory))


@pytest.mark.privileged
@pytest.mark.parametrize(
    "scenario",
    [
        pid_1_exits_on_sigterm,
        pid_1_reaps_orphans_and_exits_like_the_service,
        a_mounted_file_is_written_in_place,
        a_full_disk_only_delays_the_file,
        the_agents_name_is_resolved_again,
    ],
)
def test_client_commands_work_in_the_conditions_of_a_container(
    scenario: Callable[[Site], None], tmp_path: Path
) -> None:
    require("pgrep")
    run_isolated(on_site, scenario, built(NODE), tmp_path)


def test_the_output_keeps_its_acl(site: Site) -> None:
    require("setfacl", "getfacl")
    site.start("agent", site.node, "run", "--id=a", f"--http={site.agents[0][1]}", "--set=api/1=a:1")
    output = site.directory / "list"
    output.touch(0o600)
    if subprocess.run(["setfacl", "-m", f"u:{os.getuid()}:r", output], check=False).returncode:
        pytest.skip("the file system has no ACLs")
    before = subprocess.check_output(["getfacl", "-p", output])
    site.start("follow", *follow(site, "list", f"--http={site.agents[0][1]}"))
    until_file_is(output, "a:1")
    assert subprocess.check_output(["getfacl", "-p", output]) == before
