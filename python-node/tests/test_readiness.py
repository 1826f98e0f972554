"""What a node holds when it becomes ready while its peers restart, in virtual time."""

import unittest
from functools import partial

from virtual import Cluster, address

from mumbai_gossip._protocol.lifecycle import Discovering
from mumbai_gossip._protocol.machine import Snapshot
from mumbai_gossip._protocol.sync import Activity
from mumbai_gossip._time import Mono
from mumbai_gossip._wire.json_text import parse
from mumbai_gossip._wire.message import inflate, read
from mumbai_gossip.parameters import Parameters

OLDEST = 0
SECOND = 1
EMPTY_SEED = 2
READER = 3
# An address at which no node runs.
SILENT_SEED = 4
# More members than the queue of preferred partners holds, from the youngest to the oldest.
BY_AGE = [13, 12, 11, 10, OLDEST]


class RollingRestart(unittest.TestCase):
    """The two oldest nodes hold a key. The empty seed never finishes loading."""

    def setUp(self) -> None:
        self.ignores_sync: set[str] = set()
        self.hidden_from_reader: set[str] = set()
        self.loses_heartbeats = False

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
        if self.loses_heartbeats and message.type == "PONG" and message.heartbeats is not None:
            return True
        return to == address(READER) and source in self.hidden_from_reader

    def start_cluster_of_empty_members(self) -> None:
        """Replaces the cluster with one of the empty seed and `BY_AGE`, in which only the oldest holds the key."""
        self.cluster = Cluster(1)
        self.cluster.write(OLDEST, "key")
        # The restart empties the broadcast queue, which would give the key to the first member.
        self.cluster.add(OLDEST, earlier=self.cluster[OLDEST].snapshot())
        self.cluster.run(5_000)
        self.cluster.is_cut = self.is_dropped
        for number in [10, 11, 12, 13, EMPTY_SEED]:
            self.cluster.add(number)
            self.cluster.run(2_500)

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
        self.start_cluster_of_empty_members()

        # The reader finds the members from the youngest to the oldest, during its first exchange.
        by_age = [address(number) for number in BY_AGE]
        self.ignores_sync = {address(EMPTY_SEED)}
        self.cluster.paused = set(by_age)
        self.cluster.add(READER, seeds=[address(EMPTY_SEED)])
        for member in by_age:
            self.cluster.paused.remove(member)
            self.cluster.run(2_000, partial(self.reader_knows, member))

        self.ignores_sync.clear()
        self.assert_ready_with_key_within(1_500)

    def test_the_oldest_member_is_awaited_even_if_it_returns_to_a_full_queue(self) -> None:
        self.start_cluster_of_empty_members()
        self.ignores_sync = {address(OLDEST)}
        self.join_through(EMPTY_SEED)
        self.cluster.run(600)

        # All members become SUSPECT, and then return between two ticks of the reader, the oldest last.
        self.cluster.paused = set(self.cluster.nodes) - {address(READER)}
        self.cluster.run(4_400)
        self.cluster.paused = {address(OLDEST)}
        self.cluster.run(110)
        self.cluster.paused.clear()
        self.cluster.run(110)

        self.ignores_sync.clear()
        self.assert_ready_with_key_within(3_000)

    def test_a_short_outage_of_all_members_does_not_end_the_wait(self) -> None:
        self.join_through(EMPTY_SEED)
        self.hidden_from_reader = {address(OLDEST), address(SECOND), address(EMPTY_SEED)}
        self.cluster.run(5_000)
        self.assertFalse(self.cluster[READER].is_loaded)

        self.hidden_from_reader.clear()
        self.assert_ready_within(5_000)

    def test_the_first_exchange_waits_for_an_older_seed_that_answers_late(self) -> None:
        self.cluster.paused = {address(OLDEST), address(SECOND)}
        reader = self.cluster.add(READER, seeds=[address(EMPTY_SEED), address(OLDEST)])
        self.cluster.run(350)
        self.cluster.paused.clear()

        self.cluster.run(1_000, lambda: reader.is_synchronized)
        self.assertIn("key", self.cluster.contents(READER))

    def test_a_node_that_gets_a_new_seed_waits_for_heartbeats_again(self) -> None:
        self.ignores_sync = {address(SECOND)}
        self.hidden_from_reader = {address(OLDEST), address(EMPTY_SEED)}
        reader = self.cluster.add(READER, seeds=[address(SECOND)])
        self.cluster.run(1_500)

        self.loses_heartbeats = True
        self.cluster.run(20)
        seeds = [address(SECOND), address(SILENT_SEED)]
        self.cluster.do(READER, lambda machine, now: machine.set_seeds(now, seeds, is_complete=True))
        self.ignores_sync.clear()
        self.cluster.run(2_500)
        self.assertTrue(reader.is_synchronized)
        self.assertFalse(reader.is_loaded)

        self.loses_heartbeats = False
        self.assert_ready_with_key_within(3_000)

    def test_a_node_with_an_established_seed_does_not_wait_for_the_oldest_member(self) -> None:
        self.ignores_sync = {address(OLDEST)}
        self.join_through(SECOND)
        self.assert_ready_with_key_within(1_000)

    def test_a_partner_that_restarts_during_the_initial_sync_is_replaced(self) -> None:
        self.ignores_sync = {address(OLDEST)}
        self.cluster.add(READER)
        self.restart_oldest_during_its_exchange()
        self.assert_ready_with_key_within(2_000)

    def test_a_partner_that_leaves_is_replaced_only_after_the_suspect_timeout(self) -> None:
        self.ignores_sync = {address(OLDEST)}
        reader = self.cluster.add(READER)
        self.cluster.run(600)
        self.cluster.do(OLDEST, lambda machine, now: machine.leave(now))

        self.cluster.run(2_700)
        self.assertEqual(self.cluster.states(READER)[address(OLDEST)], "DEAD")
        self.assertFalse(reader.is_synchronized)
        self.assert_ready_with_key_within(2_000)

    def test_an_oldest_member_that_restarts_right_after_the_initial_sync_is_replaced(self) -> None:
        self.ignores_sync = {address(OLDEST), address(EMPTY_SEED)}
        self.hidden_from_reader = {address(OLDEST), address(SECOND)}
        reader = self.cluster.add(READER, seeds=[address(EMPTY_SEED)])
        self.cluster.run(600)
        self.hidden_from_reader.remove(address(OLDEST))
        self.cluster.run(2_000, partial(self.reader_knows, address(OLDEST)))
        self.cluster.run(600)

        # The reader learns of the restart before its next tick.
        self.ignores_sync.remove(address(EMPTY_SEED))
        self.cluster.run(1_000, lambda: reader.is_synchronized)
        self.ignores_sync.add(address(EMPTY_SEED))
        self.cluster.add(OLDEST, seeds=[address(READER)])
        self.cluster.run(2_500)
        self.assertFalse(reader.is_loaded)

        self.ignores_sync.clear()
        self.assert_ready_within(5_000)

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


