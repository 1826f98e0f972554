"""The application that embeds the Python library. `Call` in mod.rs describes its methods."""

import asyncio
import dataclasses
import datetime
import decimal
import enum
import errno
import json
import logging
import re
import sys
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from mumbai_gossip import (
    EntryChanged,
    EntryStatus,
    EntryUpdate,
    FlushError,
    MemberChanged,
    NodeStopped,
    Parameters,
    ProductionGossipProtocol,
    Refused,
    StartError,
    StopError,
    Subscription,
)
from mumbai_gossip.aio import AsyncNode

type Json = dict[str, Any]
HOST = "127.0.0.1"


class ErrorLog(logging.Handler):
    """Collects the errors that the library logs."""

    def __init__(self, errors: list[str]) -> None:
        super().__init__()
        self.errors = errors

    def emit(self, record: logging.LogRecord) -> None:
        if record.exc_info or record.levelno >= logging.ERROR:
            self.errors.append(ascii(self.format(record)))


class Application:
    """Makes the calls."""

    def __init__(self) -> None:
        self.errors: list[str] = []
        self.subscriptions: list[Subscription[Any]] = []
        self.event_loop = asyncio.new_event_loop()

    def outcome(self, call: Json) -> object:
        """Calls the method that `op` names, and returns the JSON of an `Outcome` in mod.rs."""
        try:
            return {"returned": getattr(self, call.pop("op"))(**call)}
        except Refused as why:
            return {"refused": why.reason}
        except NodeStopped:
            return "stopped"
        except Exception as why:
            is_in_use = isinstance(why, StartError) and why.errno == errno.EADDRINUSE
            return "port_in_use" if is_in_use else {"threw": ascii(why)}

    def hello(self, adapter: int) -> None:
        """The suite greets every child process."""

    def create(self, **settings: Any) -> None:
        # Only a stop ends subscriptions, so those of a node that was never started are still open.
        while self.subscriptions:
            self.subscriptions.pop().close()

        # `on_event` reports the entries again after a restart, so it cannot name their previous values.
        keys = watcher("on_event", "", {}, has_before=False)
        members = watcher("on_event", "", {})
        self.key_events = keys
        self.member_events = members

        parameters = {snake_case(name): value for name, value in settings["parameters"].items()}
        self.node = ProductionGossipProtocol(
            settings["node_id"],
            HOST,
            settings["port"],
            [(HOST, port) for port in settings["seed_ports"]],
            cluster=settings["cluster"],
            advertise=(HOST, settings["advertised_port"]),
            state_dir=settings["state_dir"],
            key_file=settings["key_file"],
            lease_ms=settings["lease_ms"],
            metadata=settings["metadata"],
            parameters=Parameters(**parameters),
            on_event=lambda event: record(members if isinstance(event, MemberChanged) else keys, event),
        )

        with self.node.watch_keys() as closed:
            closed.call(lambda event: self.errors.append(f"a closed subscription got {event!a}"))

        self.errors.clear()
        self.prefixes = [""]
        self.has_started = False
        self.subscribe()

    def start(self) -> None:
        self.node.start()
        if self.has_started:
            self.subscribe()
        self.has_started = True

    def stop(self, timeout_ms: int) -> None:
        try:
            self.node.stop(timeout_ms / 1000)
        except StopError as loss:
            # The timeout is short and the peers may be down, so writes can remain unconfirmed.
            if loss.has_save_failed:
                raise

    def await_load(self, timeout_ms: int) -> bool:
        return self.node.wait_until_loaded(timeout_ms / 1000)

    def flush(self, timeout_ms: int) -> bool:
        try:
            self.node.flush(timeout_ms / 1000)
        except FlushError:
            return False
        return True

    def kill(self) -> None:
        self.node.kill()

    def set(self, key: str, value: object) -> None:
        self.node.set_local_data(key, value)
        scribble(value)

    def register(self, key: str, value: object) -> None:
        self.node.register(key, value)
        scribble(value)

    def set_native(self, key: str, native: Json) -> None:
        self.set(key, build(native))

    def delete(self, key: str) -> bool:
        try:
            self.node.delete_local_data(key)
        except Refused as why:
            if why.reason != "entry.unknown":
                raise
            return False
        return True

    def get(self, key: str) -> Json | None:
        found = self.node.entries(key).get(key)
        return None if found is None else entry(found)

    def convert(self, key: str, written: Json | None) -> Json:
        value = self.node.get_cluster_data(key)
        return {"digits": format(decimal.Decimal(value), "f") if type(value) in (int, float) else None}

    def watch(self, prefix: str) -> None:
        self.prefixes.append(prefix)
        if self.node.running or not self.has_started:
            self.follow_keys(prefix)

    def subscribe(self) -> None:
        """Replaces all watchers with new ones, for the members and for each prefix so far."""
        self.key_watchers: list[Json] = []
        for prefix in self.prefixes:
            self.follow_keys(prefix)

        changes = self.node.watch_members()
        states = {member.id: member.state for member in self.node.members()}
        self.member_watcher = watcher("watch_members", "", states)
        self.follow(changes, self.member_watcher)

    def follow_keys(self, prefix: str) -> None:
        changes = self.node.watch_keys(prefix)
        updates = self.node.watch_entries(prefix)
        # The status does not wait for the load, which may need a peer that starts later.
        shown = self.node.get_cluster_status()["local_state"]
        first = {key: found["value"] for key, found in shown.items() if key.startswith(prefix)}
        self.key_watchers.append(self.follow(changes, watcher("watch_keys", prefix, first)))
        self.key_watchers.append(self.follow(updates, watcher("watch_entries", prefix, first, has_before=False)))

    def follow(self, subscription: Subscription[Any], view: Json) -> Json:
        subscription.call(lambda event: record(view, event))
        self.subscriptions.append(subscription)
        return view

    def read(self, keys: list[str], prefixes: list[str]) -> Json:
        node = self.node
        self.scribble_on_reads(keys)

        status = node.get_cluster_status()
        key_getters = self.key_getters(keys, prefixes, status)
        states = {name: member["state"].upper() for name, member in status["cluster_nodes"].items()}
        metrics = {(metric.name, *labels): value for metric in node.metrics() for labels, value in metric.samples}

        return {
            "entries": {key: entry(found) for key, found in node.entries().items()},
            "members": {member.id: {"state": member.state, "metadata": member.metadata} for member in node.members()},
            # The metrics do not count queued writes.
            "entry_count": metrics["mumbai_gossip_entries",] if node.running else None,
            "alive_count": metrics.get(("mumbai_gossip_members", "alive")),
            "key_views": [*key_getters, *self.key_watchers, self.key_events],
            "member_views": [getter("get_cluster_status", "", states), self.member_watcher, self.member_events],
            "is_ready": node.running and node.is_synchronized and node.wait_until_loaded(0),
        }

    def scribble_on_reads(self, keys: list[str]) -> None:
        """Modifies what the getters return, so that the next read shows whether they return copies."""
        node = self.node
        for value in [*values(node.entries()).values(), *map(node.get_cluster_data, keys)]:
            scribble(value)
        for member in node.members():
            scribble(member.metadata)

    def key_getters(self, keys: list[str], prefixes: list[str], status: Any) -> list[Json]:
        """Returns one view for each way to read the values of keys."""
        node = self.node
        by_key = {key: value for key in keys if (value := node.get_cluster_data(key)) is not None}
        awaited = self.event_loop.run_until_complete(AsyncNode(node).entries(prefixes[-1]))
        return [
            *(getter("entries", prefix, values(node.entries(prefix))) for prefix in prefixes),
            getter("AsyncNode.entries", prefixes[-1], values(awaited)),
            getter("get_cluster_data", "", by_key, hides_null=True),
            getter("get_cluster_status", "", {key: found["value"] for key, found in status["local_state"].items()}),
        ]

    def race(self, threads: list[list[Json]]) -> list[list[object]]:
        with ThreadPoolExecutor(len(threads)) as pool:
            return list(pool.map(lambda calls: [self.outcome(call) for call in calls], threads))

    def leftovers(self) -> list[str]:
        return self.errors + [thread.name for thread in threading.enumerate() if thread.name.startswith("gossip-")]


