"""The adapter of the conformance suite (conformance/ADAPTER.md). It is not part of the package.

Reads one request per line from standard input; writes one response per line to standard output.
"""

import json
import os
import sys
from collections.abc import Callable
from random import Random
from typing import Any, BinaryIO

from mumbai_gossip import __version__
from mumbai_gossip._cli.decode import describe, verdict
from mumbai_gossip._protocol.config import Config
from mumbai_gossip._protocol.machine import Machine, Snapshot
from mumbai_gossip._time import Now
from mumbai_gossip._wire.entry import Entry
from mumbai_gossip._wire.identifiers import address_of, is_address, is_integer
from mumbai_gossip._wire.json_text import NOT_JSON, Object, canonical, parse
from mumbai_gossip._wire.message import Skip, encode, read
from mumbai_gossip.errors import Refused, Rejected
from mumbai_gossip.events import EntryChanged, Event, MemberChanged, SeedsSilent
from mumbai_gossip.parameters import ConfigError, Parameters, wire_name
lazy from mumbai_gossip._wire.sealed import Keyring

# What Linux grants a real node, so that broadcasts grow in virtual time too.
_RECEIVE_BUFFER = 2 << 20
PROFILES = ("core", "membership", "anti-entropy", "legacy", "sealed", "recovery", "networks", "leases", "archive")

_FIELD = {wire_name(name): name for name in Parameters._fields}
_encode_line = json.JSONEncoder(check_circular=False, separators=(",", ":")).encode


class RequestError(Exception):
    """A request that cannot be carried out; it changed nothing."""

    def __init__(self, code: str, message: object) -> None:
        super().__init__(str(message))
        self.code = code


def serve(requests: BinaryIO, responses: BinaryIO, adapter: Adapter | None = None) -> None:
    """Responds until the requests end. Nothing else may be written to `responses`."""
    adapter = adapter or Adapter()
    for line in requests:
        try:
            request = json.loads(line)
        except (ValueError, RecursionError) as why:
            response: Object = {"id": None, "error": {"code": "bad-request", "message": f"not JSON: {why}"}}
        else:
            response = adapter.respond(request)
        responses.write(_encode_line(response).encode() + b"\n")
        responses.flush()


class Adapter:
    """The operations, and the nodes that `create` made."""

    def __init__(self) -> None:
        self.operations = dict(_OPERATIONS)
        self._machines: dict[str, Machine] = {}

    def respond(self, request: Any) -> Object:
        """The response: `ok` or `error`, with the id of the request."""
        if type(request) is not dict:
            return {"id": None, "error": {"code": "bad-request", "message": "a request is an object"}}

        number = request.get("id")
        try:
            operation = self.operations.get(_member(request, "op", str))
            if operation is None:
                raise RequestError("unknown-op", f"no operation {request['op']}")
            result = operation(self, request)
            if _flag(request, "withState"):
                result["state"] = _state(self.machine(request))
            return {"id": number, "ok": result}
        except Refused as why:
            return {"id": number, "ok": {"refused": why.reason}}
        except RequestError as why:
            code = why.code
            message = str(why)
        except ConfigError as why:
            code = "bad-request"
            message = str(why)
        except Exception as why:
            code = "internal"
            message = repr(why)
        return {"id": number, "error": {"code": code, "message": message}}

    def create(self, request: Object) -> Object:
        handle = _member(request, "node", str)
        now = _now(request)
        config = _member(request, "config", dict)
        if handle in self._machines:
            raise RequestError("bad-request", f"there is a node {handle} already")

        machine = Machine(self.configure(config), now, Random(_member(config, "randomSeed", int)), _restore(config))
        machine.set_receive_buffer(_RECEIVE_BUFFER)
        self._machines[handle] = machine
        return self.effects(machine)

    def configure(self, config: Object) -> Config:
        seeds = _member(config, "seeds", list, [])
        if not all(map(is_address, seeds)):
            raise RequestError("bad-request", f"`seeds` must be addresses, not {seeds}")
        return Config(
            _member(config, "nodeId", str),
            address_of(_member(config, "host", str), _member(config, "port", int)),
            cluster=_member(config, "cluster", str, ""),
            metadata=_member(config, "metadata", dict, {}),
            seeds=seeds,
            legacy=_flag(config, "legacy"),
            lease=_member(config, "lease", int, 0),
            keyring=_keyring(config),
            parameters=Parameters(**{_FIELD[name]: config[name] for name in config if name in _FIELD}),
        )

    def destroy(self, request: Object) -> Object:
        self.machine(request)
        del self._machines[request["node"]]
        return {}

    def machine(self, request: Object) -> Machine:
        machine = self._machines.get(_member(request, "node", str))
        if machine is None:
            raise RequestError("unknown-node", f"no node {request['node']}")
        return machine

    def datagram(self, request: Object) -> Object:
        machine = self.machine(request)
        outcome = machine.receive(_now(request), _address(request, "from"), _datagram(request))
        return {**self.effects(machine), "outcome": verdict(*outcome)}

    def call(self, request: Object, action: Callable[[Machine, Now], None]) -> Object:
        machine = self.machine(request)
        action(machine, _now(request))
        return self.effects(machine)

    def effects(self, machine: Machine) -> Object:
        sent, events = machine.take_effects()
        return describe_effects(machine, sent, events)


