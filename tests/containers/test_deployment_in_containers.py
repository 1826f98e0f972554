"""The container recipes of docs/deploy.md and deploy/compose.yaml work as written."""

import json
import os
import re
import shutil
from pathlib import Path

import pytest
from engine import PATIENCE, Engine, manual, with_engine

from support import ROOT, require, wait_until

pytestmark = pytest.mark.privileged

IMAGE = "localhost/mumbai-gossip"
ON_HOST_NETWORK = manual("docs/deploy.md", "--network host")
WITH_PUBLISHED_PORT = f"image={IMAGE}\n" + manual("docs/deploy.md", "-p 9101:9100/udp")
PEER = "ip netns exec peer mumbai-gossip"


def prepare_host(engine: Engine, context: Path) -> None:
    """Gives this host the manual's address, and a neighbor that has the name of the manual's seed."""
    engine.build(IMAGE, context)
    engine.shell("""
        ip netns add peer
        ip link add outside type veth peer name outside netns peer
        ip address add 192.0.2.10/24 dev outside && ip link set outside up
        ip -n peer address add 192.0.2.11/24 dev outside && ip -n peer link set outside up && ip -n peer link set lo up
        printf '127.0.0.1 localhost\\n192.0.2.11 gossip.example.org\\n' >hosts && mount --bind hosts /etc/hosts
        (umask 077; mumbai-gossip keygen >cluster.key)
    """)


def start_peer(engine: Engine) -> None:
    flags = "--id peer --host 192.0.2.11 --port 9100 --key-file cluster.key --http 7100 --set from-peer=1"
    engine.start(f"{PEER} run {flags}", "peer.log")


def copy_keys(engine: Engine) -> None:
    engine.shell("\n".join(line for line in ON_HOST_NETWORK.splitlines() if line.startswith(("mkdir", "chown"))))


def start_with_key(engine: Engine, script: str, key: str) -> None:
    """Runs a recipe whose node also writes a key."""
    engine.shell(script.replace("--state-dir /state", f"--state-dir /state --set {key}=1"))


def wait_for_key_at_peer(engine: Engine, key: str) -> None:
    engine.wait_until(f"the peer has the key {key}", f"{PEER} get {key}")


def a_node_with_keys_joins_and_becomes_healthy(engine: Engine, context: Path) -> None:
    prepare_host(engine, context)
    # The manual's build needs a registry, so the image has been built with a prebuilt binary.
    engine.shell(re.sub(r"podman build .*", "", ON_HOST_NETWORK))
    engine.wait_until("the node serves HTTP", "podman exec gossip mumbai-gossip members")
    assert not engine.succeeds("podman healthcheck run gossip"), "a node without its seed is not ready"
    start_peer(engine)
    engine.wait_until("the node is healthy", "podman healthcheck run gossip")
    engine.shell("podman exec gossip mumbai-gossip get from-peer; podman exec gossip mumbai-gossip set first-key 1")
    wait_for_key_at_peer(engine, "first-key")

    # An editor replaces the file, and the peer drops the old key.
    engine.shell("""
        (umask 077; mumbai-gossip keygen >new.key)
        cp -p new.key keys/new.key && chown 65532 keys/new.key && mv keys/new.key keys/cluster.key
        mv new.key cluster.key
    """)
    engine.wait_until(
        "the node reloads its keys", "podman logs gossip 2>&1 | grep -c 'loaded encryption keys' | grep -x 2"
    )
    engine.shell("podman exec gossip mumbai-gossip set second-key 1")
    wait_for_key_at_peer(engine, "second-key")
    engine.shell("podman stop gossip")
    assert engine.shell("podman inspect --format '{{.State.ExitCode}}' gossip").strip() == "0"


def a_replaced_container_with_a_published_port_rejoins(engine: Engine, context: Path) -> None:
    prepare_host(engine, context)
    copy_keys(engine)
    start_peer(engine)
    for key in ("first", "replaced"):
        start_with_key(engine, WITH_PUBLISHED_PORT, key)
        wait_for_key_at_peer(engine, key)


def the_warning_about_a_stale_port_names_the_remedy(engine: Engine, context: Path) -> None:
    prepare_host(engine, context)
    copy_keys(engine)
    start_peer(engine)
    start_with_key(engine, WITH_PUBLISHED_PORT, "first")
    wait_for_key_at_peer(engine, "first")
    careless = re.sub(r"conntrack .*", "", WITH_PUBLISHED_PORT).replace("10.89.100.2", "10.89.100.3")
    start_with_key(engine, careless, "replaced")
    engine.wait_until(
        "the node joins or warns", f"{PEER} get replaced || podman logs gossip 2>&1 | grep 'cannot reach it'"
    )
    # A newer engine clears the entries by itself.
    if not engine.succeeds(f"{PEER} get replaced"):
        [remedy, *_] = re.findall(r"`(conntrack [^`]*)`", engine.shell("podman logs gossip"))
        engine.shell(remedy.replace("PORT", "9101"))
        wait_for_key_at_peer(engine, "replaced")


