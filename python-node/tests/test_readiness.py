"""What a node holds when it becomes ready while its peers restart, in virtual time."""

from __future__ import annotations

import unittest
from functools import partial

from virtual import Cluster, address

from mumbai_gossip._protocol.lifecycle import Discovering
from mumbai_gossip._protocol.sync import Activity
from mumbai_gossip._time import Mono
from mumbai_gossip._wire.json_text import parse
from mumbai_gossip._wire.message import inflate, read
from mumbai_gossip.parameters import Parameters

OLDEST = 0
SECOND = 1
EMPTY_SEED = 2
READER = 3


class RollingRestart(unittest.TestCase):
    """The two oldest nodes hold a key. The empty seed never finishes loading."""

    def setUp(self) -> None:
        self.ignores_sync: set[str] = set()
        self.hidden_from_reader: set[str] = set()

        self.cluster = Cluster(1)
        self.cluster.write(OLDEST, "key")
        self.cluster.run(1_000)
        self.cluster.add(SECOND)
        self.cluster.run(110_000)

        self.cluster.is_cut = self.is_dropped
        self.cluster.add(EMPTY_SEED)
        self.cluster.run(2_500)

    def is_dropped(self, source: str, to: str) -> bool:
        _, _, datagram = self.cluster.sent[-1]
        message = read(parse(inflate(datagram)), [])
        if message.digests is not None:
            return source != address(READER) or to in self.ignores_sync
        return to == address(READER) and source in self.hidden_from_reader

    def reader_knows(self, member: str) -> bool:
        return member in self.cluster.states(READER)

    def join_through(self, seed: int) -> None:
        """Lets the reader sync with its seed, then find the oldest member, and then the second oldest."""
        self.hidden_from_reader = {address(OLDEST), address(SECOND)} - {address(seed)}
        reader = self.cluster.add(READER, seeds=[address(seed)])
        self.cluster.run(5_000, lambda: reader.is_synchronized)

        self.hidden_from_reader.discard(address(OLDEST))
        self.cluster.run(5_000, partial(self.reader_knows, address(OLDEST)))
        self.hidden_from_reader.clear()

    def restart_oldest_during_its_exchange(self) -> None:
        self.cluster.run(1_200)
        self.cluster.add(OLDEST)
        self.ignores_sync.clear()

    def assert_waits_for_a_response(self, milliseconds: int) -> None:
        self.ignores_sync = {address(SECOND), address(EMPTY_SEED)}
        self.cluster.run(milliseconds)
        self.assertFalse(self.cluster[READER].is_loaded)

        self.ignores_sync.clear()
        self.assert_ready_within(5_000)

    def assert_ready_within(self, milliseconds: int) -> None:
        self.cluster.run(milliseconds, lambda: self.cluster[READER].is_loaded)
        self.assertTrue(self.cluster[READER].is_loaded)

    def assert_ready_with_key_within(self, milliseconds: int) -> None:
        self.assert_ready_within(milliseconds)
        self.assertIn("key", self.cluster.contents(READER))

    def test_a_node_whose_seed_is_still_loading_waits_for_the_oldest_member(self) -> None:
        self.join_through(EMPTY_SEED)
        self.assert_ready_with_key_within(1_500)

    def test_the_oldest_member_is_awaited_even_if_younger_members_have_filled_the_queue(self) -> None:
        self.cluster = Cluster(1)
        self.cluster.write(OLDEST, "key")
        self.cluster.run(5_000)
        self.cluster.is_cut = self.is_dropped
        for number in [10, 11, 12, 13, EMPTY_SEED]:
            self.cluster.add(number)
            self.cluster.run(2_500)

        # The reader finds the members from the youngest to the oldest, during its first exchange.
        by_age = [address(number) for number in [13, 12, 11, 10, OLDEST]]
        self.ignores_sync = {address(EMPTY_SEED)}
        self.cluster.paused = set(by_age)
        self.cluster.add(READER, seeds=[address(EMPTY_SEED)])
        for member in by_age:
            self.cluster.paused.remove(member)
            self.cluster.run(2_000, partial(self.reader_knows, member))

        self.ignores_sync.clear()
        self.assert_ready_with_key_within(1_500)

    def test_a_node_with_an_established_seed_does_not_wait_for_the_oldest_member(self) -> None:
        self.ignores_sync = {address(OLDEST)}
        self.join_through(SECOND)
        self.assert_ready_with_key_within(1_000)

    def test_a_partner_that_restarts_during_the_initial_sync_is_replaced(self) -> None:
        self.ignores_sync = {address(OLDEST)}
        self.cluster.add(READER)
        self.restart_oldest_during_its_exchange()
        self.assert_ready_with_key_within(2_000)

    def test_an_oldest_member_that_restarts_is_replaced(self) -> None:
        self.ignores_sync = {address(OLDEST)}
        self.join_through(EMPTY_SEED)
        self.restart_oldest_during_its_exchange()
        self.assert_waits_for_a_response(2_500)

    def test_an_oldest_member_that_crashes_is_replaced(self) -> None:
        self.join_through(EMPTY_SEED)
        self.ignores_sync = {address(EMPTY_SEED)}
        del self.cluster.nodes[address(OLDEST)]
        self.assert_ready_with_key_within(10_000)

    def test_a_node_syncs_with_its_seed_again_if_no_older_member_remains(self) -> None:
        self.ignores_sync = {address(OLDEST)}
        self.join_through(EMPTY_SEED)
        del self.cluster.nodes[address(OLDEST)]
        del self.cluster.nodes[address(SECOND)]
        self.assert_waits_for_a_response(15_000)

    def test_members_that_only_answer_probes_delay_readiness_by_at_most_30_intervals(self) -> None:
        self.ignores_sync = {address(OLDEST), address(SECOND)}
        self.join_through(EMPTY_SEED)
        self.ignores_sync.add(address(EMPTY_SEED))
        # The node notices the limit at its next tick.
        self.assert_ready_within(30_500)


class Patience(unittest.TestCase):
    def test_an_exchange_that_brings_entries_is_awaited_for_ten_more_sync_intervals(self) -> None:
        discovering = Discovering(synchronized=Mono(0), last_found=Mono(0))
        self.assertTrue(discovering.may_wait_for(Activity.RECEIVING, Parameters(), Mono(129_999)))
        self.assertFalse(discovering.may_wait_for(Activity.RECEIVING, Parameters(), Mono(130_000)))


if __name__ == "__main__":
    unittest.main()