def _hello(_adapter: Adapter, _request: Object) -> Object:
    me = {"adapter": 1, "name": "mumbai-gossip", "language": "Python", "version": __version__}
    return {**me, "profiles": PROFILES, "capabilities": ["codec", "core", "lease", "with-state", "save", "parallel"]}


def _decode(_adapter: Adapter, request: Object) -> Object:
    datagram = _datagram(request)
    keyring = _keyring(request)
    if keyring is not None:
        try:
            datagram = keyring.open(datagram, _member(request, "wall", int)).frame
        except Rejected as why:
            return verdict(why.reason, ())
    return describe(datagram, _flag(request, "legacy"))


def _encode(_adapter: Adapter, request: Object) -> Object:
    skipped: list[Skip] = []
    try:
        # The text is parsed again, which checks all that a receiver checks.
        message = read(parse(canonical(_member(request, "message", dict)).encode()), skipped)
    except Rejected as why:
        raise Refused(why.reason) from None
    except NOT_JSON:
        raise Refused("json.syntax") from None
    if skipped:
        raise Refused(skipped[0].reason)

    keyring = _keyring(request)
    datagram = encode(message) if keyring is None else keyring.encode(message, _member(request, "wall", int))
    if datagram is None:
        raise Refused("size.too-big")
    return {"datagram": datagram.hex()}


def _write(machine: Machine, now: Now, request: Object) -> None:
    machine.write(now, _key(request), _value(request), registered=_flag(request, "registered"))


def _stop(machine: Machine, now: Now) -> None:
    machine.end_registrations(now)
    machine.confirm_entries(now)


def _replace_keys(machine: Machine, request: Object) -> None:
    if machine.config.keyring is None:
        raise RequestError("bad-request", "this node has no keys to replace")
    machine.config.keyring.replace(_member(request, "keys", str))


def _save(snapshot: Snapshot) -> Object:
    entries = {entry.key: entry.meaning() for entry in snapshot.entries}
    return {"updated": snapshot.updated, "members": snapshot.members, "entries": entries}


def _restore(config: Object) -> Snapshot | None:
    """Reads the result of `_save` from the `config` of a restarting node."""
    if config.get("saved") is None:
        return None
    saved = _member(config, "saved", dict)
    entries = [Entry(key, item) for key, item in _member(saved, "entries", dict).items()]
    return Snapshot(_member(saved, "updated", int), _member(saved, "members", list), entries)


def _digest(machine: Machine, request: Object) -> str | None:
    return machine.store.digest(_member(request, "prefix", str))


