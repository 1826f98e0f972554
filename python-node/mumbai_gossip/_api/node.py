"""The published class."""

from __future__ import annotations

import atexit
import copy
import os
import random
import threading
import time
import weakref
from collections import Counter
from collections.abc import Callable, Iterable
from types import TracebackType
from typing import TYPE_CHECKING, Any, TypeVar

from .._protocol.config import Config
from .._protocol.machine import Machine, Snapshot
from .._protocol.members import DEAD, Member
from .._runtime.event_log import EventLog
from .._runtime.loop import Runtime, read_clocks
from .._runtime.seeds import Seeds, check_port, resolve
from .._runtime.sockets import Sockets
from .._wire.entry import Entry
from .._wire.identifiers import address_of
from ..errors import Refused
from ..events import EntryChanged, Event, MemberChanged
from ..parameters import ConfigError, Parameters
from .metrics import Metric, metrics
from .status import EntryStatus, MemberStatus, entry_status, member_status
from .subscription import Subscription

if TYPE_CHECKING:
    from .._runtime.key_file import KeyFile
    from .._runtime.state_file import StateFile

_T = TypeVar("_T")
_LOOK_AGAIN = 0.01
"""Pause of a caller that waits for the node, in seconds."""


class StartError(Exception):
    """A node that could not start because of this host. Nothing is running; the text is one line."""


class NodeStopped(RuntimeError):
    """A call that needs a running node. Nothing changed."""


