"""Single rules of the state machine, in virtual time."""

from __future__ import annotations

import unittest

from virtual import Cluster, address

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


if __name__ == "__main__":
    unittest.main()
