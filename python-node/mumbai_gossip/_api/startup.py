"""Turns the arguments of a node into open sockets, open files and a state machine."""

import contextlib
import math
import os
import random
import time
from collections.abc import Callable, Iterable
from typing import Any

from .._protocol.config import Config
from .._protocol.machine import Machine, Snapshot
from .._runtime.event_log import EventLog
from .._runtime.loop import Runtime, read_clocks
from .._runtime.seeds import resolve, resolve_advertised, resolve_all
from .._runtime.sockets import Sockets, reaches
from .._wire.identifiers import address_of, is_loopback, socket_address
from ..parameters import ConfigError, Parameters
from . import arguments
from .queued_writes import QueuedWrites
from .tuning import Tuning
lazy from .._runtime.key_file import KeyFile
lazy from .._runtime.state_file import StateFile


class Startup:
    """What a node starts from: its arguments, its previous run and its queued writes.

    This is a base class because applications can assign to a node's `node_id`, `host` and `port` before a start.
    """

    # Whether log messages name command-line flags rather than this class's arguments.
    _logs_flags = False
    _encryption_advice = (
        "create a key with `mumbai-gossip-python keygen` and pass it with key_file, or pass allow_unencrypted=True"
    )

    def __init__(
        self,
        node_id: str,
        host: str,
        port: int,
        initial_nodes: Iterable[tuple[str, int] | str] | None,
        *,
        cluster: str,
        metadata: dict[str, Any] | None,
        advertise: tuple[str, int] | str | None,
        parameters: Parameters | None,
        legacy: bool,
        key_file: str | os.PathLike[str] | None,
        plain: str | None,
        state_dir: str | os.PathLike[str] | None,
        lease_ms: int,
        allow_unencrypted: bool,
    ) -> None:
        if parameters and not isinstance(parameters, Parameters):
            raise ConfigError(f"parameters must be a Parameters object, not {type(parameters).__name__}")
        if isinstance(lease_ms, bool) or not isinstance(lease_ms, int) or lease_ms < 0:
            raise ConfigError(f"lease_ms must be a non-negative integer, not {lease_ms!r}")

        self.node_id = node_id
        self.host = arguments.host("host", host)
        self.port = arguments.port("port", port)
        self._seeds = arguments.seeds(initial_nodes)
        self._advertise = arguments.advertised(advertise)
        self._options: dict[str, Any] = {
            "cluster": cluster,
            "legacy": arguments.flag("legacy", legacy),
            "lease": lease_ms,
        }
        self._metadata = arguments.metadata(metadata)
        self._tuning = Tuning(parameters or Parameters())
        self._key_file = arguments.path("key_file", key_file)
        self._plain = plain
        self._allows_unencrypted = arguments.flag("allow_unencrypted", allow_unencrypted)
        self._state_dir = arguments.path("state_dir", state_dir)

        # The last runtime is kept after a stop, for reads and for the next start.
        self._runtime: Runtime | None = None
        self._queued = QueuedWrites()
        # When the last run that was loaded stopped, or else the first run.
        self._absent_since = math.inf

    @property
    def address(self) -> str:
        """The listen address as `host:port`, with the actual port once the node has started."""
        return address_of(self.host.strip("[]"), self.port)

    def _prepare_run(
        self, on_failure: contextlib.ExitStack
    ) -> tuple[Machine, Sockets, EventLog, KeyFile | None, StateFile | None]:
        """Opens everything that a run needs, and tells `on_failure` how to close it."""
        key_path = arguments.anchored(self._key_file)
        state_path = arguments.anchored(self._state_dir)

        sockets = self._listen()
        on_failure.callback(sockets.close)
        event_log = EventLog(self.node_id, names_flags=self._logs_flags)
        on_failure.callback(event_log.close)

        key_file = self._open_key_file(key_path, event_log)
        config = self._config(sockets.port, key_file, event_log)
        sockets.advertise(config.address)

        state_file = self._open_state_file(state_path, event_log)
        if state_file is not None:
            on_failure.callback(state_file.close)

        self._record_absence()
        earlier = self._previous_run(state_file, lambda: self._has_other_seed(config.address, sockets.port))

        # The system's random source, because an attacker must not be able to predict a `pingId`.
        machine = Machine(config, read_clocks(), random.SystemRandom(), earlier)
        machine.set_receive_buffer(sockets.receive_buffer)
        if earlier is not None and 1000 * self._downtime(state_file) > config.parameters.tombstone_retention:
            machine.expect_missed_deletions()
        if self._runtime is not None:
            machine.inherit_writes(self._runtime.machine)
        if state_file is not None:
            state_file.save_first(machine)
        self._apply_queued_writes(machine)

        self._key_file = key_path
        self._state_dir = state_path
        return machine, sockets, event_log, key_file, state_file

    def _config(self, port: int, key_file: KeyFile | None, event_log: EventLog) -> Config:
        host, advertised_port = self._advertise or (self.host, 0)
        return Config(
            self.node_id,
            resolve_advertised(host, advertised_port or port, event_log.warn),
            seeds=None if self._seeds else (),
            metadata=self._metadata,
            parameters=self._tuning.parameters(),
            keyring=key_file.keyring if key_file else None,
            **self._options,
        )

    def _listen_address(self) -> str:
        """Returns the address to bind. Raises ConfigError if that would expose an unencrypted node by mistake."""
        local = resolve(arguments.host("host", self.host), arguments.port("port", self.port))
        host, _ = socket_address(local)
        if self._key_file is None and not self._allows_unencrypted and not is_loopback(host):
            raise ConfigError(
                f"cannot listen on {host} without an encryption key, because anyone who can reach it could read and "
                f"write the store; {self._encryption_advice} on a trusted network"
            )
        return local

    def _listen(self) -> Sockets:
        local = self._listen_address()
        try:
            return Sockets(local)
        except OSError as why:
            raise OSError(f"cannot listen on {self.address}: {why.strerror or why}") from why

    def _open_key_file(self, path: str | None, event_log: EventLog) -> KeyFile | None:
        if path is None:
            if self._plain is not None:
                raise ConfigError("`plain` needs a key file")
            return None
        return KeyFile(path, self._plain or "refuse", event_log.warn)

    def _open_state_file(self, directory: str | None, event_log: EventLog) -> StateFile | None:
        if directory is None:
            return None
        return StateFile(directory, self._options["cluster"], event_log.warn)

    def _has_other_seed(self, advertised: str, port: int) -> bool:
        """Returns whether a seed is another node. Raises OSError if that depends on a name that does not resolve."""
        host, _ = socket_address(self._listen_address())
        failure = None
        for seed in self._seeds:
            try:
                addresses = resolve_all(*seed)
            except OSError as why:
                failure = why
                continue
            if any(address != advertised and not reaches(address, host, port) for address in addresses):
                return True

        if failure is not None:
            raise failure
        return False

    def _previous_run(self, state_file: StateFile | None, has_other_seed: Callable[[], bool]) -> Snapshot | None:
        if self._runtime is not None:
            remembered = self._runtime.machine.snapshot()
            if state_file is not None and self._runtime.state_file is not None:
                state_file.continue_from(self._runtime.state_file, remembered)
            return remembered

        snapshot = state_file.read(has_other_seed) if state_file else None
        if state_file and snapshot:
            state_file.check_age(snapshot, self._tuning.parameters().tombstone_retention)
        return snapshot

    def _record_absence(self) -> None:
        """A run that never loaded may still have missed deletions, so it does not end an absence."""
        previous = self._runtime
        if previous is not None and (previous.machine.is_loaded or self._absent_since == math.inf):
            self._absent_since = previous.stopped_at

    def _downtime(self, state_file: StateFile | None) -> float:
        """Returns the seconds since the node was last loaded."""
        return time.time() - self._absent_since if state_file is None else state_file.downtime

    def _apply_queued_writes(self, machine: Machine) -> None:
        self._queued.apply_to(machine)
