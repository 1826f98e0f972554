"""The configuration of a node."""

from collections.abc import Iterable
from typing import Any

from .._time import Millis
from .._wire.identifiers import host_of, is_address, is_cluster, is_id, is_integer
from .._wire.json_text import NOT_JSON, Object, canonical, changed_integer, parse
from .._wire.message import MAX_METADATA
from ..errors import Rejected
from ..parameters import ConfigError, Parameters
lazy from .._wire.sealed import Keyring


class Config:
    """The configuration of a node; raises ConfigError for what other nodes would reject."""

    def __init__(
        self,
        node_id: str,
        address: str,
        *,
        cluster: str = "",
        metadata: Object | None = None,
        seeds: Iterable[str] | None = (),
        legacy: bool = False,
        parameters: Parameters | None = None,
        keyring: Keyring | None = None,
        lease: Millis = 0,
    ) -> None:
        """`seeds` is None if they follow by `Machine.set_seeds`.

        `legacy` also accepts the two formats that were published before version 1.

        With a `keyring`, the node seals its datagrams.

        With a `lease`, the node's registrations outlive it by that time (chapter 18).
        """
        if not is_id(node_id):
            raise ConfigError(f"node id {node_id!r} is not 1 to 64 characters of A-Z a-z 0-9 . _ : -")
        if not is_address(address):
            raise ConfigError(f"peers cannot reach {host_of(address)}; advertise an address that they can reach")
        if not is_cluster(cluster):
            raise ConfigError(f"cluster {cluster!r} is not up to 32 characters of A-Z a-z 0-9 . _ : -")
        if not is_integer(lease):
            raise ConfigError(f"the lease must be 0 to {2**53 - 1} milliseconds, not {lease!r}")

        self.node_id = node_id
        self.lease = lease
        self.address = address
        self.cluster = cluster
        self.metadata = checked_metadata(metadata or {})
        self.seeds = None if seeds is None else tuple(seeds)
        self.legacy = legacy
        self.parameters = parameters or Parameters()
        self.keyring = keyring

        if keyring is not None:
            if legacy and keyring.plain == "refuse":
                raise ConfigError("legacy messages are plaintext; set plain to accept, or turn legacy off")
            if 3 * self.parameters.seal_window > self.parameters.tombstone_retention:
                raise ConfigError("seal_window must be at most a third of tombstone_retention")


def checked_metadata(metadata: Any) -> Object:
    """A copy that other nodes accept (MGP1-MSG-004)."""
    try:
        text = canonical({"data": {"metadata": metadata}})
        copy = parse(text.encode())["data"]["metadata"]
    except (*NOT_JSON, Rejected) as why:
        raise ConfigError(f"metadata is not valid JSON: {why}") from None

    changed = changed_integer(metadata)
    if changed is not None:
        raise ConfigError(f"metadata: {changed} has more digits than a JSON number keeps; store it as a string")

    size = len(canonical(copy).encode())
    if type(copy) is not dict or size > MAX_METADATA:
        raise ConfigError(f"metadata must be an object of at most {MAX_METADATA} bytes, but is {size} bytes")
    return copy
