"""`run`: a node as a process."""

import contextlib
import functools
import json
import logging
import os
import random
import signal
import socket
import sys
import time
from collections.abc import Iterator
from typing import Any

from .._api.arguments import anchored, split_address
from .._api.node import ProductionGossipProtocol
from .._protocol.machine import Machine
from .._runtime.event_log import EventLog
from .._runtime.loop import read_clocks
from .._runtime.seeds import Seeds
from ..errors import Refused, StopError
from ..parameters import ConfigError
from .options import gather, nearly_json, with_flags
from .output import write_line
lazy from .._runtime.state_file import inspect

_log = logging.getLogger("mumbai_gossip")
_LEVELS = {
    "off": logging.CRITICAL + 1,
    "error": logging.ERROR,
    "warn": logging.WARNING,
    "info": logging.INFO,
    "debug": logging.DEBUG,
    "trace": 1,
}
# How long a start may wait for the node to be ready. A new cluster takes six seconds.
_LOADING_SECONDS = 8.0
_LEVEL_NAMES = {number: name for name, number in _LEVELS.items()}


class StandaloneNode(ProductionGossipProtocol):
    """The node of the command line."""

    _logs_flags = True
    _encryption_advice = (
        "create a key with `mumbai-gossip keygen` and pass it with --key-file, or pass --allow-unencrypted"
    )

    def check(self) -> None:
        """Takes the steps of `start`, with their errors and warnings, but opens no port and changes no file."""
        key_path = anchored(self._key_file)
        state_path = anchored(self._state_dir)
        with contextlib.closing(EventLog(self.node_id, names_flags=True)) as event_log:
            family = socket.AF_INET6 if self._listen_address().startswith("[") else socket.AF_INET
            config = self._config(self.port or 1, self._open_key_file(key_path, event_log), event_log)
            earlier = None
            if state_path is not None:
                retention = self.parameters.tombstone_retention
                has_other_seed = functools.partial(self._has_other_seed, config.address, self.port)
                earlier = inspect(state_path, config.cluster, retention, has_other_seed, event_log.warn)

            machine = Machine(config, read_clocks(), random.SystemRandom(), earlier)
            self._apply_queued_writes(machine)
            for warning in machine.take_warnings():
                event_log.warn(warning)

            # Each step looks up one seed, and warns if that fails.
            list(Seeds(self._seeds, family, event_log.warn).look_up())

    def log(self, text: str) -> None:
        """Logs in the background, because a blocked standard error must not keep the node from leaving."""
        if self._runtime is not None:
            self._runtime.log(text)


def prepare(options: dict[str, Any], settings: dict[str, Any]) -> StandaloneNode:
    """Starts the log, and returns a node with its writes queued; raises OSError or ValueError."""
    _refuse_misplaced(settings)
    if "id" not in settings:
        raise ValueError("--id is missing, and MUMBAI_GOSSIP_ID is not set; see --help")
    node_id = socket.gethostname() if settings["id"] == "@hostname" else settings["id"]

    level = str(settings.get("log", "info")).lower()
    if level not in _LEVELS:
        raise ValueError(f"--log takes {', '.join(_LEVELS)}, not `{level}`")
    log_format = settings.get("log_format", "text").lower()
    if log_format not in ("text", "json"):
        raise ValueError(f"--log-format takes text or json, not `{log_format}`")

    advertise = settings.get("advertise")
    node = StandaloneNode(
        node_id,
        settings.get("host", "127.0.0.1"),
        settings.get("port", 0),
        [_seed(str(seed)) for seed in settings.get("seed", ())],
        cluster=settings.get("cluster", ""),
        metadata=settings.get("metadata"),
        advertise=None if advertise is None else _advertised(advertise),
        parameters=settings["parameters"],
        legacy=settings.get("legacy", False),
        key_file=settings.get("key_file"),
        plain=settings.get("plain"),
        state_dir=settings.get("state_dir"),
        lease_ms=settings.get("lease_ms", 0),
        allow_unencrypted=settings.get("allow_unencrypted", False),
    )

    _start_log(node.node_id, level, log_format)
    for text in nearly_json(options):
        _log.warning("%s: %r is not JSON, so it is stored as a string", node.node_id, text)

    with naming_flags():
        for key, value in settings.get("set", {}).items():
            node.set_local_data(key, value)
        for key, value in settings.get("register", {}).items():
            node.register(key, value)
    return node


def _refuse_misplaced(settings: dict[str, Any]) -> None:
    """Raises ValueError for the first setting that the file has in a place where it has no effect."""
    for misplaced in settings["misplaced"]:
        # An `id` is usual as data, and a comment is usual as an example, if the setting comes from elsewhere.
        is_harmless = (misplaced.key == "id" or misplaced.is_in_comment) and misplaced.key in settings
        if not is_harmless:
            raise ValueError(misplaced.describe())


def _start_log(node_id: str, level: str, log_format: str) -> None:
    logging.basicConfig(level=_LEVELS[level], format="%(asctime)s %(levelname)-7s %(message)s")
    if log_format == "json":
        logging.root.handlers[0].setFormatter(JsonLines(node_id))


