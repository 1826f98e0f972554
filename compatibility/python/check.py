"""Uses every public name of the Python library as a program would, and compares all signatures."""

import asyncio
import inspect
import sys

import mumbai_gossip
import mumbai_gossip.aio
import mumbai_gossip.events
from mumbai_gossip import ProductionGossipProtocol
from promises import WORK, contains, expect, known, promise, run, wait_for

KEY = "1f" * 32

# Every call that fits one of these signatures must still be possible. A new parameter needs a default.
SIGNATURES = {
    "ProductionGossipProtocol": """(node_id, host, port, initial_nodes=None, *, cluster="", metadata=None, advertise=None,
        parameters=None, legacy=False, on_event=None, key_file=None, plain=None, state_dir=None)""",
    "ProductionGossipProtocol.start": "(self)",
    "ProductionGossipProtocol.stop": "(self)",
    "ProductionGossipProtocol.kill": "(self)",
    "ProductionGossipProtocol.set_local_data": "(self, key, value)",
    "ProductionGossipProtocol.register": "(self, key, value)",
    "ProductionGossipProtocol.delete_local_data": "(self, key)",
    "ProductionGossipProtocol.get_cluster_data": "(self, key)",
    "ProductionGossipProtocol.entries": "(self, prefix='')",
    "ProductionGossipProtocol.members": "(self)",
    "ProductionGossipProtocol.watch_keys": "(self, prefix='')",
    "ProductionGossipProtocol.watch_members": "(self)",
    "ProductionGossipProtocol.add_node": "(self, node_id, host, port)",
    "ProductionGossipProtocol.ping_node": "(self, node_id)",
    "ProductionGossipProtocol.metrics": "(self)",
    "ProductionGossipProtocol.get_cluster_status": "(self)",
    "Subscription": "()",
    "Subscription.call": "(self, listener)",
    "Subscription.close": "(self)",
    "EntryChanged": "(key, before, after, deleted)",
    "MemberChanged": "(id, address, before, after)",
    "Missed": "(events)",
    "EntryStatus": "(value, timestamp, source_node, registered)",
    "MemberStatus": "(id, address, state, metadata, silence)",
    "Metric": "(name, help, is_counter, labels, samples)",
    "Refused": "(reason)",
    "events.Restarted": "(id, address)",
    "events.IdConflict": "(address)",
    "events.ClockSkew": "(id, address, difference)",
    "events.Synchronized": "()",
    "events.SeedsSilent": "(addresses)",
    "aio.AsyncNode": "(node)",
    "aio.AsyncNode.start": "(self)",
    "aio.AsyncNode.stop": "(self)",
    "aio.AsyncNode.set_local_data": "(self, key, value)",
    "aio.AsyncNode.register": "(self, key, value)",
    "aio.AsyncNode.delete_local_data": "(self, key)",
    "aio.AsyncNode.get_cluster_data": "(self, key)",
    "aio.AsyncNode.entries": "(self, prefix='')",
    "aio.AsyncNode.members": "(self)",
    "aio.AsyncNode.watch_keys": "(self, prefix='')",
    "aio.AsyncNode.watch_members": "(self)",
}

# The fields of results, in this order, because programs also unpack them: `key, before, after, deleted = change`.
TUPLES = ["EntryChanged", "MemberChanged", "Missed", "EntryStatus", "MemberStatus", "Metric",
          "events.Restarted", "events.IdConflict", "events.ClockSkew", "events.Synchronized", "events.SeedsSilent"]

PARAMETERS = {
    "gossip_interval": 1_000, "suspect_timeout": 3_500, "failure_timeout": 6_000, "verify_timeout": 2_000,
    "reconnect_interval": 10_000, "dead_retention": 60_000, "remembered_retention": 86_400_000, "sync_interval": 10_000,
    "broadcast_interval": 10, "fanout": 3, "max_packet_size": 1_400, "compression_threshold": 200, "max_members": 1_024,
    "max_entries": 65_536, "max_tombstones": 1_048_576, "max_future_skew": 86_400_000, "tombstone_retention": 86_400_000,
    "seal_window": 300_000, "clock_warning": 5_000,
}


def public(name):
    """The object with a name such as `aio.AsyncNode.start`."""
    found = mumbai_gossip
    for part in name.split("."):
        found = getattr(found, part)
    return found


def signature_of(text):
    """The signature that a text in `SIGNATURES` describes."""
    return inspect.signature(eval(f"lambda {' '.join(text.split())[1:-1]}: 0"))


