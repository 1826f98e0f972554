"""Single rules of the state machine, in virtual time."""

import unittest
from random import Random

from virtual import WALL, Cluster, address

from mumbai_gossip import Parameters
from mumbai_gossip._protocol.machine import Machine
from mumbai_gossip._protocol.store import Store
from mumbai_gossip._protocol.sync import Done, Partner, Sync
from mumbai_gossip._time import Mono, Wall
from mumbai_gossip._wire.entry import local_entry
from mumbai_gossip._wire.message import Message
from mumbai_gossip.events import ClockSkew, EntryChanged, IdConflict


class Determinism(unittest.TestCase):
    def test_old_registrations_are_deleted_in_an_order_that_does_not_depend_on_the_hash_seed(self) -> None:
        cluster = Cluster(2)
        keys = [f"service/{number:02}" for number in range(12)]
        for key in keys:
            cluster.write(1, key, registered=True)
        cluster.run(3_000)

        cluster.add(1)
        cluster.run(3_000)

        changes = [event for event in cluster.events[address(1)] if isinstance(event, EntryChanged)]
        received = [change.key for change in changes if not change.deleted]
        self.assertCountEqual(received, keys)
        self.assertEqual([change.key for change in changes if change.deleted], received)


class Registrations(unittest.TestCase):
    def send(self, cluster: Cluster, source: int, to: int, **entries: dict[str, object]) -> None:
        updated = cluster[source].updated
        data = {"localData": entries}
        cluster.forge(address(source), address(to), type="GOSSIP", senderId=f"n{source}", updated=updated, data=data)

    def test_a_deleted_registration_stays_deleted_even_if_its_tombstone_is_dropped_at_once(self) -> None:
        cluster = Cluster(2, max_tombstones=1, tombstone_retention=8_000)
        cluster.run(2_000)

        cluster.is_cut = lambda source, _to: source == address(0)
        cluster.write(0, "a", registered=True)
        tombstone = {"deleted": True, "sourceNode": "n1", "value": None}
        self.send(cluster, 1, 0, b={**tombstone, "timestamp": WALL + 2_002}, a={**tombstone, "timestamp": WALL + 2_001})
        cluster.run(100)

        cluster.is_cut = lambda _source, _to: False
        cluster.run(5_000)
        self.assertEqual([cluster[number].read("a") for number in (0, 1)], [None, None])

    def test_a_previous_run_s_registration_is_deleted_in_time_even_before_the_node_has_joined(self) -> None:
        cluster = Cluster(2)
        cluster.run(1_000, until=lambda: bool(cluster.states(1)))
        cluster.is_cut = lambda _source, _to: True

        self.send(cluster, 0, 1, a={"registered": True, "sourceNode": "n1", "timestamp": WALL - 1, "value": 1})
        cluster.run(1)
        self.assertIsNotNone(cluster[1].read("a"))

        cluster.run(999)
        self.assertIsNone(cluster[1].read("a"))

    def test_a_joining_clone_leaves_the_original_s_registrations_alone(self) -> None:
        cluster = Cluster(2)
        cluster.write(1, "a", registered=True)
        cluster.run(15_000)
        before = cluster.contents(0)

        cluster.add(2, node_id="n1")
        cluster.run(5_000)
        self.assertEqual(cluster.contents(2), before)

    def test_each_registration_is_renewed_when_it_is_old_or_future_dated(self) -> None:
        cluster = Cluster(1, tombstone_retention=8_000, max_future_skew=1_000)

        def timestamps() -> dict[str, int]:
            return {entry.key: int(entry.timestamp) - WALL for entry in cluster[0].store}

        for key in "aba":
            cluster.write(0, key, registered=True)
            cluster.run(1_000)
        cluster.run(2_500)
        self.assertEqual(timestamps(), {"a": 2_000, "b": 5_250})

        cluster.clocks[address(0)] = -3_000
        cluster.run(250)
        self.assertEqual(timestamps(), {"a": 2_000, "b": 2_750})

    def test_a_future_dated_registration_is_renewed_with_the_start_time_if_the_clock_is_before_the_start(self) -> None:
        cluster = Cluster(1, max_future_skew=5_000)
        cluster.run(2_000)
        cluster.write(0, "a", registered=True)

        cluster.clocks[address(0)] = -7_000
        cluster.run(250)
        self.assertEqual([int(entry.timestamp) for entry in cluster[0].store], [WALL])


