"""Which messages prove that a peer holds an entry."""

import json
import unittest
from typing import Any
from unittest import mock

from virtual import WALL, Cluster, address

from mumbai_gossip._protocol.machine import Snapshot
from mumbai_gossip._wire.entry import Entry
from mumbai_gossip._wire.message import inflate

DAY = 24 * 3_600_000
# The paths of the keys `a` and `w7` start with the same digit.
FIELDS = {"value": 1, "timestamp": WALL, "sourceNode": "n0"}


class Responses(unittest.TestCase):
    """Node 0 has restored `a` and `w7`, and stops. Its probes carry only `w7`, and the test plays its peer."""

    def begin_stop(self, *, rewrites: bool = False, **fields_of_w7: Any) -> None:
        self.w7 = {**FIELDS, **fields_of_w7}
        self.cluster = Cluster(0)
        entries = [Entry("a", FIELDS), Entry("w7", self.w7)]
        self.node = self.cluster.add(0, earlier=Snapshot(0, [], entries), seeds=[address(1)])
        self.answer(0)
        self.cluster.run(1_000)
        self.assertTrue(any(b'"digests"' in inflate(datagram) for _, _, datagram in self.cluster.sent))

        if rewrites:
            self.cluster.write(0, "a", 2)

        self.witnesses = self.node._node.witnesses
        sample = mock.patch.object(self.witnesses, "sample", return_value=entries[1:])
        sample.start()
        self.addCleanup(sample.stop)

        self.cluster.do(0, lambda machine, now: machine.stop(now, 5_000))
        self.cluster.run(100)

    def send(self, type: str, time: int, **data: Any) -> None:
        self.cluster.forge(address(1), address(0), type=type, timestamp=WALL + time, data=data)
        self.cluster.run(1)

    def answer(self, time: int) -> None:
        """Answers the node's last probe."""
        sent = [json.loads(inflate(datagram))["data"] for _, _, datagram in self.cluster.sent]
        self.send("PONG", time, pingId=[data for data in sent if "pingId" in data][-1]["pingId"], heartbeats={})

    def confirms_a(self, time: int, **data: Any) -> bool:
        """Sends a response that leaves out every digit."""
        self.send("SYNC", time, prefix="", **data)
        return not self.witnesses.is_unconfirmed("a")

    def test_a_response_confirms_an_entry_that_the_first_request_covered(self) -> None:
        self.begin_stop()
        self.answer(1_100)
        self.assertTrue(self.confirms_a(1_101))

    def test_a_response_does_not_confirm_a_key_that_was_rewritten_after_the_first_request(self) -> None:
        self.begin_stop(rewrites=True)
        self.answer(1_100)
        self.assertFalse(self.confirms_a(1_101))

    def test_a_response_does_not_count_if_the_peer_may_have_written_it_while_the_digit_was_empty(self) -> None:
        self.begin_stop()
        self.witnesses._carried.clear()
        self.send("GOSSIP", 1_120, localData={"w7": self.w7})
        self.answer(1_100)

        self.assertFalse(self.confirms_a(1_110), "written before the peer showed w7")
        self.assertFalse(self.confirms_a(1_120), "written in the same millisecond")
        self.assertTrue(self.confirms_a(1_121), "written afterward")

    def test_a_response_with_the_timestamp_of_an_answer_counts_for_what_the_previous_answer_showed(self) -> None:
        self.begin_stop()
        self.answer(1_100)
        self.assertFalse(self.confirms_a(1_100))

        self.cluster.run(800)
        self.answer(1_900)
        self.assertTrue(self.confirms_a(1_900))

    def test_a_response_with_a_skipped_item_confirms_no_digit(self) -> None:
        self.begin_stop()
        self.answer(1_100)
        self.assertFalse(self.confirms_a(1_101, localData={"w7": "not an entry"}))

    def test_a_tombstone_that_has_expired_at_the_peer_does_not_show_that_its_digit_has_entries(self) -> None:
        self.begin_stop(value=None, deleted=True, timestamp=WALL - DAY + 3_000)
        self.answer(1_100)

        self.assertFalse(self.confirms_a(3_001), "the tombstone has expired by then")
        self.assertTrue(self.confirms_a(2_999))

    def test_addresses_beyond_the_limit_cover_nothing_that_arrived_after_it_was_reached(self) -> None:
        for rewrites in (False, True):
            with mock.patch("mumbai_gossip._protocol.witnesses._MAX_ASKED", 1):
                self.begin_stop(rewrites=rewrites)
                self.witnesses._asked = {"another address": 0}
                self.witnesses.on_request(address(1))
                self.answer(1_100)
                self.assertEqual(self.confirms_a(1_101), not rewrites)
                self.assertEqual(len(self.witnesses._asked), 1)


if __name__ == "__main__":
    unittest.main()
