"""The published class over loopback UDP."""

import asyncio
import contextlib
import io
import os
import random
import signal
import socket
import subprocess
import sys
import threading
import time
import unittest
import zlib
from collections.abc import Sequence
from typing import Any
from unittest import mock

from process import ENVIRONMENT
from support import eventually, vectors

from mumbai_gossip import ConfigError, NodeStopped, Parameters, ProductionGossipProtocol, Refused, StartError
from mumbai_gossip._api.subscription import Subscription
from mumbai_gossip._cli.demo import mumbai_distributed_system_demo
from mumbai_gossip._protocol.machine import Machine
from mumbai_gossip._runtime.loop import Runtime
from mumbai_gossip._runtime.seeds import Seeds
from mumbai_gossip._time import Wall
from mumbai_gossip._wire.entry import Entry
from mumbai_gossip._wire.json_text import parse
from mumbai_gossip._wire.message import Message, encode, inflate, read
from mumbai_gossip.events import EntryChanged, Event, IdConflict, MemberChanged, Missed, Synchronized

FAST = Parameters(
    gossip_interval=100, suspect_timeout=1_000, failure_timeout=2_000, verify_timeout=400, reconnect_interval=500
)


def node(name: str, *known: ProductionGossipProtocol, **options: object) -> ProductionGossipProtocol:
    addresses = [(other.host, other.port) for other in known]
    return ProductionGossipProtocol(name, "127.0.0.1", 0, addresses, parameters=FAST, **options)  # type: ignore[arg-type]


def state(of: ProductionGossipProtocol, name: str) -> str | None:
    member = of.get_cluster_status()["cluster_nodes"].get(name)
    return None if member is None else member["state"]


