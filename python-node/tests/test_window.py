"""How many SYNC requests an exchange keeps open at once."""

import unittest

import support  # noqa: F401

from mumbai_gossip._protocol.window import Window
from mumbai_gossip._time import Mono
from mumbai_gossip.parameters import Parameters

SMALL_RESPONSE = 1_400


class WindowSize(unittest.TestCase):
    def test_the_window_follows_the_responses_of_the_last_quarter_interval(self) -> None:
        window = Window(Parameters())
        self.assertEqual(window.size(Mono(0), SMALL_RESPONSE), 16)

        for mono in [0] * 20 + [100] * 30:
            window.on_response(Mono(mono))
        self.assertEqual(window.size(Mono(249), SMALL_RESPONSE), 50)
        self.assertEqual(window.size(Mono(250), SMALL_RESPONSE), 30)
        self.assertEqual(window.size(Mono(350), SMALL_RESPONSE), 16)


if __name__ == "__main__":
    unittest.main()