class RestartWithoutSeeds(unittest.TestCase):
    """The reader remembers one member, which is down."""

    def setUp(self) -> None:
        self.cluster = Cluster(0)
        earlier = Snapshot(updated=1, members=[address(OLDEST)], entries=[])
        self.reader = self.cluster.add(READER, earlier=earlier, seeds=[])

    def test_a_restarted_node_looks_for_its_members_for_a_failure_timeout(self) -> None:
        self.cluster.run(5_900)
        self.assertFalse(self.reader.is_synchronized)
        self.cluster.run(600)
        self.assertTrue(self.reader.is_loaded)

    def test_a_restarted_node_that_expects_a_seed_does_not_start_alone(self) -> None:
        self.cluster.do(READER, lambda machine, now: machine.expect_seeds(now))
        self.cluster.run(10_000)
        self.assertFalse(self.reader.is_synchronized)


class Patience(unittest.TestCase):
    def test_only_an_exchange_that_brings_entries_is_awaited_for_longer_than_discovery(self) -> None:
        discovering = Discovering(synchronized=Mono(0), last_found=Mono(0))
        for activity, patience in [(Activity.PENDING, 30_000), (Activity.RECEIVING, 130_000)]:
            with self.subTest(activity=activity):
                self.assertTrue(discovering.may_wait_for(activity, Parameters(), Mono(patience - 1)))
                self.assertFalse(discovering.may_wait_for(activity, Parameters(), Mono(patience)))


if __name__ == "__main__":
    unittest.main()