@pytest.mark.parametrize(
    "scenario",
    [
        a_node_with_keys_joins_and_becomes_healthy,
        a_replaced_container_with_a_published_port_rejoins,
        the_warning_about_a_stale_port_names_the_remedy,
    ],
)
def test_the_manuals_recipe(scenario, deployment: Path) -> None:
    require("conntrack")
    with_engine(scenario, deployment)


SERVICES = ("node-0", "node-1", "node-2")
# What a reader adds to reach the nodes from an application.
SECOND_NETWORK = {"services": {name: {"networks": {"application": {}}} for name in SERVICES[1:]}}
SECOND_NETWORK["networks"] = {"application": {}}


def container(service: str) -> str:
    return f"deploy-{service}-1"


def wait_for_cluster(engine: Engine, key: str) -> None:
    """Waits until every node is healthy, and has a new key from each of its peers."""
    for service in SERVICES:
        engine.wait_until(f"{service} is healthy", f"podman healthcheck run {container(service)}")
        engine.shell(f"podman exec {container(service)} mumbai-gossip set {key}/{service} 1")
    for service in SERVICES:
        reads = (f"podman exec {container(service)} mumbai-gossip get {key}/{writer}" for writer in SERVICES)
        engine.wait_until(f"{service} has the keys below {key}", " && ".join(reads))


def copy_compose_file_and_create_key(engine: Engine) -> None:
    """Runs the first commands of the file's comment, in a copy that keeps the key out of the checkout."""
    text = (ROOT / "deploy/compose.yaml").read_text()
    (engine.directory / "deploy").mkdir()
    (engine.directory / "deploy/compose.yaml").write_text(text)
    engine.shell("\n".join(re.findall(r"^#   (?:sudo )?(.*deploy/keys.*)", text, re.MULTILINE)))


def crash(engine: Engine, *services: str) -> None:
    """Kills these nodes at once, and waits until the engine has restarted them."""
    containers = " ".join(map(container, services))

    def processes() -> list[str]:
        return engine.shell(f"podman inspect --format '{{{{.State.Pid}}}}' {containers}").split()

    # The engine does not restart a container that it has killed itself.
    crashed = processes()
    engine.shell(f"kill -KILL {' '.join(crashed)}")
    wait_until("the engine restarts the nodes", lambda: {*crashed, "0"}.isdisjoint(processes()), PATIENCE)


def compose_survives_restarts_and_crashes(engine: Engine, context: Path) -> None:
    engine.build(IMAGE, context)
    engine.serve_docker_clients()
    os.environ["MUMBAI_GOSSIP_HTTP_TOKEN"] = engine.shell("mumbai-gossip token")
    (engine.directory / "second.json").write_text(json.dumps(SECOND_NETWORK))
    program = "docker-compose" if shutil.which("docker-compose") else "docker compose"
    copy_compose_file_and_create_key(engine)
    compose = f"{program} -f deploy/compose.yaml -f second.json"
    engine.shell(f"{compose} up --no-build --detach")
    wait_for_cluster(engine, "started")
    assert engine.shell("mumbai-gossip members --http localhost:7100").count("node-") == 3

    engine.shell(f"{compose} down && {compose} up --no-build --detach")
    wait_for_cluster(engine, "restarted")
    engine.shell(f"podman exec {container('node-2')} mumbai-gossip get started/node-0")

    crash(engine, "node-1")
    wait_for_cluster(engine, "one-crashed")
    crash(engine, *SERVICES)
    wait_for_cluster(engine, "all-crashed")

    for service in SERVICES:
        engine.shell(f"podman exec {container(service)} mumbai-gossip get one-crashed/node-1")
        log = engine.shell(f"podman logs {container(service)}")
        assert "gossip is encrypted" in log
        assert "several addresses" not in log


def test_compose_on_two_networks_survives_restarts_and_crashes(deployment: Path) -> None:
    require("openssl")
    if not shutil.which("docker-compose"):
        require("docker")
        if os.system("docker compose version >/dev/null 2>&1"):
            pytest.skip("not installed: docker compose")
    with_engine(compose_survives_restarts_and_crashes, deployment)