_OPERATIONS: dict[str, Callable[[Adapter, Object], Object]] = {
    "hello": _hello,
    "decode": _decode,
    "encode": _encode,
    "create": Adapter.create,
    "datagram": Adapter.datagram,
    "tick": lambda adapter, request: adapter.call(request, Machine.tick),
    "set": lambda adapter, request: adapter.call(request, lambda machine, now: _write(machine, now, request)),
    "delete": lambda adapter, request: adapter.call(request, lambda machine, now: machine.delete(now, _key(request))),
    "keys": lambda adapter, request: adapter.call(request, lambda machine, _: _replace_keys(machine, request)),
    "get": lambda adapter, request: {"entry": _shown(adapter.machine(request).read(_key(request)))},
    "stop": lambda adapter, request: adapter.call(request, _stop),
    "leave": lambda adapter, request: adapter.call(request, Machine.leave),
    "state": lambda adapter, request: _state(adapter.machine(request)),
    "save": lambda adapter, request: {"saved": _save(adapter.machine(request).snapshot())},
    "digest": lambda adapter, request: {"digest": _digest(adapter.machine(request), request)},
    "destroy": Adapter.destroy,
}


def _member(request: Object, name: str, kind: type, default: Any = None) -> Any:
    """A member of a type; raises RequestError. Without a default it is required."""
    value = request.get(name)
    if value is None and default is not None:
        return default
    if type(value) is not kind:
        raise RequestError("bad-request", f"`{name}` must be of type {kind.__name__}, not {value!r}")
    return value


def _keyring(request: Object) -> Keyring | None:
    if "keys" not in request:
        return None
    return Keyring(_member(request, "keys", str), _member(request, "plain", str, "refuse"))


def _key(request: Object) -> str:
    key: str = _member(request, "key", str)
    return key


def _flag(request: Object, name: str) -> bool:
    flag: bool = _member(request, name, bool, False)
    return flag


def _value(request: Object) -> Any:
    if "value" not in request:
        raise RequestError("bad-request", "`value` is missing")
    return request["value"]


def _address(request: Object, name: str) -> str:
    address: str = _member(request, name, str)
    if not is_address(address):
        raise RequestError("bad-request", f"`{name}` is not an address: {address}")
    return address


def _now(request: Object) -> Now:
    clocks = _member(request, "now", dict)
    now = Now(clocks.get("wall"), clocks.get("mono"))
    if not (is_integer(now.wall) and is_integer(now.mono)):
        raise RequestError("bad-request", "`now` must have the integers `wall` and `mono`")
    return now


def _datagram(request: Object) -> bytes:
    try:
        return bytes.fromhex(_member(request, "datagram", str))
    except ValueError as why:
        raise RequestError("bad-request", f"`datagram`: {why}") from None


def describe_effects(machine: Machine, sent: list[tuple[str, bytes]], events: list[Event]) -> Object:
    return {
        "sent": [{"to": to, "datagram": datagram.hex()} for to, datagram in sent],
        "events": [_event(event) for event in events if not isinstance(event, SeedsSilent)],
        "wake": machine.wake,
        "unsent": machine.has_unsent_entries,
    }


def _event(event: Event) -> Object:
    match event:
        case MemberChanged(id=member, address=address, before=before, after=after):
            return {"event": "member", "id": member, "address": address, "from": before, "to": after}
        case EntryChanged(key=key, deleted=deleted):
            return {"event": "entry", "key": key, "deleted": deleted}
        case _:
            name = type(event).__name__
            return {"event": name[0].lower() + name[1:], **event._asdict()}


def _shown(entry: Any) -> Object | None:
    return None if entry is None else entry.meaning()


def _state(machine: Machine) -> Object:
    me = machine.config
    return {
        "self": {"id": me.node_id, "address": me.address, "metadata": me.metadata, "updated": machine.updated},
        "members": {
            member.address: {
                "id": member.id,
                "state": member.state,
                "updated": member.updated,
                "metadata": member.metadata,
            }
            for member in machine.members
        },
        "entries": {entry.key: entry.meaning() for entry in machine.store},
        "counters": machine.counters,
        "synchronized": machine.is_synchronized,
    }


def main(adapter: Adapter) -> None:
    # Only responses may reach the suite: everything else that prints goes to standard error.
    output = os.fdopen(os.dup(sys.stdout.fileno()), "wb")
    os.dup2(sys.stderr.fileno(), sys.stdout.fileno())
    serve(sys.stdin.buffer, output, adapter)


if __name__ == "__main__":
    main(Adapter())