class PublishedSurface(unittest.TestCase):
    def test_brackets_around_a_host_are_not_doubled(self) -> None:
        for host in ("::1", "[::1]"):
            self.assertEqual(ProductionGossipProtocol("a", host, 1).address, "[::1]:1")

    def test_integers_that_readers_would_not_see_are_refused(self) -> None:
        with node("a") as a:
            value: object
            for value in (2**53 + 1, [{"id": -1234567890123456789}], (10**30,), -(2**63)):
                with self.assertRaisesRegex(Refused, "^cannot store 'id': .* store it as a string$"):
                    a.set_local_data("id", value)

            with self.assertRaisesRegex(ConfigError, "^invalid metadata: .* store it as a string$"):
                node("b", metadata={"id": 2**53 + 1}).start()

            for value in (10**18, 123456789012345670000, 10**21, 1e300, 2**53, True):
                a.set_local_data("id", value)
                self.assertEqual(a.get_cluster_data("id"), value)
                a.set_local_data("id", a.get_cluster_data("id"))

    def test_two_nodes_share_members_and_data(self) -> None:
        with node("a") as a, node("b", a) as b:
            a.set_local_data("k", {"nested": [1, 2.5, None, "ü"]})
            eventually(lambda: b.get_cluster_data("k") == {"nested": [1, 2.5, None, "ü"]}, "the value arrives")
            eventually(lambda: state(a, "b") == "alive", "b is a member")

            status = b.get_cluster_status()
            self.assertEqual(status["local_node"], {"node_id": "b", "address": b.address, "state": "alive"})
            self.assertEqual(status["cluster_nodes"]["a"]["address"], a.address)
            self.assertEqual(status["local_state"]["k"]["sourceNode"], "a")
            self.assertGreater(status["statistics"]["messages_sent"], 0)

            b.delete_local_data("k")
            eventually(lambda: a.get_cluster_data("k") is None, "the deletion arrives")

    def test_a_node_that_stops_after_many_writes_sends_them_all_first(self) -> None:
        with node("a") as a:
            with node("b", a) as b:
                eventually(lambda: state(b, "a") == "alive", "b has joined")
                for number in range(1_000):
                    b.set_local_data(f"k{number}", number)
            eventually(lambda: state(a, "b") == "dead", "a marks b DEAD")
            self.assertEqual(len(a.entries("k")), 1_000)

    def test_a_node_that_stops_before_it_has_joined_sends_its_entries_first(self) -> None:
        with node("a") as a:
            with node("b", a) as b:
                b.set_local_data("early", 1)
            eventually(lambda: a.get_cluster_data("early") == 1, "the entry arrives")

    def test_a_start_waits_for_a_stop_in_another_thread(self) -> None:
        stops = threading.Event()
        leave = Runtime.leave

        def report_and_leave(runtime: Runtime, seconds: float) -> None:
            stops.set()
            leave(runtime, seconds)

        with node("a") as a, mock.patch.object(Runtime, "leave", report_and_leave):
            stop = threading.Thread(target=a.stop)
            stop.start()
            stops.wait()
            a.start()
            stop.join()
            self.assertTrue(a.running)

    def test_registrations_of_a_stopped_node_disappear_and_it_can_start_again(self) -> None:
        with node("a") as a:
            b = node("b", a)
            b.register("b/port", 80)
            b.start()
            eventually(lambda: a.get_cluster_data("b/port") == 80, "the registration arrives")

            b.stop()
            eventually(lambda: state(a, "b") == "dead", "a marks b DEAD")
            self.assertIsNone(a.get_cluster_data("b/port"))

            samples = {metric.name: metric.samples for metric in a.metrics()}
            self.assertEqual(samples["mumbai_gossip_entries"], [((), 0)], "as readers see them")
            self.assertEqual(samples["mumbai_gossip_free_entries"], [((), 65_536)], "it takes no space")
            self.assertEqual(samples["mumbai_gossip_tombstones"], [((), 1)], "b has deleted it")
            self.assertEqual(samples["mumbai_gossip_free_tombstones"], [((), 1_048_575)])
            self.assertFalse(b.running)
            self.assertEqual(b.get_cluster_status()["local_node"]["state"], "stopped")
            self.assertIn("a", b.get_cluster_status()["cluster_nodes"], "the last members")

            with b:
                eventually(lambda: state(a, "b") == "alive", "b is back")

    def test_data_survives_stop_and_start(self) -> None:
        a = node("a")
        with a:
            a.set_local_data("k", 1)
            a.register("r", 1)

        for _ in range(2):
            self.assertEqual(a.get_cluster_data("k"), 1)
            with a:
                self.assertEqual(a.get_cluster_data("k"), 1)
                self.assertIsNone(a.get_cluster_data("r"))

    def test_a_second_start_or_stop_does_nothing(self) -> None:
        a = node("a")
        a.stop()
        a.start()

        port = a.port
        a.start()
        self.assertEqual(a.port, port)
        self.assertTrue(a.running)

        a.stop()
        a.stop()
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as free:
            free.bind(("127.0.0.1", port))

    def test_errors_of_callers_raise(self) -> None:
        with node("a") as a:
            with self.assertRaises(StartError):
                ProductionGossipProtocol("b", "127.0.0.1", a.port).start()

            for value in ("x" * 1_000, float("nan"), "\ud800", object(), {1: 1, "1": 2}, 10**400):
                with self.assertRaises(Refused):
                    a.set_local_data("k", value)

            for key in ("", "x" * 257, "\ud800"):
                with self.assertRaises(Refused):
                    a.set_local_data(key, 1)

            with self.assertRaises(Refused):
                a.delete_local_data("nothing")
            self.assertIsNone(a.get_cluster_data("k"))

        with self.assertRaises(NodeStopped):
            a.delete_local_data("k")

        with self.assertRaises(ValueError):
            ProductionGossipProtocol("a", "127.0.0.1", 0, [("localhost", 65_536)])

    def test_a_written_value_does_not_change_with_the_object(self) -> None:
        with node("a") as a:
            mine = {"list": [1]}
            a.set_local_data("k", mine)
            mine["list"].append(2)
            a.get_cluster_data("k")["list"].append(3)
            self.assertEqual(a.get_cluster_data("k"), {"list": [1]})

    def test_a_caller_can_wait_until_a_new_node_shows_all_registrations(self) -> None:
        with contextlib.ExitStack() as stack:
            cluster: list[ProductionGossipProtocol] = []
            for name in "abcdef":
                cluster.append(stack.enter_context(node(name, *cluster[:1])))
                cluster[-1].register(f"service/{name}", 1)
            eventually(lambda: len(cluster[0].entries()) == 6, "the first node shows all")

            # The others have one `gossip_interval` to answer, and that of `FAST` is short for a busy machine.
            seeds = [(cluster[0].host, cluster[0].port)]
            newcomer = stack.enter_context(ProductionGossipProtocol("newcomer", "127.0.0.1", 0, seeds))
            self.assertTrue(newcomer.wait_until_loaded(timeout=20))
            self.assertEqual(sorted(newcomer.entries()), [f"service/{name}" for name in "abcdef"])

            with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as silent:
                silent.bind(("127.0.0.1", 0))
                alone = stack.enter_context(ProductionGossipProtocol("alone", "127.0.0.1", 0, [silent.getsockname()]))
                self.assertFalse(alone.wait_until_loaded(timeout=0.05))

        with self.assertRaises(NodeStopped):
            newcomer.wait_until_loaded()

    def test_add_node_joins_by_an_address_and_ping_node_probes_a_member(self) -> None:
        with node("a") as a, node("b") as b:
            self.assertFalse(b.ping_node("a"), "a is not a member yet")
            b.add_node("a", a.host, a.port)
            eventually(lambda: state(b, "a") == "alive", "a is a member")
            self.assertTrue(b.ping_node("a"))

    def test_many_threads_may_use_one_node(self) -> None:
        with node("a") as a, node("b", a) as b:

            def work(number: int) -> None:
                for step in range(50):
                    a.set_local_data(f"k{number}-{step % 10}", step)
                    a.get_cluster_status()

            threads = [threading.Thread(target=work, args=(number,)) for number in range(8)]
            for thread in threads:
                thread.start()
            for thread in threads:
                thread.join(60)

            last = {f"k{number}-{step}": 40 + step for number in range(8) for step in range(10)}
            eventually(lambda: all(b.get_cluster_data(key) == last[key] for key in last), "all values arrive")

    def test_a_listener_gets_events_and_may_call_the_node(self) -> None:
        heard: list[Event] = []

        def listen(event: Event) -> None:
            heard.append(event)
            if isinstance(event, EntryChanged) and event.key == "request":
                listener.set_local_data("response", 42)
            raise RuntimeError("a failing listener does not stop the node")

        with node("a") as a, self.assertLogs("mumbai_gossip", "ERROR"):
            listener = node("b", a, on_event=listen)
            with listener:
                a.set_local_data("request", 1)
                eventually(lambda: a.get_cluster_data("response") == 42, "the listener responds")
                eventually(lambda: Synchronized() in heard, "it is synchronized")
                self.assertTrue(listener.is_synchronized)

        self.assertIn(MemberChanged("a", a.address, None, "ALIVE"), heard)

    def test_a_slow_listener_does_not_stop_the_node(self) -> None:
        called = threading.Event()
        done = threading.Event()

        def listen(_event: Event) -> None:
            called.set()
            done.wait(30)

        with node("a") as a, node("b", a, on_event=listen) as b:
            self.addCleanup(done.set)
            self.assertTrue(called.wait(10))
            a.set_local_data("k", 1)
            eventually(lambda: b.get_cluster_data("k") == 1, "b receives while its listener waits", 5)
            done.set()

    def test_keys_can_be_watched_by_prefix(self) -> None:
        heard: list[EntryChanged | Missed] = []
        with node("a") as a, node("b", a) as b:
            changes = a.watch_keys("x/")
            a.watch_keys("x/").call(heard.append)

            a.set_local_data("x/1", [1])
            a.set_local_data("y/1", 1)
            b.register("x/2", "here")
            eventually(lambda: a.get_cluster_data("x/2") == "here", "the registration arrives")
            self.assertEqual({key: entry.value for key, entry in a.entries("x/").items()}, {"x/1": [1], "x/2": "here"})

            b.stop()
            eventually(lambda: a.get_cluster_data("x/2") is None, "the registration disappears")

        seen = [
            EntryChanged("x/1", None, [1], deleted=False),
            EntryChanged("x/2", None, "here", deleted=False),
            EntryChanged("x/2", "here", None, deleted=True),
        ]
        self.assertEqual(list(changes), seen, "it ends with the node")
        eventually(lambda: heard == seen, "the listener gets the same")

    def test_a_subscription_waits_for_the_first_start_but_not_for_a_stopped_node(self) -> None:
        a = node("a")
        early = a.watch_keys()
        a.set_local_data("k", 1)
        with a:
            self.assertEqual(next(early), EntryChanged("k", None, 1, deleted=False))

        for changes in (early, a.watch_keys(), a.watch_members()):
            consumer = threading.Thread(target=list, args=(changes,), daemon=True)
            consumer.start()
            consumer.join(10)
            self.assertFalse(consumer.is_alive(), "it ends")

        with a:
            again = a.watch_keys()
            a.set_local_data("k", 2)
            self.assertEqual(next(again), EntryChanged("k", 1, 2, deleted=False))

    def test_members_can_be_watched_with_asyncio(self) -> None:
        async def first(changes: Subscription[MemberChanged]) -> MemberChanged | Missed | None:
            with contextlib.suppress(asyncio.TimeoutError):
                await asyncio.wait_for(changes.__anext__(), 0.01)
            threading.Timer(0.01, a.add_node, ("b", b.host, b.port)).start()
            async for change in changes:
                return change
            return None

        with node("a") as a, node("b") as b:
            found = asyncio.run(asyncio.wait_for(first(a.watch_members()), 20))
            self.assertEqual(found, MemberChanged("b", b.address, None, "ALIVE"))

    def test_a_slow_consumer_learns_how_many_events_it_missed(self) -> None:
        subscription: Subscription[int] = Subscription()
        for number in range(10_005):
            subscription.add(number)
        subscription.close()
        self.assertEqual(list(subscription), [Missed(5), *range(5, 10_005)])

    def test_two_nodes_with_one_id_report_each_other(self) -> None:
        heard: list[Event] = []
        twin = node("a", on_event=heard.append)
        with self.assertLogs("mumbai_gossip", "ERROR") as logs, node("a") as a, twin:
            twin.add_node("a", a.host, a.port)
            eventually(lambda: IdConflict(a.address) in heard, "the second one reports the first", 5)
            eventually(lambda: any(twin.address in line for line in logs.output), "the first one reports the second", 5)

    def test_the_demonstration_ends_with_two_dead_members(self) -> None:
        said = io.StringIO()
        with contextlib.redirect_stdout(said):
            mumbai_distributed_system_demo()
        self.assertEqual(said.getvalue().count("Known nodes: 4"), 5)
        self.assertEqual(said.getvalue().count("Alive=2, Suspect=0, Dead=2"), 3)


