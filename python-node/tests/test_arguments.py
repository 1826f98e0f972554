"""Arguments, parameters and the errors that they cause.

`Parameters` has its timeouts and intervals in milliseconds, whereas `node.config` has them in seconds.
"""

import copy
import errno
import inspect
import json
import pickle
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from mumbai_gossip import (
    ConfigError,
    GossipError,
    NodeStopped,
    Parameters,
    ProductionGossipProtocol,
    Refused,
    StartError,
    StopError,
)
from mumbai_gossip.aio import AsyncNode


def new_node(**options: Any) -> ProductionGossipProtocol:
    return ProductionGossipProtocol(**{"node_id": "a", "host": "127.0.0.1", "port": 0, **options})


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"port": "9100"}, "port must be an int, not '9100'"),
        ({"port": 2**32}, "port must be 0 to 65535"),
        ({"host": None}, "host must be a str"),
        ({"initial_nodes": "127.0.0.1:9100"}, "initial_nodes must be a list"),
        ({"initial_nodes": ("127.0.0.1", 9100)}, "a seed must be a .host, port. pair"),
        ({"initial_nodes": [("127.0.0.1", "9100")]}, "the port of a seed must be an int"),
        ({"advertise": ("127.0.0.1",)}, "advertise must be a"),
        ({"metadata": {"k": b""}}, "invalid metadata: bytes is not JSON serializable"),
        ({"parameters": {"fanout": 2}}, "parameters must be a Parameters"),
        ({"parameters": Parameters()._replace(failure_timeout=30)}, "failure_timeout must be greater"),
        ({"host": ""}, "host must be one host name or IP address, not ''"),
        ({"initial_nodes": ["a,b:9100"]}, "the host of a seed must be one host name"),
        ({"initial_nodes": [("udp://a", 9100)]}, "the host of a seed must be one host name"),
        ({"initial_nodes": [("127.0.0.1", 0)]}, "the seed 127.0.0.1:0 needs the port"),
        ({"allow_unencrypted": "false"}, "allow_unencrypted must be True or False"),
        ({"legacy": "false"}, "legacy must be True or False"),
        ({"state_dir": ""}, "state_dir must not be empty"),
        ({"metadata": {"ns": 2.0**60}}, "invalid metadata: the float"),
        ({"state_dir": 3}, "state_dir must be a str or a Path"),
    ],
)
def test_the_constructor_names_a_malformed_argument(options: dict[str, Any], message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        new_node(**options)


def test_all_exceptions_share_a_base_class() -> None:
    for kind in (ConfigError, NodeStopped, Refused, StartError, StopError):
        assert issubclass(kind, GossipError)


def test_a_start_error_keeps_its_cause(tmp_path: Path) -> None:
    (tmp_path / "state.json").mkdir()
    with new_node() as first:
        for options, number in (({"port": first.port}, errno.EADDRINUSE), ({"state_dir": tmp_path}, errno.EISDIR)):
            with pytest.raises(StartError) as error:
                new_node(**options).start()
            assert isinstance(error.value.__cause__, OSError)
            assert error.value.errno == error.value.__cause__.errno == number


def test_relative_paths_survive_a_change_of_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    pytest.importorskip("cryptography")
    (tmp_path / "work").mkdir()
    (tmp_path / "keys").write_text("1f" * 32)
    monkeypatch.chdir(tmp_path)

    node = new_node(state_dir="state", key_file=Path("keys"))
    with node:
        monkeypatch.chdir("work")
        node.set_local_data("first run", 1)

    with node:
        node.set_local_data("second run", 2)

    with new_node(state_dir=tmp_path / "state") as restored:
        assert sorted(restored.entries()) == ["first run", "second run"]


@pytest.mark.parametrize("clone", [copy.copy, copy.deepcopy, lambda value: pickle.loads(pickle.dumps(value))])
def test_parameters_can_be_copied(clone: Callable[[Parameters], Parameters]) -> None:
    cloned = clone(Parameters(gossip_interval=500))
    assert type(cloned) is Parameters
    assert cloned == Parameters(gossip_interval=500)


def test_parameter_errors_name_the_keyword() -> None:
    with pytest.raises(ConfigError, match=r"^gossip_interval must be at least 20, not 1$"):
        Parameters(gossip_interval=1)
    with pytest.raises(ConfigError, match="no parameter gosip_interval"):
        # mypy reports an unused comment here if it accepts the misspelled name.
        Parameters(gosip_interval=500)  # type: ignore[call-arg]


def test_the_signature_of_parameters_lists_the_fields() -> None:
    assert tuple(inspect.signature(Parameters).parameters) == Parameters._fields


def test_assignments_to_config_take_effect_in_any_order() -> None:
    node = new_node()
    node.config["suspect_timeout"] = 10.0
    node.config.update(failure_timeout=30.0)

    with node:
        assert node.parameters.suspect_timeout == 10_000
        assert node.parameters.failure_timeout == 30_000
        assert json.loads(json.dumps(node.config))["failure_timeout"] == 30.0


@pytest.mark.parametrize(
    ("name", "value", "message"),
    [
        ("failure_timout", 30, r"there is no config\['failure_timout'\]"),
        ("failure_timeout", "30", "must be a number"),
        ("fanout", -1, "must be a number"),
        ("fanout", True, "must be a number"),
        ("fanout", 2.5, "must be a whole number"),
        ("suspect_timeout", 10, "failure_timeout must be greater than suspect_timeout"),
    ],
)
def test_a_node_does_not_start_with_an_invalid_item_in_config(name: str, value: Any, message: str) -> None:
    node = new_node()
    node.config[name] = value
    with pytest.raises(ConfigError, match=message):
        node.start()
    assert not node.running


def test_config_takes_the_items_of_the_published_class() -> None:
    node = new_node()
    node.config.update(gossip_interval=3, suspect_timeout=10, failure_timeout=20, max_message_history=500)
    with node:
        assert node.parameters.gossip_interval == 3000


def test_a_running_node_keeps_its_parameters() -> None:
    with new_node() as node:
        node.config["fanout"] = 5
        assert node.parameters == Parameters()
    with node:
        assert node.parameters == Parameters(fanout=5)


def test_parameters_can_be_replaced_one_at_a_time() -> None:
    parameters = Parameters()._replace(suspect_timeout=10_000)._replace(failure_timeout=20_000)
    with new_node(parameters=parameters) as node:
        assert node.parameters == parameters


def test_an_advertised_port_of_none_stands_for_the_listen_port() -> None:
    with new_node(advertise=("127.0.0.1", None)) as node, new_node(node_id="b", initial_nodes=[node.address]) as peer:
        assert peer.wait_until_loaded(30)
        assert [member.address for member in peer.members()] == [node.address]


def test_the_constructor_copies_the_metadata() -> None:
    fields: dict[str, Any] = {"zone": "a"}
    node = new_node(metadata=fields)
    fields.update(zone="b", http=80)

    with node, new_node(node_id="b", initial_nodes=[node.address]) as peer:
        assert peer.wait_until_loaded(30)
        assert peer.members()[0].metadata == {"zone": "a"}


@pytest.mark.parametrize("timeout", [float("inf"), 10**400, timedelta.max, -1], ids=["inf", "huge", "max", "negative"])
def test_extreme_timeouts_saturate(timeout: Any) -> None:
    with new_node() as node:
        assert node.wait_until_loaded(timeout)
        node.stop(timeout)


@pytest.mark.parametrize("kind", [ProductionGossipProtocol, AsyncNode])
def test_the_default_wait_outlasts_the_search_for_silent_members(kind: Any) -> None:
    assert inspect.signature(kind.wait_until_loaded).parameters["timeout"].default == 60


def test_the_longest_intervals_do_not_overflow(caplog: pytest.LogCaptureFixture) -> None:
    times = dict.fromkeys(("failure_timeout", "verify_timeout", "reconnect_interval", "sync_interval"), 2**52)
    with new_node(parameters=Parameters(gossip_interval=2**50, suspect_timeout=2**51, **times)) as node:
        assert node.wait_until_loaded()
    assert "unexpected error" not in caplog.text


def test_a_full_store_is_explained_with_the_library_s_option(caplog: pytest.LogCaptureFixture) -> None:
    with new_node(parameters=Parameters(max_entries=1)) as node:
        node.set_local_data("a", 1)
        with pytest.raises(Refused, match=r"^cannot store 'b': the store is full; .* raise max_entries"):
            node.set_local_data("b", 1)
    assert "--" not in caplog.text, "the library must not suggest a flag such as --max-entries"
