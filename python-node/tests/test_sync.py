"""Which SYNC requests a node sends, and how it fills a response."""

from __future__ import annotations

import unittest
from random import Random

import support  # noqa: F401

from mumbai_gossip._protocol.store import Store
from mumbai_gossip._protocol.sync import Partner, Sync, fill_response
from mumbai_gossip._time import Mono, Wall
from mumbai_gossip._wire.entry import Entry
from mumbai_gossip._wire.message import MAX_TEXT, Message
from mumbai_gossip.parameters import Parameters


class Requests(unittest.TestCase):
    def test_a_queued_member_can_move_to_the_front_of_the_queue(self) -> None:
        sync = Sync(Parameters(), Random(1))
        sync.prefer("a", Mono(0))
        sync.prefer("b", Mono(0))
        sync.move_to_front("b")
        sync.tick(["a", "b"], Mono(500), Partner.PREFERRED_OR_RANDOM)
        self.assertEqual(sync.partner, "b")

    def test_in_a_full_queue_the_oldest_member_replaces_only_the_former_oldest(self) -> None:
        for has_returned, expected_partner in [(False, "oldest"), (True, "a")]:
            with self.subTest(has_returned=has_returned):
                sync = Sync(Parameters(), Random(1))
                for member in "abcd":
                    sync.prefer_oldest(member, Mono(0))
                if has_returned:
                    sync.prefer("d", Mono(0))

                sync.prefer_oldest("oldest", Mono(0))
                sync.move_to_front("oldest")
                sync.tick([*"abcd", "oldest"], Mono(500), Partner.PREFERRED_OR_RANDOM)
                self.assertEqual(sync.partner, expected_partner)

    def open_requests(self, max_text: int) -> int:
        """Counts the open requests after 100 prompt responses, each of which names 16 further prefixes."""
        sync = Sync(Parameters(), Random(1))
        sync.tick(["a"], Mono(0), Partner.OLDEST)
        requests = sync.requests(Mono(0), max_text)
        for _ in range(100):
            response = Message("SYNC", "a", "a", Wall(0), Wall(0), prefix=requests.pop(0), more="0123456789abcdef")
            sync.receive(response, Mono(0), has_changes=False, skipped_future=False)
            requests += sync.requests(Mono(0), max_text)
        return len(requests)

    def test_more_requests_are_open_if_responses_are_small(self) -> None:
        self.assertEqual(self.open_requests(1_400), 64)
        self.assertEqual(self.open_requests(MAX_TEXT), 16)


class Responses(unittest.TestCase):
    def test_entries_that_cannot_fit_are_not_encoded(self) -> None:
        store = Store(Parameters(), lambda _before, _after: None)
        for number in range(10, 50):
            store.put(Entry(f"k{number}", {"sourceNode": "a", "timestamp": 1}))

        # All entries have the same size, so the limit admits only a digit with a single entry.
        size = len(next(iter(store)).text)
        encoded: list[int] = []

        def encode(entries: list[Entry], more: str) -> bytes:
            encoded.append(len(entries))
            return more.encode()

        self.assertIsNotNone(fill_response(store, "", {}, size + 1, encode))
        self.assertEqual(encoded, [1])


if __name__ == "__main__":
    unittest.main()