class HostNames(unittest.TestCase):
    """Names that a test can change, like those of a Kubernetes service."""

    def setUp(self) -> None:
        self.names: dict[str, list[ProductionGossipProtocol]] = {}
        self.answer = threading.Event()
        self.addCleanup(self.answer.set)
        find = socket.getaddrinfo

        def find_changed(host: bytes, port: int, *options: int) -> Sequence[object]:
            if not host.endswith(b".test"):
                return find(host, port, *options)
            if host == b"slow.test":
                self.answer.wait(30)
            if host.decode() not in self.names:
                raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
            return [(socket.AF_INET, 2, 17, "", ("127.0.0.1", of.port)) for of in self.names[host.decode()]]

        patched = mock.patch("socket.getaddrinfo", find_changed)
        patched.start()
        self.addCleanup(patched.stop)

    def test_all_addresses_of_a_name_are_used(self) -> None:
        with node("a") as a, node("b") as b:
            self.names["all.test"] = [a, b]
            with ProductionGossipProtocol("c", "127.0.0.1", 0, [("all.test", 1)], parameters=FAST) as c:
                eventually(lambda: state(c, "a") == state(c, "b") == "alive", "both are members")

    def test_a_name_that_gets_an_address_later_is_only_a_warning(self) -> None:
        c = ProductionGossipProtocol("c", "127.0.0.1", 0, [("late.test", 1)], parameters=FAST)
        with self.assertLogs("mumbai_gossip", "WARNING") as logs, node("a") as a, c:
            eventually(lambda: any("late.test" in line for line in logs.output), "the name is in the log")
            self.assertFalse(c.is_synchronized)
            self.names["late.test"] = [a]
            eventually(lambda: state(c, "a") == "alive", "a is a member")

    def test_a_node_with_other_members_soon_finds_the_replacement_of_a_dead_seed(self) -> None:
        with node("old") as old, node("new") as new:
            self.names["seed.test"] = [old]
            a = ProductionGossipProtocol("a", "127.0.0.1", 0, [("seed.test", 1)], parameters=FAST)
            with a, node("b", a):
                eventually(lambda: state(a, "old") == state(a, "b") == "alive", "both are members")

                self.names["seed.test"] = [new]
                old.stop()
                eventually(lambda: state(a, "new") == "alive", "the replacement is a member", 30)

    def test_a_name_with_only_the_own_address_begins_a_cluster(self) -> None:
        c = ProductionGossipProtocol("c", "127.0.0.1", 0, [("own.test", 1)], parameters=FAST)
        self.names["own.test"] = [c]
        with c:
            eventually(lambda: c.is_synchronized, "it is the first node")

    def test_a_slow_name_server_does_not_stop_the_node(self) -> None:
        with node("a") as a:
            b = ProductionGossipProtocol("b", "127.0.0.1", 0, [("slow.test", 1), (a.host, a.port)], parameters=FAST)
            with b:
                eventually(lambda: state(b, "a") == "alive", "a is a member")
                a.set_local_data("k", 1)
                eventually(lambda: b.get_cluster_data("k") == 1, "it receives while the name is looked up", 5)
                self.assertFalse(self.answer.is_set())


