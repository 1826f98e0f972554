"""The time types. mypy checks this file too, and reports a `type: ignore` that is not needed."""

import unittest

import support  # noqa: F401

from mumbai_gossip._time import ClockOffset, Millis, Mono, Wall


def mistakes_that_mypy_rejects(mono: Mono, wall: Wall, duration: Millis) -> None:
    _ = mono < wall  # type: ignore[operator]
    _ = mono < duration  # type: ignore[operator]
    _ = mono - wall  # type: ignore[operator]
    _ = mono + mono  # type: ignore[operator]


class Time(unittest.TestCase):
    def test_an_offset_converts_between_a_wall_clock_and_the_monotonic_clock(self) -> None:
        offset = ClockOffset(Mono(100), Wall(5_000))
        self.assertEqual(offset.to_mono(Wall(5_020)), 120)
        self.assertEqual(offset.to_wall(Mono(90)), 4_990)


if __name__ == "__main__":
    unittest.main()
