"""Encodes this node's messages, and queues their datagrams for the runtime."""

from typing import Any

from .._time import Wall
from .._wire.message import MAX_TEXT, Message, encode
from .config import Config


class Outbox:
    """The datagrams that the runtime has yet to send."""

    def __init__(self, config: Config, updated: Wall, run_token: str) -> None:
        """`run_token` is the random `run` field of every message (MGP1-NET-001)."""
        self._config = config
        self._updated = updated
        self._run_token = run_token
        self._queue: list[tuple[str, bytes]] = []

    @property
    def max_text(self) -> int:
        """The longest text of a message with entries. A node that encrypts must not compress it (MGP1-SEA-002)."""
        return MAX_TEXT if self._config.keyring is None else min(MAX_TEXT, self._config.parameters.packet_size)

    def encode(self, wall: Wall, type: str, **data: Any) -> bytes | None:
        """Returns the datagram of a message, or None if the message does not fit into one."""
        me = self._config
        if type == "PONG":
            data["lease"] = me.lease
        message = Message(type, me.node_id, me.address, self._updated, wall, me.cluster, run=self._run_token, **data)
        limits = me.parameters.packet_size, me.parameters.compression_threshold
        return encode(message, *limits) if me.keyring is None else me.keyring.encode(message, int(wall), *limits)

    def push(self, to: str, datagram: bytes) -> None:
        """Queues a datagram."""
        self._queue.append((to, datagram))

    def take(self) -> list[tuple[str, bytes]]:
        """Returns the addresses and datagrams since the last call."""
        queue, self._queue = self._queue, []
        return queue