class Robustness(unittest.TestCase):
    def test_a_loop_over_changes_does_not_keep_a_process_from_ending(self) -> None:
        # Two threads write: `print` would write the end of the line separately.
        code = """if True:
            import asyncio, sys, threading, time
            from mumbai_gossip import ProductionGossipProtocol

            def follow(changes):
                for change in changes:
                    sys.stdout.write(change.key + "\\n")

            async def follow_async(changes):
                async for change in changes:
                    sys.stdout.write(change.key + "\\n")

            node = ProductionGossipProtocol("there", "127.0.0.1", 0, [("127.0.0.1", int(sys.argv[1]))])
            node.start()
            while not node.members():
                time.sleep(0.01)
            threading.Thread(target=follow, args=(node.watch_keys(),)).start()
            threading.Thread(target=asyncio.run, args=(follow_async(node.watch_keys()),)).start()
            node.set_local_data("k", 1)
            """
        with node("here") as here:
            command = [sys.executable, "-c", code, str(here.port)]
            got = subprocess.run(command, env=ENVIRONMENT, capture_output=True, text=True, timeout=30, check=False)
            self.assertEqual(got.returncode, 0)
            self.assertEqual(got.stdout, "k\nk\n")
            self.assertEqual(got.stderr, "")
            eventually(lambda: state(here, "there") == "dead", "it has left")

    @unittest.skipUnless(hasattr(os, "fork"), "this system has no fork")
    def test_calls_in_a_forked_child_say_what_to_do(self) -> None:
        with ProductionGossipProtocol("a", "127.0.0.1", 0) as node:
            node.set_local_data("k", 1)

            child = os.fork()
            if child == 0:
                failed = 0
                for call in (
                    lambda: node.set_local_data("k", 2),
                    lambda: node.get_cluster_data("k"),
                    node.members,
                    node.watch_keys,
                    node.watch_members,
                ):
                    try:
                        call()
                    except NodeStopped as why:
                        failed += "after the fork" in str(why)
                os._exit(failed)

            self.assertEqual(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]), 5)
            self.assertEqual(node.get_cluster_data("k"), 1)

    @unittest.skipUnless(hasattr(os, "fork"), "this system has no fork")
    def test_a_forked_child_can_read_the_events_that_were_waiting(self) -> None:
        with ProductionGossipProtocol("a", "127.0.0.1", 0) as node, node.watch_keys() as changes:
            node.set_local_data("k", 1)
            child = os.fork()
            if child == 0:
                count = 0
                try:
                    count = len(list(changes))
                finally:
                    os._exit(count)
            self.assertEqual(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]), 1)

    @unittest.skipUnless(hasattr(os, "fork"), "this system has no fork")
    def test_the_end_of_a_forked_child_is_no_departure(self) -> None:
        code = """if True:
            import os, sys, time
            from mumbai_gossip import ProductionGossipProtocol
            node = ProductionGossipProtocol("parent", "127.0.0.1", 0, [("127.0.0.1", int(sys.argv[1]))])
            node.start()
            while not node.get_cluster_status()["cluster_nodes"]:
                time.sleep(0.01)
            changes = node.watch_keys()
            child = os.fork()
            if child == 0:
                assert list(changes) == [], "it ends, because the node does not run here"
                with ProductionGossipProtocol("child", "127.0.0.1", 0) as own:
                    own.set_local_data("k", 1)
                node.stop()
                sys.exit(node.running)
            _, status = os.waitpid(child, 0)
            node.set_local_data("status", status)
            time.sleep(0.1)
            os._exit(0)
            """
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as member:
            member.bind(("127.0.0.1", 0))
            member.settimeout(20)
            port = member.getsockname()[1]
            command = [sys.executable, "-c", code, str(port)]
            parent = subprocess.Popen(command, env=ENVIRONMENT, start_new_session=True)
            self.addCleanup(parent.wait, 20)
            # With its child.
            self.addCleanup(os.killpg, parent.pid, signal.SIGKILL)

            seen: list[str] = []
            entries: list[Entry] = []
            deadline = time.monotonic() + 30
            while not entries:
                self.assertLess(time.monotonic(), deadline, "the child ends")
                datagram, source = member.recvfrom(65_536)
                message = read(parse(inflate(datagram)), [])
                seen.append(message.type)
                entries += message.entries or ()
                if message.ping_id is not None:
                    pong = Message(
                        "PONG", "m", f"127.0.0.1:{port}", Wall(1), Wall(1), ping_id=message.ping_id, metadata={}
                    )
                    member.sendto(encode(pong) or b"", source)

        self.assertEqual(entries[0].key, "status")
        self.assertEqual(entries[0].value, 0)
        self.assertNotIn("MEMBERSHIP", seen)

    def test_an_unexpected_exception_does_not_stop_a_node(self) -> None:
        receive = Machine.receive
        failures = iter([True] * 5)

        def fail_first(machine: Machine, *arguments: Any) -> Any:
            if next(failures, False):
                raise RuntimeError("raised by a test")
            return receive(machine, *arguments)

        patched = mock.patch.object(Machine, "receive", fail_first)
        with patched, self.assertLogs("mumbai_gossip", "ERROR") as logs, node("a") as a, node("b", a) as b:
            a.set_local_data("k", 1)
            eventually(lambda: b.get_cluster_data("k") == 1, "they continue")
        self.assertIn("RuntimeError: raised by a test", logs.output[0])

    def test_seeds_are_looked_up_after_an_unexpected_exception(self) -> None:
        look_up = Seeds.look_up
        failed: set[Seeds] = set()

        def fail_first(seeds: Seeds) -> Any:
            if seeds not in failed:
                failed.add(seeds)
                raise MemoryError("raised by a test")
            return look_up(seeds)

        patched = mock.patch.object(Seeds, "look_up", fail_first)
        with patched, self.assertLogs("mumbai_gossip", "ERROR"), node("a") as a, node("b", a) as b:
            eventually(lambda: state(b, "a") == "alive", "a is a member")

    def test_no_datagram_stops_a_node(self) -> None:
        generator = random.Random(1)
        datagrams = [bytes.fromhex(vector["datagram"]) for vector in vectors("decode")]
        outside = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        with outside, self.assertLogs("mumbai_gossip", "WARNING") as logs, node("a") as a, node("b", a) as b:
            for datagram in [b"", b"\x00" * 65_507, *datagrams, *[generator.randbytes(200) for _ in range(300)]]:
                outside.sendto(datagram[:65_507], ("127.0.0.1", a.port))

            a.set_local_data("k", 1)
            eventually(lambda: b.get_cluster_data("k") == 1, "it still gossips")
            b.set_local_data("l", 2)
            eventually(lambda: a.get_cluster_data("l") == 2, "it still receives")

            self.assertGreater(sum(a.get_cluster_status()["refused_input"].values()), 100)
        self.assertLess(len(logs.output), 10, "refused input is logged at a limited rate")

    def test_hosts_that_are_not_members_get_a_quarter_of_the_time(self) -> None:
        costly = zlib.compress(b'{"a":[' + b"0.1," * 4_000 + b"0]}")
        outside = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        with outside, self.assertLogs("mumbai_gossip", "WARNING"), node("a") as a, node("b", a) as b:
            eventually(lambda: state(a, "b") == "alive", "a has b as a member")

            def is_dropped() -> bool:
                for _ in range(20):
                    outside.sendto(costly, ("127.0.0.1", a.port))
                return bool(a.get_cluster_status()["refused_input"].get("sender.unknown", 0) > 1_000)

            eventually(is_dropped, "most datagrams are dropped unread")
            b.set_local_data("k", 1)
            eventually(lambda: a.get_cluster_data("k") == 1, "the member's entry arrives", 5)

    def test_a_closed_port_does_not_stop_a_node(self) -> None:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as closed:
            closed.bind(("127.0.0.1", 0))
            port = closed.getsockname()[1]

        a = ProductionGossipProtocol("a", "127.0.0.1", 0, [("127.0.0.1", port), ("::1", 9)], parameters=FAST)
        with a, node("b", a) as b:
            b.set_local_data("k", 1)
            eventually(lambda: a.get_cluster_data("k") == 1, "it receives after errors")

    def test_ipv6_nodes_find_each_other(self) -> None:
        try:
            with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as probe:
                probe.bind(("::1", 0))
        except OSError:
            self.skipTest("no IPv6 on this host")

        a = ProductionGossipProtocol("a", "::1", 0, parameters=FAST)
        with a, ProductionGossipProtocol("b", "::1", 0, parameters=FAST) as b:
            b.add_node("a", "::1", a.port)
            a.set_local_data("k", 1)
            eventually(lambda: b.get_cluster_data("k") == 1, "the value arrives")


if __name__ == "__main__":
    unittest.main()