class Reports(unittest.TestCase):
    def test_an_address_is_reported_once_a_minute_even_if_its_member_is_removed(self) -> None:
        cluster = Cluster(1, dead_retention=0)
        for pause, count in ((3_000, 1), (60_000, 1), (0, 2)):
            cluster.add(1, clock=7_000, node_id="n0")
            cluster.run(2_000)
            kinds = [type(event) for event in cluster.events[address(0)]]
            self.assertEqual(kinds.count(ClockSkew), count)
            self.assertEqual(kinds.count(IdConflict), count)

            cluster.do(1, Machine.leave)
            del cluster.nodes[address(1)]
            cluster.run(pause)


def response(sender: str) -> Message:
    """The last response of an exchange."""
    return Message("SYNC", sender, sender, Wall(0), Wall(0), prefix="", more="")


class Exchanges(unittest.TestCase):
    def setUp(self) -> None:
        self.sync = Sync(Parameters(), Random(1))
        self.sync.prefer("a", Mono(0))
        self.assertEqual(self.tick(0), "a")

    def tick(self, mono: int) -> str | None:
        self.sync.tick(["a", "b", "c"], Mono(mono), Partner.PREFERRED_OR_RANDOM)
        self.sync.requests(Mono(mono))
        return self.sync.partner

    def respond(self, mono: int, sender: str = "", *, skipped_future: bool = False) -> Done | None:
        message = response(sender or self.sync.partner or "")
        return self.sync.receive(message, Mono(mono), has_changes=False, skipped_future=skipped_future)

    def test_a_preferred_member_that_was_silent_keeps_its_place_in_the_queue(self) -> None:
        self.sync.prefer("a", Mono(3_600))
        self.assertNotEqual(self.tick(3_750), "a")
        self.respond(3_760)
        self.assertEqual(self.tick(4_250), "a")

    def test_skipped_entries_count_against_their_own_exchange(self) -> None:
        self.assertEqual(self.respond(10, skipped_future=True), Done(skipped_future=True))

    def test_skipped_entries_of_an_abandoned_exchange_do_not_count_against_the_next(self) -> None:
        self.sync.receive(response("a")._replace(more="1"), Mono(10), has_changes=False, skipped_future=True)
        self.assertNotEqual(self.tick(4_000), "a")
        self.assertEqual(self.respond(4_010), Done(skipped_future=False))

    def test_skipped_entries_of_an_unrequested_response_do_not_count(self) -> None:
        self.assertIsNone(self.respond(10, "b", skipped_future=True))
        self.assertEqual(self.respond(20), Done(skipped_future=False))


def test_a_renewal_does_not_fill_the_store_beyond_twice_its_limit() -> None:
    store = Store(Parameters(max_entries=1), lambda _before, _after: None)
    entries = [local_entry(key, 1, timestamp=Wall(1), source_node="own", registered=True) for key in "abc"]
    assert [store.write(entry) for entry in entries] == [False, False, True]
    assert store.entry_count == 2


if __name__ == "__main__":
    unittest.main()


def test_heartbeats_keep_a_version_0_member_alive() -> None:
    cluster = Cluster(0)
    cluster.add(0, legacy=True)
    peer = cluster.add(1)
    cluster.run(2_000)
    cluster.send(address(2), address(0), b'{"type":"GOSSIP","senderId":"old","timestamp":1,"data":{}}', 0)

    for _ in range(10):
        data = {"heartbeats": {address(2): 1}}
        cluster.forge(address(1), address(0), type="GOSSIP", senderId="n1", updated=peer.updated, data=data)
        cluster.run(1_000)
    assert cluster.states(0)[address(2)] == "ALIVE"
