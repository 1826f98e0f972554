"""Subscriptions, and their independence of each other."""

import asyncio
import functools
import threading
from collections.abc import Iterator
from typing import Any

import pytest
from support import eventually

from mumbai_gossip import EntryChanged, EntryUpdate, NodeStopped, ProductionGossipProtocol
from mumbai_gossip.events import Restarted, Synchronized


@pytest.fixture
def node() -> Iterator[ProductionGossipProtocol]:
    with ProductionGossipProtocol("a", "127.0.0.1", 0) as node:
        yield node


async def async_listener(_event: object) -> None:
    pass


def test_an_invalid_prefix_is_refused_and_affects_no_other_subscription(node: ProductionGossipProtocol) -> None:
    changes = node.watch_keys()
    for method in (node.watch_keys, node.watch_entries, node.entries):
        with pytest.raises(TypeError, match="prefix must be a str, not None"):
            method(None)  # type: ignore[arg-type]

    node.set_local_data("k", 1)
    assert changes.get(0) == EntryChanged("k", None, 1, deleted=False)


@pytest.mark.parametrize("listener", [async_listener, functools.partial(async_listener), 5])
def test_a_listener_that_would_never_run_is_refused(node: ProductionGossipProtocol, listener: Any) -> None:
    with pytest.raises(TypeError, match="listener"):
        node.watch_keys().call(listener)
    with pytest.raises(TypeError, match="on_event"):
        ProductionGossipProtocol("b", "127.0.0.1", 0, on_event=listener)


def test_a_listener_that_returns_a_coroutine_is_reported(
    node: ProductionGossipProtocol, caplog: pytest.LogCaptureFixture
) -> None:
    node.watch_keys().call(lambda event: async_listener([event]))
    node.set_local_data("k", 1)
    eventually(lambda: "returned a coroutine" in caplog.text, "an error is logged")


def test_cancelling_one_consumer_does_not_cancel_another(node: ProductionGossipProtocol) -> None:
    async def consume() -> object:
        changes = node.watch_keys()
        first = asyncio.create_task(changes.__anext__())
        second = asyncio.create_task(changes.__anext__())
        await asyncio.sleep(0)

        first.cancel()
        await asyncio.wait([first])
        node.set_local_data("job", 1)
        return await asyncio.wait_for(second, 30)

    assert asyncio.run(consume()) == EntryChanged("job", None, 1, deleted=False)


def test_stopping_a_node_that_never_ran_keeps_its_subscriptions() -> None:
    node = ProductionGossipProtocol("a", "127.0.0.1", 0)
    changes = node.watch_keys()
    node.stop()
    with node:
        node.set_local_data("k", 1)
    assert list(changes) == [EntryChanged("k", None, 1, deleted=False)]


def test_get_has_a_timeout_and_with_closes_the_subscription(node: ProductionGossipProtocol) -> None:
    with node.watch_keys() as changes, pytest.raises(TimeoutError):
        changes.get(0.01)
    node.set_local_data("k", 1)
    with pytest.raises(NodeStopped):
        changes.get()


def test_get_without_a_timeout_keeps_waiting(node: ProductionGossipProtocol, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("mumbai_gossip._api.subscription._IDLE_SECONDS", 0.001)
    changes = node.watch_keys()
    threading.Timer(0.1, node.set_local_data, ["k", 1]).start()
    assert changes.get() == EntryChanged("k", None, 1, deleted=False)


def test_watch_entries_names_the_writer(node: ProductionGossipProtocol) -> None:
    updates = node.watch_entries("k")
    node.set_local_data("other", 1)
    node.set_local_data("k", 1)
    entry = node.entries()["k"]
    node.delete_local_data("k")

    assert entry.source_node == "a"
    assert [updates.get(0), updates.get(0)] == [EntryUpdate(key="k", entry=entry), EntryUpdate(key="k", entry=None)]


def test_watch_members_reports_restarts_only_on_request(node: ProductionGossipProtocol) -> None:
    plain = node.watch_members()
    with_restarts = node.watch_members(restarts=True)
    with ProductionGossipProtocol("b", "127.0.0.1", 0, [node.address]) as b:
        eventually(node.members, "b is a member")

        b.kill()
        b.start()
        while (event := with_restarts.get(30)) != Restarted("b", b.address):
            assert event == plain.get(0)

    plain.close()
    assert not any(isinstance(event, Restarted) for event in plain)


def test_every_event_is_truthy() -> None:
    assert bool(Synchronized())