class ProductionGossipProtocol:
    """A node over UDP. Every method may be called from any thread.

    Only `stop` and `wait_until_loaded` wait for the network.

    Also a context manager that starts and stops the node. A node that still runs when the process
    ends leaves then.
    """

    def __init__(
        self,
        node_id: str,
        host: str,
        port: int,
        initial_nodes: Iterable[tuple[str, int]] | None = None,
        *,
        cluster: str = "",
        metadata: dict[str, Any] | None = None,
        advertise: tuple[str, int] | None = None,
        parameters: Parameters | None = None,
        legacy: bool = False,
        on_event: Callable[[Event], None] | None = None,
        key_file: str | None = None,
        plain: str | None = None,
        state_dir: str | None = None,
        lease_ms: int = 0,
    ) -> None:
        """Prepares a node; `start` opens its port. Port 0 means any free one.

        `initial_nodes` are hosts and ports to join by. The node uses all addresses of a host name, and looks
        them up again every minute, or every two seconds while it has no member. `advertise` is the host and
        port at which others reach this node, if not `host` and `port`; 0 stands for the port that it listens
        on. `legacy` also accepts the two formats that were published before version 1. `on_event` gets each
        event in order, in a thread of its own. It may call the methods of this node, and take its time: if
        10,000 events wait, it gets `Missed` for the oldest.

        `key_file` is the path of a file with keys, one per line; the node then encrypts its datagrams, and
        uses a changed file within seconds. `plain` is what it does with datagrams that are not encrypted:
        `refuse` (the default), `accept`, or `send`, which also accepts them.

        `state_dir` is a directory of this node alone, from which it continues after a restart or a crash: with
        its entries, but no registrations, and the addresses of the members.

        `lease_ms` is for a node that registers services on behalf of other processes. Its registrations stay
        visible for that many milliseconds after it stops or crashes, so that they survive a restart.

        Raises ValueError for an invalid port.
        """
        self.node_id = node_id
        self.host = host
        self.port = port
        self._seeds = list(initial_nodes or ())
        for _, seed_port in self._seeds:
            check_port(seed_port)
        self._advertise = advertise
        self._options: dict[str, Any] = {"cluster": cluster, "metadata": metadata, "legacy": legacy, "lease": lease_ms}
        self._parameters = parameters or Parameters()
        self._key_file = key_file
        self._plain = plain
        self._state_dir = state_dir
        self._on_event = on_event
        self._subscriptions: weakref.WeakKeyDictionary[Subscription[Any], Callable[[Event], bool]]
        self._subscriptions = weakref.WeakKeyDictionary()
        """Each with a function that tells which events it gets."""
        self._subscribing = threading.Lock()
        self._has_stopped = False
        """Not before the first start: subscriptions wait for that."""
        self._lock = threading.RLock()
        self._stopping = threading.RLock()
        """Held by `stop`, which lets others use the node meanwhile. `start` waits for it."""
        self._runtime: Runtime | None = None
        """The last one stays after a stop, for `get_cluster_status`."""
        self._pending: dict[str, tuple[Any, bool]] = {}
        self._is_forked = False
        """Whether this is the copy of a running node in a child process."""
        self._statistics = Counter(messages_sent=0, messages_received=0, bytes_sent=0, bytes_received=0, failed_sends=0)

    @property
    def address(self) -> str:
        """`host:port` as it was given, with the real port once the node has started."""
        return address_of(self.host.strip("[]"), self.port)

    @property
    def running(self) -> bool:
        """Whether the node takes part in the cluster."""
        return self._runtime is not None and self._runtime.is_running

    @property
    def is_synchronized(self) -> bool:
        """Whether the node has loaded the entries that the cluster held when it joined."""
        return self._runtime is not None and self._runtime.is_running and self._runtime.machine.is_synchronized

    def wait_until_loaded(self, timeout: float = 5.0) -> bool:
        """Waits until readers see all entries of the cluster, also registrations.

        Returns false after `timeout` seconds: a node whose seeds are all away may wait forever.
        """
        end = time.monotonic() + timeout
        while not self._call(lambda machine: machine.is_loaded):
            if time.monotonic() >= end:
                return False
            time.sleep(_LOOK_AGAIN)
        return True

    @property
    def parameters(self) -> Parameters:
        """The parameters of this node. Times are in milliseconds, as in its constructor."""
        return self._parameters

    @property
    def config(self) -> dict[str, float]:
        """Some of the `parameters` in the published shape, with times in seconds."""
        values = self._parameters
        return {
            "gossip_interval": values.gossip_interval / 1000,
            "suspect_timeout": values.suspect_timeout / 1000,
            "failure_timeout": values.failure_timeout / 1000,
            "fanout": values.fanout,
            "compression_threshold": values.compression_threshold,
            "max_packet_size": values.max_packet_size,
        }

    def start(self) -> None:
        """Starts the node and writes the entries that were set before. Does nothing if it is running.

        Raises StartError for an error of this host, such as a taken port, a full disk or a name without an
        address, ConfigError for an invalid configuration, and Refused for an invalid entry. The node is not
        running then.
        """
        with self._stopping, self._lock:
            if not self.running:
                try:
                    self._start()
                except OSError as why:
                    raise StartError(why.strerror or str(why)) from None

    def _start(self) -> None:
        local = resolve(self.host, self.port)
        try:
            sockets = Sockets(local)
        except OSError as why:
            raise OSError(f"cannot listen on {self.address}: {why.strerror or why}") from None
        port = sockets.port
        event_log = EventLog(self.node_id)
        state_file: StateFile | None = None
        try:
            key_file = self._open_key_file(event_log)
            host, advertised_port = self._advertise or (self.host, 0)
            address = resolve(host, advertised_port or port)
            sockets.advertise(address)
            config = Config(
                self.node_id,
                address,
                seeds=None if self._seeds else (),
                parameters=self._parameters,
                keyring=key_file.keyring if key_file else None,
                **self._options,
            )
            state_file = self._open_state_file(event_log)
            if self._runtime is not None:
                earlier: Snapshot | None = self._runtime.machine.snapshot()
            else:
                earlier = state_file.read() if state_file else None
                if state_file and earlier:
                    state_file.check_age(earlier, config.parameters.tombstone_retention)
            # Randomness of the system: an attacker must not predict a `pingId`.
            machine = Machine(config, read_clocks(), random.SystemRandom(), earlier)
            if state_file is not None:
                state_file.write(machine.snapshot())
            for key, (value, registered) in self._pending.items():
                try:
                    machine.write(read_clocks(), key, value, registered=registered)
                except Refused as why:
                    why.key = key
                    raise
        except BaseException:
            sockets.close()
            event_log.close()
            if state_file is not None:
                state_file.close()
            raise
        event_log.started(address)
        self.port = port
        self._has_stopped = self._is_forked = False
        if self._on_event is not None:
            self._subscribe(lambda _event: True).call(self._on_event)
        seeds = Seeds(self._seeds, sockets.family, event_log.warn)
        self._runtime = Runtime(
            machine, sockets, event_log, self._statistics, self._lock, seeds, key_file, state_file, self._publish
        )
        # Last, because readers do not wait for the lock.
        self._pending = {}
        _running.add(self)

    def watch_keys(self, prefix: str = "") -> Subscription[EntryChanged]:
        """The changes of all keys that begin with `prefix` from now on, by this node and others.

        To follow a set of keys, first call this, then read `entries`. After `Missed`, read them again. For a
        stopped node, the subscription ends at once.
        """
        self._check_process()
        return self._subscribe(lambda event: isinstance(event, EntryChanged) and event.key.startswith(prefix))

    def watch_members(self) -> Subscription[MemberChanged]:
        """The changes of the states of members from now on. For a stopped node, it ends at once."""
        self._check_process()
        return self._subscribe(lambda event: isinstance(event, MemberChanged))

    def _subscribe(self, accepts: Callable[[Event], bool]) -> Subscription[Any]:
        subscription: Subscription[Any] = Subscription()
        with self._subscribing:
            if self._has_stopped:
                subscription.close()
            else:
                self._subscriptions[subscription] = accepts
        return subscription

    def _publish(self, events: Iterable[Event]) -> None:
        with self._subscribing:
            for event in events:
                for subscription, accepts in self._subscriptions.items():
                    if accepts(event):
                        # A copy, because a consumer may change the values.
                        subscription.add(copy.deepcopy(event))

    def _open_key_file(self, event_log: EventLog) -> KeyFile | None:
        if self._key_file is None:
            if self._plain is not None:
                raise ConfigError("`plain` needs a key file")
            return None
        from .._runtime.key_file import KeyFile

        return KeyFile(self._key_file, self._plain or "refuse", event_log.warn)

    def _open_state_file(self, event_log: EventLog) -> StateFile | None:
        if self._state_dir is None:
            return None
        from .._runtime.state_file import StateFile

        return StateFile(self._state_dir, self._options["cluster"], event_log.warn)

    def stop(self) -> None:
        """Leaves the cluster and closes the port. Does nothing if the node is not running.

        The node first sends the entries that others lack, for at most five seconds. Do not
        call this in a signal handler, which may have interrupted a call of this node: raise SystemExit there.
        """
        with self._stopping:
            if self._runtime is not None:
                self._runtime.leave()
            self.kill()

    def kill(self) -> None:
        """Stops without a leave message, like a crash."""
        if self._runtime is not None:
            self._runtime.stop()
            _running.discard(self)
        with self._subscribing:
            self._has_stopped = True
            for subscription in self._subscriptions:
                subscription.close()
            self._subscriptions.clear()

    def _abandon(self) -> None:
        """Makes this a stopped node in the child process after a fork."""
        # Another thread of the parent may have held the lock.
        self._lock, self._stopping, self._subscribing = threading.RLock(), threading.RLock(), threading.Lock()
        self._has_stopped = self._is_forked = True
        for subscription in self._subscriptions:
            subscription.abandon()
        self._subscriptions.clear()
        if self._runtime is not None:
            self._runtime.abandon()
            self._runtime = None

    def add_node(self, node_id: str, host: str, port: int) -> None:
        """Adds a host to join by. Its node becomes a member, under its own id, when it answers.

        Raises ValueError for an invalid port.
        """
        check_port(port)
        with self._lock:
            self._seeds.append((host, port))
            if self._runtime is not None:
                self._runtime.add_seed(host, port)

    def set_local_data(self, key: str, value: Any) -> None:
        """Writes a JSON value for all nodes. Before `start`, the node keeps it and writes it then.

        Raises Refused for an invalid entry: a key has up to 256 bytes, and key, value and node id together up to 585.
        """
        self._write(key, value, registered=False)

    def register(self, key: str, value: Any) -> None:
        """Like `set_local_data`, but others see the value only while this node is a live member."""
        self._write(key, value, registered=True)

    def _check_process(self) -> None:
        if self._is_forked:
            raise NodeStopped(
                f"node {self.node_id} runs in the parent of this process: start a node in each process after the fork"
            )

    def _write(self, key: str, value: Any, *, registered: bool) -> None:
        self._check_process()
        with self._lock:
            if self.running:
                self._call(lambda machine: machine.write(read_clocks(), key, value, registered=registered))
            else:
                self._pending[key] = value, registered

    def delete_local_data(self, key: str) -> None:
        """Deletes a key for all nodes; raises Refused (`entry.unknown`) if there is no such key."""
        self._call(lambda machine: machine.delete(read_clocks(), key))

    def get_cluster_data(self, key: str) -> Any:
        """A copy of the value of a key, from any node; None if there is no such key.

        A stopped node has the last values.
        """
        self._check_process()
        # Without the lock, so that readers never wait.
        pending, runtime = self._pending.get(key), self._runtime
        if pending is not None:
            return copy.deepcopy(pending[0])
        entry = runtime.machine.read(key) if runtime else None
        return None if entry is None else entry.value

    def ping_node(self, node_id: str) -> bool:
        """Probes a member; returns false if no member has this id."""

        def ping(machine: Machine) -> bool:
            addresses = [member.address for member in machine.members if member.id == node_id]
            for address in addresses:
                machine.probe(read_clocks(), address)
            return bool(addresses)

        return self._call(ping)

    def members(self) -> list[MemberStatus]:
        """All members but this node, sorted by id; after `stop`, the last ones."""
        self._check_process()
        with self._lock:
            found = list(self._runtime.machine.members) if self._runtime else []
            mono = read_clocks().mono
            return sorted([member_status(member, mono) for member in found], key=lambda member: member[:2])

    def entries(self, prefix: str = "") -> dict[str, EntryStatus]:
        """The entries whose keys begin with `prefix`; after `stop`, the last ones."""
        return {entry.key: entry_status(entry) for entry in self._visible_entries() if entry.key.startswith(prefix)}

    def _visible_entries(self) -> list[Entry]:
        self._check_process()
        with self._lock:
            if self._runtime is None:
                return []
            machine, held = self._runtime.machine, list(self._runtime.machine.store)
        # Entries never change, so the node need not wait for the rest.
        return [entry for entry in held if machine.is_visible(entry)]

    def metrics(self) -> list[Metric]:
        """Figures for the metrics of the application."""
        with self._lock:
            return metrics(self._runtime.machine, self._statistics) if self._runtime else []

    def get_cluster_status(self) -> dict[str, Any]:
        """Members, entries and statistics in the published shape; after `stop`, the last ones."""
        with self._lock:
            machine = self._runtime.machine if self._runtime else None
            # The published shape has one member for each id: a live one, and of these the oldest.
            order = sorted(machine.members if machine else (), key=lambda m: (m.state != DEAD, -int(m.updated)))
            status = {
                "local_node": {
                    "node_id": self.node_id,
                    "address": self.address,
                    "state": "alive" if self.running else "stopped",
                },
                "cluster_nodes": {member.id: _published_member(member) for member in order},
                "statistics": dict(self._statistics),
                "refused_input": dict(machine.counters) if machine else {},
                "accepted_by_key": dict(machine.accepted_by_key) if machine else {},
            }
        return {**status, "local_state": {entry.key: _published_entry(entry) for entry in self._visible_entries()}}

    def _call(self, action: Callable[[Machine], _T]) -> _T:
        self._check_process()
        with self._lock:
            if self._runtime is None or not self._runtime.is_running:
                raise NodeStopped(f"node {self.node_id} is not running")
            return self._runtime.call(action)

    def __enter__(self) -> ProductionGossipProtocol:
        self.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.stop()


def _published_entry(entry: Entry) -> dict[str, Any]:
    return {
        "value": entry.value,
        "timestamp": entry.timestamp,
        "version": f"{entry.digest:016x}",
        "sourceNode": entry.source_node,
    }


def _published_member(member: Member) -> dict[str, Any]:
    status = member_status(member, read_clocks().mono)
    return {
        "address": status.address,
        "state": status.state.lower(),
        "last_seen": time.time() - status.silence,
        "last_seen_ago": status.silence,
        "metadata": status.metadata,
    }


_running: set[ProductionGossipProtocol] = set()


@atexit.register
def _leave_at_exit() -> None:
    for node in list(_running):
        node.stop()


def _abandon_after_fork() -> None:
    while _running:
        _running.pop()._abandon()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_abandon_after_fork)
