"""How a response to a SYNC request is filled."""

from __future__ import annotations

import unittest

import support  # noqa: F401

from mumbai_gossip._protocol.store import Store
from mumbai_gossip._protocol.sync import fill_response
from mumbai_gossip._wire.entry import Entry
from mumbai_gossip.parameters import Parameters


class Responses(unittest.TestCase):
    def test_entries_that_cannot_fit_are_not_encoded(self) -> None:
        store = Store(Parameters(), lambda _before, _after: None)
        for number in range(10, 50):
            store.put(Entry(f"k{number}", {"sourceNode": "a", "timestamp": 1}))
        size = len(next(iter(store)).text)
        encoded: list[int] = []

        def encode(entries: list[Entry], more: str) -> bytes:
            encoded.append(len(entries))
            return more.encode()

        self.assertIsNotNone(fill_response(store, "", {}, size + 1, encode))
        self.assertEqual(encoded, [1])


if __name__ == "__main__":
    unittest.main()
