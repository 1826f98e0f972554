"""Single rules of the state machine, in virtual time."""

import unittest
from random import Random

from virtual import Cluster, address

from mumbai_gossip import Parameters
from mumbai_gossip._protocol.replies import Replies
from mumbai_gossip._protocol.store import Store
from mumbai_gossip._protocol.sync import Done, Partner, Sync
from mumbai_gossip._time import Mono, Wall
from mumbai_gossip._wire.entry import local_entry
from mumbai_gossip._wire.message import Message
from mumbai_gossip.events import EntryChanged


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


def test_a_lone_node_does_not_pile_up_broadcasts_of_entries_that_it_has_dropped() -> None:
    cluster = Cluster(1, max_tombstones=1)
    for number in range(10):
        cluster.write(0, f"job/{number}")
        cluster[0].delete(cluster.now(address(0)), f"job/{number}")
        cluster.run(1)
    cluster.run(1_000)

    waiting = [number for number in range(10) if cluster[0]._node.broadcast.is_waiting(f"job/{number}")]
    assert waiting == [9]


def test_the_allowance_of_replies_is_renewed_in_each_gossip_interval() -> None:
    replies = Replies(Parameters())
    admitted = [sum(replies.admit(Mono(mono)) for _ in range(1_000)) for mono in (0, 999, 1_000)]
    assert admitted == [256, 0, 256]


if __name__ == "__main__":
    unittest.main()
