"""A clean stop (chapter 16), in virtual time."""

from __future__ import annotations

import unittest

from virtual import Cluster, address

from mumbai_gossip._protocol.machine import Machine


def joined(size: int) -> Cluster:
    cluster = Cluster(size)
    cluster.run(4_000)
    return cluster


def stop(cluster: Cluster, number: int) -> int:
    """Stops a node as the runtime does, and returns how long the node waited."""
    cluster.do(number, Machine.end_registrations)
    cluster.do(number, Machine.confirm_entries)
    waited = cluster.run(5_000, until=lambda: not cluster[number].has_unsent_entries)
    cluster.do(number, Machine.leave)
    return waited


class DepartedPeers(unittest.TestCase):
    def test_the_last_node_does_not_wait_for_peers_that_have_left(self) -> None:
        cluster = joined(3)
        stop(cluster, 0)
        stop(cluster, 1)
        cluster.run(50)
        cluster.write(2, "k")
        self.assertEqual(stop(cluster, 2), 0)

    def test_a_joining_node_does_not_wait_for_a_seed_that_has_left(self) -> None:
        cluster = Cluster(2)
        cluster.run(200)
        stop(cluster, 0)
        cluster.run(50)
        cluster.write(1, "k")
        self.assertEqual(stop(cluster, 1), 0)

    def test_a_node_waits_for_a_peer_that_has_left_and_returned(self) -> None:
        cluster = joined(2)
        stop(cluster, 1)
        cluster.run(50)
        cluster.add(1)
        cluster.run(3_000)
        cluster.is_cut = lambda _source, to: to == address(1)
        cluster.write(0, "k")
        self.assertEqual(stop(cluster, 0), 5_000)


class UnacknowledgedWrites(unittest.TestCase):
    def assert_warns_at_stop(self, cluster: Cluster, number: int, *, warns: bool) -> None:
        cluster[number].take_warnings()
        stop(cluster, number)
        expected = ["recent writes may be lost: no peer acknowledged them before shutdown"] if warns else []
        self.assertEqual(cluster[number].take_warnings(), expected)

    def test_a_node_warns_if_it_has_already_removed_its_unreachable_peers(self) -> None:
        cluster = Cluster(2, dead_retention=500)
        cluster.run(4_000)
        cluster.is_cut = lambda _source, _to: True
        cluster.run(10_000)
        cluster.write(1, "k")
        self.assert_warns_at_stop(cluster, 1, warns=True)

    def test_a_node_warns_if_its_peers_do_not_answer_in_time(self) -> None:
        cluster = joined(2)
        cluster.is_cut = lambda _source, _to: True
        cluster.write(1, "k")
        self.assert_warns_at_stop(cluster, 1, warns=True)

    def test_a_node_warns_if_it_never_had_a_peer(self) -> None:
        cluster = joined(1)
        cluster.write(0, "k")
        self.assert_warns_at_stop(cluster, 0, warns=True)

    def test_a_node_is_quiet_if_a_peer_acknowledges_its_writes(self) -> None:
        cluster = joined(2)
        cluster.write(1, "k")
        self.assert_warns_at_stop(cluster, 1, warns=False)

    def test_the_last_node_is_quiet_about_acknowledged_writes_after_a_peer_has_crashed(self) -> None:
        cluster = joined(2)
        cluster.write(1, "k")
        cluster.run(2_000)
        cluster.is_cut = lambda _source, _to: True
        cluster.run(7_000)
        self.assert_warns_at_stop(cluster, 1, warns=False)

    def test_the_last_node_is_quiet_about_deleting_its_own_registrations(self) -> None:
        cluster = joined(2)
        cluster.write(1, "service", registered=True)
        cluster.run(2_000)
        stop(cluster, 0)
        cluster.run(50)
        self.assert_warns_at_stop(cluster, 1, warns=False)


class WritesDuringAStop(unittest.TestCase):
    def setUp(self) -> None:
        self.cluster = joined(2)
        self.cluster.write(1, "before")
        self.cluster.do(1, Machine.limit_late_writes)
        self.cluster.do(1, Machine.confirm_entries)

    def test_a_write_after_the_first_second_reaches_a_peer_but_is_not_waited_for(self) -> None:
        self.cluster.run(1_000)
        self.cluster.is_cut = lambda _source, to: to == address(1)
        self.cluster.write(1, "late")
        self.cluster.run(50)
        self.assertFalse(self.cluster[1].has_unsent_entries)
        self.assertIsNotNone(self.cluster[0].read("late"))

    def test_writes_that_outpace_the_broadcasts_are_stored_with_a_warning(self) -> None:
        for number in range(2_000):
            self.cluster.write(1, f"k{number}")
        self.assertIsNotNone(self.cluster[1].read("k1999"))
        self.assertIn("recent writes may be lost", self.cluster[1].take_warnings()[0])


class AfterLeaving(unittest.TestCase):
    def test_a_write_is_kept_locally_with_a_warning(self) -> None:
        cluster = joined(2)
        stop(cluster, 1)
        cluster.write(1, "k")
        self.assertIsNotNone(cluster[1].read("k"))
        warning = "a write will not be sent because this node has already left the cluster"
        self.assertEqual(cluster[1].take_warnings(), [warning])


if __name__ == "__main__":
    unittest.main()