def snake_case(name: str) -> str:
    return re.sub("([A-Z])", r"_\1", name).lower()


def getter(name: str, prefix: str, found: Json, *, hides_null: bool = False) -> Json:
    """Returns the result of a getter, in the form of a `View` in reading.rs."""
    return {"name": name, "prefix": prefix, "values": found, "hides_null": hides_null}


def watcher(name: str, prefix: str, first: Json, *, has_before: bool = True) -> Json:
    """Returns a `View` that starts with the values `first`, and to which `record` adds changes."""
    return {**getter(name, prefix, first), "changes": [], "lacks_before": not has_before}


def record(view: Json, event: object) -> None:
    """Adds an event to a watcher's view, in the form of a `Change` in reading.rs."""
    if isinstance(event, EntryUpdate):
        event = EntryChanged(event.key, None, event.entry and event.entry.value, deleted=event.entry is None)
    elif isinstance(event, MemberChanged):
        event = EntryChanged(event.id, event.before, event.after, deleted=event.after is None)

    if isinstance(event, EntryChanged):
        view["changes"].append(json.loads(json.dumps(event._asdict())))
        scribble(event.after)


def entry(status: EntryStatus) -> Json:
    return {"value": status.value, "writer": status.source_node, "timestamp": status.timestamp}


def values(entries: dict[str, EntryStatus]) -> Json:
    return {key: status.value for key, status in entries.items()}


def scribble(value: object) -> None:
    """Modifies the application's copy of a value, which must affect neither the node nor another reader."""
    if isinstance(value, (dict, list)):
        for item in value.values() if isinstance(value, dict) else value:
            scribble(item)
        value.clear()


class Color(str, enum.Enum):  # noqa: UP042 - unlike a StrEnum, it prints its name.
    RED = "RED"


class Counter(int):
    pass


@dataclasses.dataclass
class Holder:
    field: object


BUILDERS: dict[str, Callable[[Any], object]] = {
    "Null": lambda _: None,
    "Bool": bool,
    "Text": str,
    "Surrogate": lambda code: "a" + chr(code),
    "Integer": int,
    "Counter": Counter,
    "Decimal": decimal.Decimal,
    "Double": float,
    "Bytes": bytes.fromhex,
    "Enum": lambda _: Color.RED,
    "Instant": lambda _: datetime.datetime(1970, 1, 1),
    "Record": lambda inner: Holder(build(inner)),
    "Set": lambda text: {text},
    "List": lambda items: [build(item) for item in items],
    "Tuple": lambda items: tuple(build(item) for item in items),
    "Map": lambda pairs: {build(key): build(item) for key, item in pairs},
}


def build(native: Json) -> object:
    """Builds the Python form of a `Native`."""
    return BUILDERS[native["type"]](native.get("of"))


def main() -> None:
    application = Application()

    logging.getLogger().addHandler(ErrorLog(application.errors))
    threading.excepthook = lambda failure: application.errors.append(ascii(failure))

    for line in sys.stdin:
        call = json.loads(line)
        number = call.pop("id")
        print(json.dumps({"id": number, "ok": application.outcome(call)}), flush=True)


if __name__ == "__main__":
    main()