@contextlib.contextmanager
def naming_flags() -> Iterator[None]:
    """Rewords the library's refusals for users of the command line."""
    try:
        yield
    except Refused as why:
        why.advice = with_flags(why.advice)
        raise ValueError(f"{why} ({why.reason})") from why
    except ConfigError as why:
        raise ConfigError(with_flags(str(why))) from why


def run(options: dict[str, Any]) -> None:
    """Runs a node until SIGINT, SIGTERM or SIGHUP, then leaves; raises StartError, StopError, OSError or ValueError."""
    settings = gather(options)
    node = prepare(options, settings)

    # Installed before the node starts, so that no signal is missed. Each writes a byte, because
    # `Event.wait` would miss one that comes just before it blocks.
    signals, sender = socket.socketpair()
    sender.setblocking(False)
    signal.set_wakeup_fd(sender.fileno())
    _catch_stop_signals()

    with naming_flags():
        node.start()
    node.log(describe_encryption(settings))
    # An output that cannot be written does not stop the node.
    with contextlib.suppress(OSError):
        write_line(f"mumbai-gossip {node.node_id} listening on {node.address}", sys.stdout)

    received = _wait(node, signals)
    node.log(f"received {received.name}; leaving the cluster")
    signal.set_wakeup_fd(-1)
    notify("STOPPING=1")
    _stop(node)


def _stop(node: StandaloneNode) -> None:
    try:
        node.stop()
    except StopError as loss:
        # The node has logged the loss, and missing peers must not change the exit status (MGP1-LIV-020).
        if loss.has_save_failed:
            raise


def _catch_stop_signals() -> None:
    """Installs handlers that do nothing, so that each signal only writes its number to the wakeup socket."""
    for name in ("SIGINT", "SIGTERM", "SIGHUP"):
        number = getattr(signal, name, None)
        # `nohup` makes a process ignore SIGHUP. A shell does this with SIGINT in the background.
        is_wanted = name != "SIGHUP" or signal.getsignal(signal.SIGHUP) != signal.SIG_IGN
        if number is not None and is_wanted:
            signal.signal(number, lambda _number, _frame: None)


def describe_encryption(settings: dict[str, Any]) -> str:
    """Says whether a node with these settings encrypts its datagrams."""
    if "key_file" not in settings:
        return "gossip is not encrypted, because no key file is set"
    return {
        "send": "gossip is not encrypted, because `plain` is `send`",
        "accept": "gossip is encrypted, but plaintext is accepted too",
    }.get(settings.get("plain", "refuse"), "gossip is encrypted")


def _wait(node: ProductionGossipProtocol, signals: socket.socket) -> signal.Signals:
    """Waits for a signal. Reports the start when the node is ready, or after `_LOADING_SECONDS`.

    A host that boots first, or alone, would otherwise be restarted forever.
    """
    pause = 0.05
    end = time.monotonic() + _LOADING_SECONDS
    while not node.wait_until_loaded(0):
        if pause < 1 and time.monotonic() > end:
            notify("READY=1\nSTATUS=running, but not ready yet")
            pause = 1.0
        signals.settimeout(pause)
        with contextlib.suppress(TimeoutError):
            return signal.Signals(signals.recv(1)[0])

    notify("READY=1\nSTATUS=running")
    signals.settimeout(None)
    return signal.Signals(signals.recv(1)[0])


class JsonLines(logging.Formatter):
    """Writes each log message as a JSON object on one line, with the id of the node."""

    def __init__(self, node_id: str) -> None:
        super().__init__("%(message)s")
        self._node_id = node_id

    def format(self, record: logging.LogRecord) -> str:
        """The line for a message, with the trace of its exception."""
        return json.dumps(
            {
                "time": time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(record.created)) + f".{int(record.msecs):03}Z",
                "level": _LEVEL_NAMES.get(record.levelno, record.levelname.lower()),
                "node": self._node_id,
                "message": super().format(record).removeprefix(f"{self._node_id}: "),
            },
            separators=(",", ":"),
        )


def notify(state: str) -> None:
    """Tells the service manager, such as systemd, if `NOTIFY_SOCKET` names its socket."""
    path = os.environ.get("NOTIFY_SOCKET")
    if path:
        # `@` stands for a name that is not in the file system.
        address = "\0" + path[1:] if path[0] == "@" else path
        with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
            manager.sendto(state.encode(), address)


def _advertised(text: str) -> tuple[str, int]:
    is_bare_ipv6 = text.count(":") > 1 and not text.startswith("[")
    has_no_port = text.endswith("]") or ":" not in text or is_bare_ipv6
    return (text, 0) if has_no_port else _host_and_port(text)


def _seed(text: str) -> tuple[str, int]:
    if "," in text:
        raise ValueError(f"`{text}` is not one HOST:PORT; repeat --seed, or give `seed` one string for each seed")
    return _host_and_port(text)


def _host_and_port(text: str) -> tuple[str, int]:
    address = split_address(text)
    if address is None:
        raise ValueError(f"`{text}` is not HOST:PORT")
    return address
