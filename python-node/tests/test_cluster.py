"""Internals that a cluster relies on, and what they cost. `conformance/cluster-tests` has the scenarios."""

import time
import unittest

from virtual import Cluster

from mumbai_gossip._protocol.probes import Candidates
from mumbai_gossip._protocol.store import Store, path
from mumbai_gossip._runtime.event_log import _describe
from mumbai_gossip._time import Mono, Wall
from mumbai_gossip._wire.entry import Entry
from mumbai_gossip._wire.message import read
from mumbai_gossip.errors import Refused, Rejected
from mumbai_gossip.events import ClockSkew
from mumbai_gossip.parameters import Parameters


class Membership(unittest.TestCase):
    def test_a_writer_learns_that_a_slow_clock_refuses_its_entries(self) -> None:
        day = 86_400_000
        for difference, is_refused in [(-day - 1, True), (-day, False), (day + 1, False)]:
            _, text = _describe(ClockSkew("b", "127.0.0.1:1", difference))
            self.assertEqual("skips this node's writes" in text, is_refused, text)

    def test_a_candidate_that_never_answers_delays_no_other_one(self) -> None:
        candidates = Candidates(Parameters())
        named = [f"10.9.9.9:{port}" for port in range(1, 50)]
        candidates.add(named, Mono(0))
        probed: list[str] = []

        def probe(candidate: str) -> bool:
            # A host without a member gets one probe at a time (MGP1-DIS-006).
            is_allowed = len(probed) <= turn
            if is_allowed:
                probed.append(candidate)
            return is_allowed

        for turn in range(49):
            candidates.probe(probe, Mono(500 * turn))
        self.assertEqual(probed, named)


class Attacks(unittest.TestCase):
    def test_a_value_that_is_too_long_is_not_read_to_its_end(self) -> None:
        endless = ["x" * 700, object()]
        with self.assertRaises(Refused) as refused:
            Entry("k", {"value": endless, "timestamp": 1, "sourceNode": "a"})
        self.assertEqual(refused.exception.reason, "entry.size")

        envelope = {"protocolVersion": 1, "senderId": "a", "address": "10.0.0.1:1", "updated": 1, "timestamp": 1}
        with self.assertRaises(Rejected) as rejected:
            read({**envelope, "type": "PONG", "data": {"pingId": "q", "metadata": {"a": endless}}}, [])
        self.assertEqual(rejected.exception.reason, "body.metadata")


class Stores(unittest.TestCase):
    def test_a_new_node_loads_65536_entries_in_seconds(self) -> None:
        cluster = Cluster(1)
        for number in range(65_536):
            cluster.write(0, f"k{number}", number)
        cluster.run(5_000)

        new_node = cluster.add(1)
        begin = time.process_time()
        self.assertLess(cluster.run(60_000, lambda: new_node.is_synchronized), 3_000)
        self.assertLess(time.process_time() - begin, 10)
        self.assertEqual(new_node.store.digest(""), cluster[0].store.digest(""))

    def test_a_full_store_refuses_cheaply(self) -> None:
        store = Store(Parameters(max_entries=200), lambda _before, _after: None)
        begin = time.process_time()
        for number in range(20_000):
            store.merge(Entry(f"k{number}", {"timestamp": 1, "sourceNode": "a"}), Wall(1), [])
        self.assertLess(time.process_time() - begin, 3)

        # The store keeps twice `max_entries`, and prefers the smallest paths.
        first = sorted((f"k{number}" for number in range(20_000)), key=path)[:400]
        self.assertEqual({entry.key for entry in store}, set(first))


if __name__ == "__main__":
    unittest.main()
