"""Beyond loopback, a node needs an encryption key or an explicit opt-out. These tests bind no such address."""

import json
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from process import run

from mumbai_gossip import ConfigError, ProductionGossipProtocol, StartError

EXPOSED = ["--id=a", "--host=0.0.0.0", "--advertise=192.0.2.1"]


def reaches_the_bind(host: str, **options: Any) -> bool:
    node = ProductionGossipProtocol("a", host, 0, **options)
    with mock.patch("mumbai_gossip._api.startup.Sockets", side_effect=OSError) as bind:
        with pytest.raises((StartError, ConfigError)):
            node.start()
        return bind.called


@pytest.mark.parametrize("host", ["127.0.0.1", "127.8.9.10", "localhost", "::1", "[::1]", "::ffff:127.0.0.1"])
def test_loopback_needs_no_key(host: str) -> None:
    assert reaches_the_bind(host)
    assert reaches_the_bind(host, advertise="192.0.2.1:9100")
    assert reaches_the_bind(host, allow_unencrypted=True)


@pytest.mark.parametrize("host", ["0.0.0.0", "0", "::", "192.0.2.1", "::ffff:192.0.2.1", "2001:db8::1"])
def test_other_addresses_need_a_key_or_the_opt_out(host: str) -> None:
    assert not reaches_the_bind(host, advertise="127.0.0.1:9100")
    assert reaches_the_bind(host, allow_unencrypted=True)
    assert reaches_the_bind(host, key_file="cluster.key")
    assert reaches_the_bind(host, key_file="cluster.key", plain="send")


def test_the_resolved_address_counts_and_the_error_offers_a_key_first() -> None:
    node = ProductionGossipProtocol("a", "localhost", 0)
    message = r"cannot listen on 192\.0\.2\.1 without an encryption key.*keygen.*key_file.*allow_unencrypted=True"
    resolved = mock.patch("mumbai_gossip._runtime.seeds.find_addresses", return_value=["192.0.2.1:0"])
    with resolved, pytest.raises(ConfigError, match=message):
        node.start()


@pytest.mark.parametrize("command", ["run", "validate"])
def test_the_commands_refuse_an_exposed_node(command: str) -> None:
    got = run(command, *EXPOSED)
    assert got.returncode == 2
    assert got.stderr == (
        "mumbai-gossip: cannot listen on 0.0.0.0 without an encryption key, because anyone who can reach it could "
        "read and write the store; create a key with `mumbai-gossip keygen` and pass it with --key-file, "
        "or pass --allow-unencrypted on a trusted network\n"
    )


def test_the_opt_out_is_a_flag_and_a_setting_of_the_file(tmp_path: Path) -> None:
    (tmp_path / "node.toml").write_text("allow_unencrypted = true")
    for opt_out in ("--allow-unencrypted", f"--config={tmp_path / 'node.toml'}"):
        assert json.loads(run("validate", *EXPOSED, opt_out).stdout)["allow_unencrypted"] is True
