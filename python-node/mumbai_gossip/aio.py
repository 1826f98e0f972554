"""The node for asyncio."""

from __future__ import annotations

import asyncio
from types import TracebackType
from typing import Any

from ._api.node import ProductionGossipProtocol
from ._api.status import EntryStatus, MemberStatus
from ._api.subscription import Subscription
from .events import EntryChanged, MemberChanged


class AsyncNode:
    """A node whose methods never block the event loop. Also an async context manager.

    The methods do the same, and raise the same errors, as those of `ProductionGossipProtocol`.
    """

    def __init__(self, node: ProductionGossipProtocol) -> None:
        """`node` may be running. Its other methods, such as `metrics`, stay available as `node`."""
        self.node = node

    async def start(self) -> None:
        """Starts the node."""
        await asyncio.to_thread(self.node.start)

    async def stop(self) -> None:
        """Leaves the cluster."""
        await asyncio.to_thread(self.node.stop)

    async def wait_until_loaded(self, timeout: float = 5.0) -> bool:
        """Waits until readers see all entries of the cluster, for at most `timeout` seconds."""
        return await asyncio.to_thread(self.node.wait_until_loaded, timeout)

    async def set_local_data(self, key: str, value: Any) -> None:
        """Writes a JSON value for all nodes."""
        await asyncio.to_thread(self.node.set_local_data, key, value)

    async def register(self, key: str, value: Any) -> None:
        """Writes a value that others see only while this node is a live member."""
        await asyncio.to_thread(self.node.register, key, value)

    async def delete_local_data(self, key: str) -> None:
        """Deletes a key for all nodes."""
        await asyncio.to_thread(self.node.delete_local_data, key)

    def get_cluster_data(self, key: str) -> Any:
        """A copy of the value of a key, from any node; None if there is no such key."""
        return self.node.get_cluster_data(key)

    async def entries(self, prefix: str = "") -> dict[str, EntryStatus]:
        """The entries of all keys that begin with `prefix`."""
        return await asyncio.to_thread(self.node.entries, prefix)

    async def members(self) -> list[MemberStatus]:
        """All members but this node."""
        return await asyncio.to_thread(self.node.members)

    def watch_keys(self, prefix: str = "") -> Subscription[EntryChanged]:
        """The changes of all keys that begin with `prefix`, for `async for`."""
        return self.node.watch_keys(prefix)

    def watch_members(self) -> Subscription[MemberChanged]:
        """The changes of the states of members, for `async for`."""
        return self.node.watch_members()

    async def __aenter__(self) -> AsyncNode:
        await self.start()
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.stop()