def calls(signature):
    """The calls that a signature allows: by position and by name, with and without what is optional."""
    parameters = list(signature.parameters.values())
    by_position = [it for it in parameters if it.kind is it.POSITIONAL_OR_KEYWORD]
    needed = [it for it in by_position if it.default is it.empty]
    own = 1 if parameters and parameters[0].name == "self" else 0
    yield [0] * len(needed), {}
    yield [0] * len(by_position), {it.name: 0 for it in parameters if it.kind is it.KEYWORD_ONLY}
    yield [0] * own, {it.name: 0 for it in parameters[own:]}


def started(id="a", seeds=(), **options):
    return ProductionGossipProtocol(id, "127.0.0.1", 0, list(seeds), **options)


def next_change(changes, kind):
    return next(change for change in changes if isinstance(change, kind))


def main():
    for name, text in SIGNATURES.items():
        with promise(f"{name}{' '.join(text.split())}"):
            for positional, named in calls(signature_of(text)):
                inspect.signature(public(name)).bind(*positional, **named)

    for name in TUPLES:
        with promise(f"{name} is a tuple of its fields"):
            expect(list(public(name)._fields), list(signature_of(SIGNATURES[name]).parameters))

    for name in ("ConfigError", "EntryChanged", "EntryStatus", "Event", "MemberChanged", "MemberStatus", "Metric", "Missed", "NodeStopped",
                 "Parameters", "ProductionGossipProtocol", "Refused", "StartError", "Subscription", "__version__"):
        with promise(f"from mumbai_gossip import {name}"):
            expect(hasattr(mumbai_gossip, name), True)
            assert name in mumbai_gossip.__all__ or name == "__version__", "it is no longer in __all__"

    with promise("wait_until_loaded returns True for a node that starts a cluster, in both APIs"):
        node = started()
        node.start()
        expect([node.wait_until_loaded(timeout=20), asyncio.run(mumbai_gossip.aio.AsyncNode(node).wait_until_loaded(20))], [True, True])
        node.stop()

    with promise("Parameters have their names and defaults"):
        parameters = mumbai_gossip.Parameters()
        expect({name: getattr(parameters, name) for name in PARAMETERS}, PARAMETERS)
        mumbai_gossip.Parameters(**PARAMETERS)
        expect(list(parameters[:19]), list(PARAMETERS.values()))

    with promise("Parameters and starts raise ConfigError, which is a ValueError"):
        for wrong in (lambda: mumbai_gossip.Parameters(fanout=33), lambda: mumbai_gossip.Parameters(other=1), started("no id").start,
                      started(plain="send").start):
            try:
                wrong()
            except mumbai_gossip.ConfigError as why:
                assert isinstance(why, ValueError)
            else:
                raise AssertionError("no ConfigError")

    with promise("a taken port raises StartError"), started() as node:
        try:
            ProductionGossipProtocol("b", "127.0.0.1", node.port).start()
        except mumbai_gossip.StartError as why:
            contains(str(why), str(node.port))
        else:
            raise AssertionError("no StartError")

    with promise("a node writes, reads, registers and deletes"), started() as node:
        node.set_local_data("k", {"cpu": 0.75})
        node.register(key="service/a", value=8080)
        expect(node.get_cluster_data("k"), {"cpu": 0.75})
        entry = node.entries("service/")["service/a"]
        expect((entry.value, entry.source_node, entry.registered, entry.timestamp > 0), (8080, "a", True, True))
        node.delete_local_data("k")
        expect(node.get_cluster_data("k"), None)

    with promise("a node keeps writes before its start"):
        node = started()
        node.set_local_data("k", 1)
        expect(node.get_cluster_data("k"), 1)
        node.start()
        expect(node.entries()["k"].value, 1)
        node.stop()

    with promise("refused writes raise Refused with a reason"), started() as node:
        for key, reason in (("", "entry.key"), ("k", "entry.size")):
            try:
                node.set_local_data(key, "x" * 700)
            except mumbai_gossip.Refused as why:
                expect(why.reason, reason)
            else:
                raise AssertionError("no Refused")

    with promise("writes to a stopped node raise NodeStopped, which is a RuntimeError"):
        try:
            started().delete_local_data("k")
        except mumbai_gossip.NodeStopped as why:
            assert isinstance(why, RuntimeError)
        else:
            raise AssertionError("no NodeStopped")

    with promise("a node has its attributes"), started() as node:
        expect((node.node_id, node.host, node.address), ("a", "127.0.0.1", f"127.0.0.1:{node.port}"))
        expect((node.running, node.is_synchronized, node.parameters.fanout), (True, True, 3))
        settings = {"gossip_interval": 1.0, "suspect_timeout": 3.5, "failure_timeout": 6.0, "fanout": 3, "compression_threshold": 200,
                    "max_packet_size": 1400}
        expect(known(node.config, *settings), settings)

    with promise("nodes join, list and ping members"), started(metadata={"office": "worli"}) as a, started("b") as b:
        b.add_node("a", "127.0.0.1", a.port)
        member = wait_for("b lists a", b.members)[0]
        expect((member.id, member.address, member.state, member.metadata), ("a", a.address, "ALIVE", {"office": "worli"}))
        assert 0 <= member.silence < 60
        expect((b.ping_node("a"), b.ping_node("nobody")), (True, False))

    with promise("a subscription gets changes of keys"), started() as node:
        changes = node.watch_keys("k")
        node.set_local_data("k", 1)
        node.delete_local_data("k")
        expect([next(changes), next(changes)], [("k", None, 1, False), ("k", 1, None, True)])
        node.stop()
        expect(list(changes), [])

    with promise("a subscription gets changes of members and a leave"), started() as a:
        changes = a.watch_members()
        with started("b", [("127.0.0.1", a.port)]) as b:
            expect(next(changes), ("b", b.address, None, "ALIVE"))
        expect(next(changes), ("b", b.address, "ALIVE", "DEAD"))

    with promise("on_event and Subscription.call get events"):
        events, called = [], []
        with started(on_event=events.append) as node:
            node.watch_keys().call(called.append)
            node.set_local_data("k", 1)
            wait_for("both got the change", lambda: ("k", None, 1, False) in events and called)
            assert mumbai_gossip.events.Synchronized() in events

    with promise("a slow consumer gets Missed"), started() as node:
        changes = node.watch_keys()
        for value in range(10_003):
            node.set_local_data("k", value)
        expect(next(changes), mumbai_gossip.Missed(events=3))

    with promise("a node continues from its state directory"):
        for value in (None, 1):
            with started(state_dir=str(WORK / "python-state")) as node:
                expect(node.get_cluster_data("k"), value)
                node.set_local_data("k", 1)

    with promise("nodes with a key file find each other, with all options"):
        keys = WORK / "cluster.key"
        keys.write_text(KEY)
        options = {"cluster": "c", "advertise": ("127.0.0.1", 0), "key_file": str(keys), "plain": "accept", "legacy": True,
                   "parameters": mumbai_gossip.Parameters(gossip_interval=500)}
        with started(**options) as a, started("b", [("127.0.0.1", a.port)], **options) as b:
            wait_for("b lists a", b.members)
            wait_for("b counts the key", lambda: sum(b.get_cluster_status()["accepted_by_key"].values()))

    with promise("get_cluster_status has its fields"), started() as a, started("b", [("127.0.0.1", a.port)]) as b:
        wait_for("b lists a", b.members)
        b.set_local_data("k", 1)
        status = b.get_cluster_status()
        contains(status, "accepted_by_key", "cluster_nodes", "local_node", "local_state", "refused_input", "statistics")
        expect(known(status["local_node"], "node_id", "address", "state"), {"node_id": "b", "address": b.address, "state": "alive"})
        contains(status["cluster_nodes"]["a"], "address", "state", "last_seen", "last_seen_ago", "metadata")
        contains(status["local_state"]["k"], "value", "timestamp", "version", "sourceNode")
        contains(status["statistics"], "messages_sent", "messages_received", "bytes_sent", "bytes_received", "failed_sends")

    with promise("metrics have their names"), started() as node:
        names = {metric.name: metric.labels for metric in node.metrics()}
        contains(names, *(f"mumbai_gossip_{name}" for name in (
            "members", "entries", "free_entries", "synchronized", "sent_datagrams_total", "sent_bytes_total", "failed_sends_total",
            "received_datagrams_total", "received_bytes_total", "refused_total", "accepted_total")))
        expect((names["mumbai_gossip_members"], names["mumbai_gossip_refused_total"]), (("state",), ("reason",)))

    with promise("AsyncNode works with async with and async for"):
        async def use():
            async with mumbai_gossip.aio.AsyncNode(started()) as node:
                changes = node.watch_keys("k")
                members = node.watch_members()
                await node.set_local_data("k", 1)
                await node.register("r", 2)
                async for change in changes:
                    expect(change.after, 1)
                    break
                expect((node.get_cluster_data("k"), sorted(await node.entries()), await node.members()), (1, ["k", "r"], []))
                await node.delete_local_data("k")
                members.close()
                expect(node.node.running, True)
        asyncio.run(asyncio.wait_for(use(), 20))

    with promise("a node restarts, and kill stops it"):
        node = started()
        node.start()
        node.stop()
        node.start()
        node.kill()
        expect(node.running, False)

    with promise("the package runs as python -m mumbai_gossip"):
        expect(run([sys.executable, "-m", "mumbai_gossip", "--version"]).returncode, 0)


main()
